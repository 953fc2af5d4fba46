package load

import (
	"errors"
	"os"
	"testing"
)

func TestSharingDoesWhatItCounts(t *testing.T) {
	const recordBytes = 47008
	ctx, dir := t.Context(), t.TempDir()
	s := Sharing{Dirs: [2]string{dir, dir}, Count: 3}
	expect := func(count int64, files int) func(Rate, error) {
		return func(rate Rate, err error) {
			t.Helper()
			if left, _ := os.ReadDir(dir); err != nil || rate.Count != count || len(left) != files {
				t.Fatalf("%+v, %v, left %v", rate, err, left)
			}
		}
	}
	expect(3, 0)(s.HandOver(ctx))
	expect(6, 6)(s.Create(ctx))
	expect(6, 6)(s.Read(ctx))
	expect(6, 0)(s.Unlink(ctx))
	expect(6, 1)(s.Records(ctx, recordBytes))
	expect(6*recordBytes, 1)(s.recordFile(recordBytes).Verify(ctx))
}

// In two unrelated directories, exactly the phases that use the other client's files fail.
func TestSharingCrossesMounts(t *testing.T) {
	ctx, s := t.Context(), Sharing{Dirs: [2]string{t.TempDir(), t.TempDir()}, Count: 1}
	expect := func(want error) func(Rate, error) {
		return func(_ Rate, err error) {
			t.Helper()
			if !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		}
	}
	expect(nil)(s.Create(ctx))
	expect(os.ErrNotExist)(s.Read(ctx))
	expect(nil)(s.Unlink(ctx))
	expect(os.ErrNotExist)(s.HandOver(ctx))
	expect(os.ErrNotExist)(s.Records(ctx, Page))
}
