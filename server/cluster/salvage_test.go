package cluster_test

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/check"
	"github.com/strakefs/strake/server/ost"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/boltdev"
)

// salvageFiles is how many files newSalvageCluster makes. Every eighth has objects; the others lie on the MDT.
const salvageFiles = 48

func salvageText(i int) []byte {
	if i%8 == 0 {
		return bytes.Repeat(fmt.Appendf(nil, "<%02d>", i), 20_000)
	}
	return bytes.Repeat(fmt.Appendf(nil, "<%02d>", i), 100)
}

// contents reads a file in the root.
func (m *mount) contents(name string) ([]byte, error) {
	var a attr.Attr
	if err := m.Lookup(m.t.Context(), &root, fid.Root, name, &a); err != nil {
		return nil, err
	}
	h, err := m.Open(m.t.Context(), &root, a.FID, syscall.O_RDONLY, &a)
	if err != nil {
		return nil, err
	}
	defer h.Release()
	b := make([]byte, a.Size)
	n, err := h.Read(m.t.Context(), b, 0)
	return b[:n], err
}

func newSalvageCluster(t *testing.T) *stoppedCluster {
	s := newCluster(t, clusterOptions{})
	m := s.mount(false)
	for i := range salvageFiles {
		m.put(fmt.Sprint("f", i), salvageText(i))
	}
	return s.halt(m)
}

// rot calls damage with the bytes of a target's database, from each place on where a table's first record with needle lies.
func (s *stoppedCluster) rot(name, table, needle string, damage func(file []byte, at int)) {
	s.t.Helper()
	specs := ost.Specs()
	if name == "mdt0" {
		specs = check.MDTSpecs()
	}
	d, err := boltdev.Open(boltdev.Options{Dir: filepath.Join(s.base, name), Specs: specs, ReadOnly: true})
	must(s.t, err)
	var key, value []byte
	must(s.t, d.Scan(env.New(), target.NamesOf(specs)[table], nil, nil, func(k, v []byte) bool {
		if bytes.Contains(slices.Concat(k, v), []byte(needle)) {
			key, value = bytes.Clone(k), bytes.Clone(v)
		}
		return key == nil
	}))
	must(s.t, d.Close())
	path := filepath.Join(s.base, name, "meta.db")
	file, err := os.OpenFile(path, os.O_RDWR, 0)
	must(s.t, err)
	defer file.Close()
	b := make([]byte, 2<<20)
	n, _ := file.ReadAt(b, 0) // The file may be shorter.
	record, hits := slices.Concat(key, value), 0
	for at := 0; key != nil; at, hits = at+len(record), hits+1 {
		next := bytes.Index(b[at:n], record)
		if next < 0 {
			break
		}
		at += next
		damage(b, at+len(key))
	}
	if hits == 0 {
		s.t.Fatalf("no record of %s with %q is in %s", table, needle, path)
	}
	_, err = file.WriteAt(b[:n], 0)
	must(s.t, err)
}

func flipBit(file []byte, at int)  { file[at] ^= 0x10 }
func zeroPage(file []byte, at int) { clear(file[at&^4095:][:4096]) }

// salvageCase is damage, whether the MDS refuses to start with it, and how many files it may cost.
type salvageCase struct {
	damage      func(*stoppedCluster)
	refuses     bool
	least, most int
}

func salvageCases() map[string]salvageCase {
	return map[string]salvageCase{
		"records of files": {damage: func(s *stoppedCluster) {
			s.rot("mdt0", "inode", "<08>", flipBit)
			s.rot("mdt0", "data", "<21>", flipBit)
			s.rot("mdt0", "dirent", "f33", flipBit)
		}, least: 2, most: 2},
		"a page of inodes": {damage: func(s *stoppedCluster) { s.rot("mdt0", "inode", "<24>", zeroPage) }, least: 2, most: 20},
		"the root and what a start reads": {damage: func(s *stoppedCluster) {
			s.rot("mdt0", "inode", "", flipBit)
			for _, table := range []string{"sequence", "usage", "clients", "ost_last_used"} {
				s.rot("mdt0", table, "", flipBit)
			}
			s.rot("mdt0", "mgs", "fs", flipBit)
			s.rot("mdt0", "mgs", "OST0000", flipBit)
			s.rot("ost0", "groups", "", flipBit)
			s.rot("ost0", "objects", "", flipBit)
		}, refuses: true},
		"an OST's database": {damage: func(s *stoppedCluster) { must(s.t, os.Remove(filepath.Join(s.base, "ost0", "meta.db"))) }},
		"an OST's database and its label": {damage: func(s *stoppedCluster) {
			must(s.t, errors.Join(os.Remove(filepath.Join(s.base, "ost0", "meta.db")), os.Remove(filepath.Join(s.base, "ost0", "meta.copy"))))
		}},
	}
}

