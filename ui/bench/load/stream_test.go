package load

import (
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"testing"
	"time"
)

func TestVerifyFindsDamage(t *testing.T) {
	s := Stream{Dirs: []string{t.TempDir()}, Name: "s", Tasks: 2, Segments: 2, BlockBytes: 2*Page + 3, TransferBytes: Page, Shift: 1}
	if _, err := s.Write(t.Context()); err != nil {
		t.Fatal(err)
	}
	if rate, err := s.Verify(t.Context()); err != nil || rate.Count != 8*Page+12 {
		t.Fatalf("%+v, %v", rate, err)
	}
	good, _ := os.ReadFile(s.path(0, 0))
	other, _ := os.ReadFile(s.path(1, 1))
	for name, bad := range map[string][]byte{
		"another task's": other,
		"pages swapped":  slices.Concat(good[Page:2*Page], good[:Page], good[2*Page:]),
		"one bit":        slices.Concat(good[:99], []byte{good[99] ^ 1}, good[100:]),
		"longer":         slices.Concat(good, []byte{0}),
	} {
		if err := os.WriteFile(s.path(0, 0), bad, 0o644); err != nil {
			t.Fatal(err)
		}
		if _, err := s.Verify(t.Context()); !errors.Is(err, ErrContent) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestRandomWritesEveryPlaceOnce(t *testing.T) {
	for _, places := range []int64{1, 2, 64, 77} {
		s := OneFile(t.TempDir()+"/f", places*16, 16)
		if rate, err := (Random{Files: s, Count: places}).Write(t.Context()); err != nil || rate.Count != places {
			t.Fatalf("%+v, %v", rate, err)
		}
		if _, err := s.Verify(t.Context()); err != nil {
			t.Errorf("%d places: %v", places, err)
		}
	}
}

// Read-ahead would find a stride.
func TestShuffledHasNoStride(t *testing.T) {
	next, strides := shuffled(1<<17, rand.NewPCG(0, 0)), map[int64]bool{}
	for range 1000 {
		from := next()
		strides[next()-from] = true
	}
	if len(strides) < 950 {
		t.Errorf("%d different strides of 1000", len(strides))
	}
}

func TestLimitLeavesNoGaps(t *testing.T) {
	f := Files{Dir: t.TempDir(), Count: 1 << 40, Tasks: 4, Limit: 20 * time.Millisecond}
	rate, err := f.Run(t.Context(), Create)
	if err != nil {
		t.Fatal(err)
	}
	f.Count, f.Limit = int(rate.Count), 0
	if _, err := f.Run(t.Context(), Unlink); err != nil || census(t, f.Dir) != 0 {
		t.Errorf("%v, %d left", err, census(t, f.Dir))
	}
}
