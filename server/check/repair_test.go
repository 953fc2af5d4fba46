package check_test

import (
	"bytes"
	"context"
	"encoding/hex"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"
	"testing"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/check"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/mgs"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/boltdev"
)

// oneFile returns the base directory of an MDT and its registered OST, with one empty file.
func oneFile(t *testing.T) string {
	base := t.TempDir()
	fill(t, base, 1)
	uuid := bytes.Repeat([]byte{7}, 16)
	o, err := boltdev.Open(boltdev.Options{Dir: base + "/ost0"})
	must(t, err)
	label := o.Label()
	label.UUID = hex.EncodeToString(uuid)
	must(t, errors.Join(o.SetLabel(label), o.Close()))
	entry, err := (&wirepb.Target{Kind: mgs.KindOST, Uuid: uuid}).MarshalVT()
	must(t, err)
	edit(t, base+"/mdt0", "mgs", func(_ store.KV, tx *store.Tx) { tx.Put(0, []byte{'t', byte(mgs.KindOST), 0, 0, 0, 0}, entry) })
	return base
}

// edit changes one table of a stopped target. fn knows it as table 0.
func edit(t *testing.T, dir, table string, fn func(store.KV, *store.Tx)) {
	d, err := boltdev.Open(boltdev.Options{Dir: dir, Specs: []store.Spec{{Name: table}}})
	must(t, err)
	tx := d.Begin(env.New())
	fn(d, tx)
	_, err = d.Publish(tx)
	must(t, errors.Join(err, d.Close()))
}

func run(ctx context.Context, base string, o check.Options) (found []check.Finding, err error) {
	set, err := check.Open([]string{base}, o.Repair)
	if err != nil {
		return nil, err
	}
	o.Report = func(f check.Finding) { found = append(found, f) }
	_, err = set.Check(ctx, o)
	return found, errors.Join(err, set.Close())
}

func remove(t *testing.T, dir string, names ...string) {
	for _, name := range names {
		must(t, os.RemoveAll(filepath.Join(dir, name)))
	}
}

// Root repairs what a service's user serves.
func TestRepairKeepsTheOwner(t *testing.T) {
	if os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	for name, lost := range map[string][]string{"database": {"meta.db", "meta.copy"}, "objects": {"O"}} {
		t.Run(name, func(t *testing.T) {
			const uid = 1234
			base := oneFile(t)
			must(t, filepath.Walk(base, func(path string, _ fs.FileInfo, err error) error { return errors.Join(err, os.Chown(path, uid, uid)) }))
			remove(t, base+"/ost0", lost...)
			_, err := run(t.Context(), base, check.Options{Repair: true})
			must(t, err)
			for _, name := range []string{"meta.db", "meta.copy", "O", "O/0", "O/0/d1", "O/0/d1/1"} {
				info, err := os.Stat(filepath.Join(base, "ost0", name))
				if must(t, err); info.Sys().(*syscall.Stat_t).Uid != uid {
					t.Errorf("%s belongs to root", name)
				}
			}
		})
	}
}

// An OST's new database must not look complete before its records are rebuilt.
func TestInterruptedReplacementOfADatabase(t *testing.T) {
	base := oneFile(t)
	remove(t, base+"/ost0", "meta.db", "meta.copy")
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	_, err := run(ctx, base, check.Options{Repair: true, Progress: func(string, uint64) {
		if boltdev.IsDataDir(base + "/ost0") {
			cancel()
		}
	}})
	if !errors.Is(err, context.Canceled) {
		t.Fatal(err)
	}
	found, err := run(t.Context(), base, check.Options{Repair: true})
	if must(t, err); !slices.ContainsFunc(found, func(f check.Finding) bool { return f.Kind == check.KindDatabase && f.Repaired }) {
		t.Errorf("the second repair does not finish the first: %+v", found)
	}
	if found, err = run(t.Context(), base, check.Options{}); err != nil || len(found) > 0 {
		t.Error(found, err)
	}
}

// After a restore the MDT's old directory may lie beside the new one, while the only OST is on another host.
func TestAnMDTsDirectoryDoesNotBecomeAnOST(t *testing.T) {
	base := oneFile(t)
	label, err := os.ReadFile(base + "/mdt0/meta.copy")
	must(t, errors.Join(err, os.Mkdir(base+"/mdt0.old", 0o700), os.WriteFile(base+"/mdt0.old/meta.copy", label, 0o600)))
	remove(t, base, "ost0")
	if found, err := run(t.Context(), base, check.Options{Repair: true}); err != nil || len(found) != 1 || found[0].Repaired {
		t.Error(found, err)
	}
}

// A rebuild would not help, and would change the database's format.
func TestARefusalIsNoDamage(t *testing.T) {
	base := oneFile(t)
	must(t, errors.Join(os.Rename(base+"/ost0/O", base+"/objects"), os.Symlink("../objects", base+"/ost0/O")))
	if found, err := run(t.Context(), base, check.Options{}); !errors.Is(err, boltdev.ErrSymlink) {
		t.Error(found, err)
	}
}

// The OST's database is an old copy, from when the object was empty.
func TestRepairDoesNotCutAFilesBytes(t *testing.T) {
	for name, sizeValid := range map[string]bool{"the MDT knows the size": true, "it does not": false} {
		t.Run(name, func(t *testing.T) {
			const content = "written since"
			base := oneFile(t)
			edit(t, base+"/mdt0", "inode", func(kv store.KV, tx *store.Tx) {
				must(t, kv.Scan(env.New(), 0, nil, nil, func(k, v []byte) bool {
					if n := new(record.Inode); n.DecodeRecord(k, v) == nil && len(n.Layout) > 0 {
						if n.SizeValid = sizeValid; sizeValid {
							n.Size = uint64(len(content))
						}
						tx.Put(0, bytes.Clone(k), n.AppendTo(nil))
					}
					return true
				}))
			})
			cleanStop := []byte{1, 1, 17: 0}
			edit(t, base+"/ost0", "ost_meta", func(_ store.KV, tx *store.Tx) { tx.Put(0, []byte("meta"), cleanStop) })
			object := base + "/ost0/O/0/d1/1"
			must(t, os.WriteFile(object, []byte(content), 0o600))
			found, err := run(t.Context(), base, check.Options{Repair: true})
			if err != nil || len(found) != 1 || found[0].Kind != check.KindObjectSize || found[0].Repaired {
				t.Error(found, err)
			}
			remove(t, base+"/ost0", "meta.db") // as docs/check.md advises
			found, err = run(t.Context(), base, check.Options{Repair: true})
			if err != nil || slices.ContainsFunc(found, func(f check.Finding) bool { return !f.Repaired }) {
				t.Error(found, err)
			}
			if got, err := os.ReadFile(object); string(got) != content {
				t.Errorf("the object has %q: %v", got, err)
			}
		})
	}
}