// TestSalvage: a check finds damage to databases, a repair lists exactly the files that are lost, and those give EIO while all others are whole.
func TestSalvage(t *testing.T) {
	whole := newSalvageCluster(t)
	for name, c := range salvageCases() {
		t.Run(name, func(t *testing.T) {
			s := whole.copy(t)
			c.damage(s)
			if all, _ := s.check(false); !strings.Contains(kindsOf(all), check.KindDatabase) {
				t.Fatalf("a check finds %+v", all)
			}
			if c.refuses {
				s.wantRefusal()
			}
			all, sum := s.check(true)
			var lost []string
			for _, f := range all {
				if f.Lost {
					lost = append(lost, f.Path)
				}
			}
			if sum.Left != len(lost) || sum.Lost != len(lost) || len(lost) < c.least || len(lost) > c.most {
				t.Fatalf("the repair says %+v: %+v", sum, all)
			}
			if all, sum := s.check(false); len(all) != len(lost) || sum.Lost != len(lost) {
				t.Errorf("after the repair: %+v", all)
			}
			s.wantWholeBut(lost)
		})
	}
}

func TestRepairNamesDirectoriesThatLostFilesWithoutTrace(t *testing.T) {
	s := newSalvageCluster(t)
	s.rot("mdt0", "inode", "<33>", flipBit)
	s.rot("mdt0", "dirent", "f33", flipBit)
	all, sum := s.check(true)
	if last := all[len(all)-1]; sum.Left != 1 || sum.Lost != 1 || last.Kind != check.KindLostNames || last.Path != "/" {
		t.Errorf("the repair says %+v: %+v", sum, all)
	}
	if all, _ := s.check(false); len(all) > 0 {
		t.Errorf("after the repair: %+v", all)
	}
}

func (s *stoppedCluster) wantRefusal() {
	err := tryMDS(s.t, s.base)
	if !errors.Is(err, store.ErrDamaged) || !strings.Contains(err.Error(), "strake check --repair") {
		s.t.Errorf("the start: %v", err)
	}
}

// wantWholeBut starts the servers, reads all files, removes the lost ones, and wants a clean check then.
func (s *stoppedCluster) wantWholeBut(lost []string) {
	t := s.t
	running := newCluster(t, clusterOptions{base: s.base})
	m := running.mount(false)
	m.put("new", salvageText(0))
	for i := range salvageFiles {
		name := fmt.Sprint("f", i)
		b, err := m.contents(name)
		if !slices.Contains(lost, "/"+name) {
			if err != nil || !bytes.Equal(b, salvageText(i)) {
				t.Errorf("%s has %d bytes: %v", name, len(b), err)
			}
			continue
		}
		if status.Of(err) != status.IO {
			t.Errorf("%s is lost, and has %d bytes: %v", name, len(b), err)
		}
		if i == 21 && len(lost) == 2 { // Its inode is whole.
			m.put(name, salvageText(i))
			if b, err := m.contents(name); err != nil || !bytes.Equal(b, salvageText(i)) {
				t.Errorf("%s is overwritten, and has %d bytes: %v", name, len(b), err)
			}
			continue
		}
		must(t, m.Unlink(t.Context(), &root, fid.Root, name, false))
	}
	if all, _ := running.halt(m).check(false); len(all) > 0 {
		t.Errorf("without the lost files: %+v", all)
	}
}

func TestCheckOfRunningTargetsReportsDamage(t *testing.T) {
	stopped := newSalvageCluster(t)
	stopped.rot("mdt0", "inode", "<03>", flipBit)
	s := newCluster(t, clusterOptions{base: stopped.base})
	all := s.findings(t, true)
	if at := slices.IndexFunc(all, func(f check.Finding) bool { return f.Kind == check.KindDatabase }); at < 0 || all[at].Path != "/f3" {
		t.Errorf("found %+v", all)
	}
	for _, f := range all {
		if f.Repaired || !strings.Contains(f.Problem, "stop the targets") {
			t.Errorf("beside damage: %+v", f)
		}
	}
}
