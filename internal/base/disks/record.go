package disks

import (
	"bytes"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/strakefs/strake/internal/base/atomicfile"
)

const copyName = "disks"

// Record says where a target was when it last started.
type Record struct {
	Target string     `json:"target"`
	Dir    string     `json:"dir"`
	On     FileSystem `json:"on"`
	Anchor anchor     `json:"anchor"`
	// Identity tells the target from others of its name. It may be empty.
	Identity string `json:"identity,omitempty"`
}

// Memory is where one server's records are.
type Memory struct {
	// StateDir is the host's state directory; empty if there is none.
	StateDir string
	// DataDirs are the server's data directories that are formatted.
	DataDirs []string
	// AllDirs also has those that are offline. Save keeps their records.
	AllDirs []string
	// Prober may be nil.
	Prober *Prober
}

func (m Memory) hostDir() string { return filepath.Join(m.StateDir, "targets") }

func (m Memory) hostFile(dir string) string {
	return filepath.Join(m.hostDir(), fmt.Sprintf("%.12x.json", sha256.Sum256([]byte(dir))))
}

// Find returns the record of a data directory, unless there is none or it is void.
func (m Memory) Find(dir string) (Record, bool) {
	for _, path := range slices.Backward(m.Prober.paths(dir)) { // Every start renews the record of the resolved path.
		if r, ok := m.findPath(path); ok {
			return r, true
		}
	}
	return Record{}, false
}

func (m Memory) findPath(dir string) (Record, bool) {
	var all []Record
	if m.StateDir != "" {
		all = read(m.hostFile(dir))
	}
	for _, other := range m.DataDirs {
		all = append(all, read(filepath.Join(other, copyName))...)
	}
	for _, r := range all {
		if r.Dir == dir && !r.Anchor.deleted() && !r.discarded() {
			return r, true
		}
	}
	return Record{}, false
}

// Save records where the targets are now, durably. Each of targets has Target, Dir and Identity. It writes all that it can.
func (m Memory) Save(targets ...Record) error {
	var all []Record
	var errs []error
	for _, r := range targets {
		r.On = Of(r.Dir)
		for _, r.Dir = range m.Prober.paths(r.Dir) {
			below := r.On.Mount
			if below == "/" {
				below = r.Dir
			}
			var err error
			if r.Anchor, err = anchorAt(filepath.Dir(below)); err == nil && m.StateDir != "" {
				err = write(m.hostFile(r.Dir), r)
			}
			all = append(all, r)
			errs = append(errs, err)
		}
	}
	for _, dir := range m.AllDirs {
		if r, ok := m.Find(dir); ok && !slices.ContainsFunc(targets, func(t Record) bool { return t.Dir == dir }) {
			for _, r.Dir = range m.Prober.paths(dir) {
				all = append(all, r)
			}
		}
	}
	slices.SortFunc(all, func(a, b Record) int { return strings.Compare(a.Dir, b.Dir) })
	several := slices.ContainsFunc(all, func(r Record) bool { return !r.On.Same(all[0].On) })
	for _, dir := range m.DataDirs {
		if path := filepath.Join(dir, copyName); several || read(path) != nil {
			errs = append(errs, write(path, all...))
		}
	}
	if m.StateDir != "" {
		m.prune()
	}
	return errors.Join(errs...)
}

// discarded reports whether the target was in a temporary directory that is gone.
func (r Record) discarded() bool {
	const temporary = "/tmp/" // Not TMPDIR, which may be on the missing disk.
	rest, ok := strings.CutPrefix(r.Dir, temporary)
	if !ok {
		return false
	}
	top, _, _ := strings.Cut(rest, "/")
	_, err := os.Lstat(temporary + top)
	return os.IsNotExist(err)
}

// prune keeps trials and benchmarks from filling the state directory. It does not look at anchors: another server's disk may hang.
func (m Memory) prune() {
	files, _ := os.ReadDir(m.hostDir())
	for _, f := range files {
		if path := filepath.Join(m.hostDir(), f.Name()); slices.ContainsFunc(read(path), Record.discarded) {
			_ = os.Remove(path) // Find ignores it anyway.
		}
	}
}

// read returns nil for a file that is missing or damaged.
func read(path string) (records []Record) {
	if text, err := os.ReadFile(path); err != nil || json.Unmarshal(text, &records) != nil {
		return nil
	}
	return records
}

// write replaces a file, unless it has these records. The lock on a data directory keeps out a second writer.
func write(path string, records ...Record) error {
	text, err := json.MarshalIndent(records, "", "\t")
	if old, _ := os.ReadFile(path); err != nil || bytes.Equal(old, text) {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	return atomicfile.WriteExclusive(filepath.Dir(path), text, filepath.Base(path))
}
