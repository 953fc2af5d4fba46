package sim

import (
	"path"
	"slices"
	"syscall"
	"time"

	"github.com/strakefs/strake/server/internal/sim/model"
)

// This file has the steps that take directory leases, or hand files over.

// listLong leaves a mount a lease on the files of a directory, which later steps change.
func (r *run) listLong() func() {
	if r.anyOSTOut() || r.model.Has(model.Destructive) { // A size may need an OST.
		return nil
	}
	return func() { r.checkListing(r.anyMount(), r.anyDirectory()) }
}

func (r *run) checkListing(m *mount, dir string) {
	defer r.bounded("ls -l")()
	r.note("%v: ls -l /%s", m, dir)
	var got []string
	r.succeed("listing", m.list(dir, true, func(name string, _ bool) { got = append(got, path.Join(dir, name)) }))
	slices.Sort(got)
	want := r.model.Live.Paths(func(*model.Inode) bool { return true })
	want = slices.DeleteFunc(want, func(at string) bool { return path.Dir(at) != path.Clean(dir) })
	if !slices.Equal(got, want) {
		r.fail(wrongNames, "%v: /%s lists %v; want %v", m, dir, got, want)
	}
	for _, at := range got {
		if i := r.model.Live[at]; r.usable(i) && !r.mayFail(i) {
			r.checkAttributes(m, at, i, r.model.Live.Links(i))
		}
	}
}

// beginSmallFile creates and writes a file that stays on the MDT, and leaves it open.
func (r *run) beginSmallFile(m *mount, dir string) (string, openFile) {
	at := path.Join(dir, r.newName("s"))
	r.note("  %v creates %s", m, at)
	i := &model.Inode{Mode: 0o644, Owner: users()[0], Survives: striping{}.survives()}
	f, err := m.create(i.Owner, at, i.Mode, nil)
	r.succeed("create", err)
	i.File = &model.File{ID: f.FID().String()}
	r.note("  it is %s", i.ID)
	r.model.Create(at, i)
	r.extendSmallFile(at, f)
	return at, f
}

func (r *run) extendSmallFile(at string, f openFile) {
	i, data := r.model.Live[at], r.drawBytes(5000)
	_, err := f.write(i.Content.Size(), data)
	r.succeed("write", err)
	r.model.Change(i, i.Content.Write(i.Content.Size(), data))
}

// consume reads and removes a file.
func (r *run) consume(m *mount, at string) {
	r.checkFile(m, at, r.model.Live[at])
	r.succeed("unlink", m.remove(users()[0], at, false))
	r.model.Unlink(at)
}

// ambushNow may let a fault strike in the rest of a step, whose first calls would use it up.
func (r *run) ambushNow() {
	if r.shape.AmbushPercent > 0 && r.chance(50) {
		r.ambush = r.planAmbush()
		r.springAmbush()
	}
}

// fillDirectory has the first mount create so many files in a directory that it gets an exclusive lease.
func (r *run) fillDirectory() func() {
	dir, i := r.anyPath(isDirectory)
	if i == nil || !r.untroubled() {
		return nil
	}
	return func() { r.fillAndShare(dir) }
}

// fillAndShare reports whether the last create was deferred. In half of the cases the lease outlasts the call.
func (r *run) fillAndShare(dir string) (deferred bool) {
	const files, filesBeforeFault = 12, 8
	time.Sleep(3 * time.Second) // The directory no longer counts as contended.
	defer r.bounded("filling a directory")()
	m, reader := r.mounts[0], r.anyMount()
	r.note("%v: fills /%s, and %v empties it", m, dir, reader)
	var paths []string
	for n := range files {
		if n == filesBeforeFault {
			r.ambushNow()
		}
		at, f := r.beginSmallFile(m, dir)
		deferred = f.Ordinary() == nil
		if n == files-1 {
			r.checkListing(reader, dir)
		}
		r.succeed("close", f.close())
		paths = append(paths, at)
	}
	for _, at := range paths {
		r.consume(reader, at)
	}
	return deferred
}

// queue has one mount read and remove each new file of the other, so that their closes become hand-overs.
func (r *run) queue() func() {
	if !r.untroubled() {
		return nil
	}
	return func() { r.passFilesOn(r.anyMount(), r.anyDirectory(), 25) }
}

// passFilesOn writes to a percentage of the files again after a close.
func (r *run) passFilesOn(producer *mount, dir string, againPercent int) {
	const files, filesBeforeFault = 10, 6
	defer r.bounded("a queue")()
	consumer := r.otherMount(producer)
	r.note("%v: passes files in /%s to %v", producer, dir, consumer)
	for n := range files {
		if n == filesBeforeFault {
			r.ambushNow()
		}
		at, f := r.beginSmallFile(producer, dir)
		if r.chance(againPercent) {
			r.succeed("close", f.closeCopy())
			r.checkFile(consumer, at, r.model.Live[at])
			r.writeAgain(at, f, consumer)
		}
		r.succeed("close", f.close())
		r.consume(consumer, at)
	}
}

// writeAgain changes a file that was handed over and is still open: through that descriptor, or from the other mount and beyond the MDT.
func (r *run) writeAgain(at string, open openFile, other *mount) {
	if r.chance(70) {
		r.extendSmallFile(at, open)
		return
	}
	f, err := other.open(background, users()[0], at, syscall.O_WRONLY)
	r.succeed("open", err)
	r.writeAndClose(f, r.model.Live[at], 0, r.randomBytes(maxFileBytes))
}

// useLeases is the scenario of this file's steps. It shows that they use what they are meant to test.
func (r *run) useLeases() {
	first, second := r.mounts[0], r.mounts[1]
	at, f := r.beginDeferredFile()
	r.succeed("close", f.close())
	dir := path.Dir(at)
	r.checkListing(second, dir)
	r.expect(second.figure("ldlm.namespaces.*.leased_files") == 1, "a listing has taken no lease")
	r.expect(r.fillAndShare(dir), "no exclusive lease was granted")

	const recalls = "ldlm.namespaces.*-mdc.ldlm_bl_callback"
	r.passFilesOn(first, dir, 0)
	before := first.figure(recalls)
	r.passFilesOn(first, dir, 0)
	r.expect(before > 0 && first.figure(recalls) == before, "the producer's recalls have risen from %d to %d", before, first.figure(recalls))
	r.passFilesOn(first, dir, 100)
}
