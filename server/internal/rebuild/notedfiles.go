package rebuild

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"sync"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/server/internal/heal"
)

// This file remembers the files with a code that health names: those whose parity does not fit, and those that
// snapshots keep mirrored.

// notedMax bounds a notedFiles.
const notedMax = 4096

// notedFiles is a set of files with their names.
type notedFiles struct {
	mu    sync.Mutex
	names map[fid.FID]string // guarded by mu
}

// add reports whether the file is new, and there was room for it.
func (n *notedFiles) add(f fid.FID, name string) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if _, known := n.names[f]; known || len(n.names) == notedMax {
		return false
	}
	if n.names == nil {
		n.names = map[fid.FID]string{}
	}
	n.names[f] = name
	return true
}

func (n *notedFiles) has(f fid.FID) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	_, known := n.names[f]
	return known
}

func (n *notedFiles) forget(f fid.FID) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.names, f)
}

func (n *notedFiles) list() []fid.FID {
	n.mu.Lock()
	defer n.mu.Unlock()
	return slices.Collect(maps.Keys(n.names))
}

// summary returns the number of files, and the first few names.
func (n *notedFiles) summary() (count uint64, names []string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	names = slices.Sorted(maps.Values(n.names))
	return uint64(len(names)), names[:min(len(names), namedMax)]
}

// mismatchPrefix and a FID are the journal's key for a file whose parity does not fit.
const mismatchPrefix = "mismatch/"

func (k *coder) noteMismatch(f fid.FID) {
	if !k.mismatches.add(f, k.nameOf(f)) {
		return
	}
	k.storeMismatch(f, 1)
	k.log.note(stats.Event{
		Kind: stats.EventDamage, Trouble: 2, Subject: f.String(), Title: "has parity that does not fit its data",
		Cause: "check its contents, then run lfs mirror resync to make the parity anew",
	})
}

func (k *coder) forgetMismatch(f fid.FID) {
	k.mismatches.forget(f)
	k.storeMismatch(f, 0)
}

func (k *coder) storeMismatch(f fid.FID, value uint64) {
	if j := k.journal; j != nil {
		_, _ = j.put(mismatchPrefix+f.String(), value) // A device that has stopped says so itself.
	}
}

// loadMismatches takes over what earlier MDTs have found.
func (k *coder) loadMismatches() {
	j := k.journal
	if j == nil {
		return
	}
	var files []fid.FID
	err := j.Device.Scan(env.New(), j.Table, []byte(mismatchPrefix), nil, func(key, _ []byte) bool {
		text, isMismatch := strings.CutPrefix(string(key), mismatchPrefix)
		if f, err := fid.Parse(text); isMismatch && err == nil {
			files = append(files, f)
		}
		return isMismatch
	})
	if err != nil {
		k.log.Warn("reading which files have parity that does not fit", "err", err)
	}
	for _, f := range files {
		k.mismatches.add(f, k.nameOf(f))
	}
}

// forgetOutdated forgets the files that are gone, or whose layout has changed so that the note is void.
func (k *coder) forgetOutdated() {
	void := func(f fid.FID, holds func(*layout.Layout) bool) bool {
		file, err := k.files.File(f)
		hasChanged := err == nil && !holds(&file.Layout)
		return errors.Is(err, heal.ErrGone) || hasChanged
	}
	for _, f := range k.mismatches.list() {
		if void(f, (*layout.Layout).HasSeal) {
			k.forgetMismatch(f)
		}
	}
	for _, f := range k.heldBack.list() {
		if len(k.policy.epochs()) == 0 || void(f, (*layout.Layout).AwaitsCoding) {
			k.heldBack.forget(f)
		}
	}
}
