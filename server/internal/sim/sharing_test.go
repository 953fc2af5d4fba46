package sim

import (
	"bytes"
	"path"
	"slices"
	"syscall"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/sim/model"
)

// This file has the steps in which a mount caches what another one may change: a file beside an idle writer, a shared log, an absent name.

// longestPause is so long that a writer sometimes steps down, and sometimes refuses.
const longestPause = 2500 * time.Millisecond

// isShareable reports whether every call on a file must succeed.
func (r *run) isShareable(i *model.Inode) bool {
	return r.writable(i) && !r.mayFail(i) && !r.model.Has(model.Full|model.MDTFull) && !r.model.Limited(i.Owner)
}

// idleWriter keeps a file open on two mounts. One changes it now and then, and the other must see each change at once.
func (r *run) idleWriter() func() {
	at, i := r.anyPath(r.isShareable)
	if i == nil {
		return nil
	}
	return func() { r.readBesideIdleWriter(at, i) }
}

func (r *run) readBesideIdleWriter(at string, i *model.Inode) {
	defer r.bounded("reading beside an idle writer")()
	writing := r.anyMount()
	reading := r.otherMount(writing)
	r.note("%v: keeps %s open for writing, and %v reads it", writing, at, reading)
	writer, err := writing.open(background, i.Owner, at, oneOf[uint32](r, syscall.O_WRONLY, syscall.O_RDWR))
	r.succeed("open", err)
	reader, err := reading.open(background, i.Owner, at, syscall.O_RDONLY)
	r.succeed("open", err)
	bypasses := r.chance(50)
	for range 4 {
		time.Sleep(r.upTo(longestPause))
		r.checkFile(reading, at, i) // Its open asks the writer to step down.
		r.checkOpenFile(reading, at, i, reader, bypasses)
		r.readRecords(reader, 0, maxFileBytes/3) // The later ones are read ahead.
		r.changeThrough(writing, at, i, writer)
		records := r.readRecords(reader, maxFileBytes/3, maxFileBytes)
		data := r.checkOpenFile(reading, at, i, reader, bypasses)
		for offset, record := range records {
			if !bytes.HasPrefix(data[min(offset, len(data)):], record) {
				r.fail(wrongBytes, "%v: the record at %d of %s (%s) differs from the whole file", reading, offset, at, i.ID)
			}
		}
	}
	r.succeed("close", writer.close())
	r.succeed("close", reader.close())
}

// readRecords reads a part of a file in strides, and returns the records by their offsets.
func (r *run) readRecords(f openFile, start, end int) map[int][]byte {
	const stride = stripeBytes / 4
	records := map[int][]byte{}
	for offset := start; offset < end; offset += stride {
		b := make([]byte, stride/4)
		n, err := f.Read(background, b, uint64(offset), func(h *client.Handle) (int, error) { return h.Read(background, b, uint64(offset)) })
		r.succeed("read", err)
		if n == 0 {
			break
		}
		records[offset] = b[:n]
	}
	return records
}

// changeThrough writes through a descriptor, or truncates its file.
func (r *run) changeThrough(m *mount, at string, i *model.Inode, f openFile) {
	if r.chance(25) {
		size := r.drawOffset(maxFileBytes)
		r.note("  %v truncates it to %d bytes", m, size)
		r.succeed("truncate", m.truncate(background, i.Owner, at, size, false))
		r.model.Change(i, i.Content.Truncate(size))
		return
	}
	offset, data := r.drawWrite(i)
	r.note("  %v writes %d bytes at %d", m, len(data), offset)
	_, err := f.write(offset, data)
	r.succeed("write", err)
	if r.ambush != nil || r.chance(50) { // The model promises nothing of dirty data that a fault meets.
		r.succeed("fsync", f.fsync())
	}
	r.model.Change(i, i.Content.Write(offset, data))
}

// checkOpenFile compares fstat and the bytes of a descriptor with the model, and returns the bytes. bypasses reads past the kernel's pages,
// from the client's cache.
func (r *run) checkOpenFile(m *mount, at string, i *model.Inode, f openFile, bypasses bool) []byte {
	var a attr.Attr
	r.succeed("fstat", m.files.Getattr(background, as(rootID), f.FID(), &a))
	data := make([]byte, maxFileBytes+1)
	n, err := f.Read(background, data, 0, func(h *client.Handle) (int, error) {
		if !bypasses {
			return h.Read(background, data, 0)
		}
		h.InheritBypass()
		return h.ReadPast(background, data, 0)
	})
	r.succeed("read", err)
	r.checkBytes(m, at, i, data[:n])
	if int(a.Size) != n {
		r.fail(wrongAttributes, "%v: fstat of %s (%s) gives %d bytes, and it has %d", m, at, i.ID, a.Size, n)
	}
	return data[:n]
}

// sharedLog has both mounts append to one file.
func (r *run) sharedLog() func() {
	at, i := r.anyPath(func(i *model.Inode) bool {
		size := i.Content.Size()
		return r.isShareable(i) && size < maxFileBytes-stripeBytes && !i.Content.AllowsSize(size-1)
	})
	if i == nil {
		return nil
	}
	return func() { r.appendInTurn(at, i) }
}

func (r *run) appendInTurn(at string, i *model.Inode) {
	defer r.bounded("appending")()
	r.note("both mounts append to %s", at)
	var logs []openFile
	for _, m := range r.mounts {
		f, err := m.open(background, i.Owner, at, syscall.O_WRONLY|syscall.O_APPEND)
		r.succeed("open", err)
		logs = append(logs, f)
	}
	for lines := 0; lines < 8 && i.Content.Size() < maxFileBytes; lines++ {
		line := r.drawBytes(min(stripeBytes/2, maxFileBytes-i.Content.Size()))
		log := oneOf(r, logs...)
		_, err := log.write(0, line)
		r.succeed("append", err)
		if r.ambush != nil {
			r.succeed("fsync", log.fsync())
		}
		r.model.Change(i, i.Content.Write(i.Content.Size(), line))
	}
	for _, f := range logs {
		r.succeed("close", f.close())
	}
	r.checkFile(r.anyMount(), at, i)
}

// probe looks a name up on both mounts before one of them makes it.
func (r *run) probe() func() {
	i := &model.Inode{Mode: 0o644, Owner: oneOf(r, users()...), Survives: striping{}.survives()}
	if len(r.model.Live) >= maxNames || !r.usable(i) {
		return nil
	}
	return func() { r.probeAndCreate(r.newPath("p"), i) }
}

func (r *run) probeAndCreate(at string, i *model.Inode) {
	r.note("both mounts look for %s", at)
	r.probeOnAll(at, false)
	r.probeOnAll(at, false) // The first lookup may have lacked the directory's lock.
	r.createFile(r.anyMount(), at, i, striping{}, r.drawBytes(stripeBytes))
	r.probeOnAll(at, r.model.Live[at] != nil)
}

func (r *run) probeOnAll(at string, exists bool) {
	defer r.bounded("looking for " + at)()
	for _, m := range r.mounts {
		_, err := m.stat(background, path.Dir(at))
		r.succeed("stat", err)
		_, err = m.lookUp(background, at)
		if absent := status.Of(err) == status.NotExist; absent == exists {
			r.fail(wrongNames, "%v: %s exists: %v, and its lookup gives %v", m, at, exists, err)
		}
	}
}

// shareFiles is the scenario of this file's steps.
func (r *run) shareFiles() {
	for _, at := range []string{"data", "log", "lib"} {
		i := &model.Inode{Mode: 0o644, Owner: users()[0]}
		s := r.drawStriping()
		i.Survives = s.survives()
		r.probeOnAll(at, false)
		r.createFile(r.anyMount(), at, i, s, r.drawBytes(stripeBytes))
		r.probeOnAll(at, true)
		r.appendInTurn(at, i)
		r.readBesideIdleWriter(at, i)
	}
}

// writeAfterEviction has a writer that is cut off from the MDT alone. It goes on until its lease ends, and a reader must see that.
func (r *run) writeAfterEviction() {
	onLeader := func(at string) bool { return slices.Contains(r.usersOf(r.leader()), r.fidOf(r.model.Live[at])) }
	at := slices.DeleteFunc(r.putFiles(3, striping{stripes: 1, copies: 1}), onLeader)[0]
	i, writing, reading := r.model.Live[at], r.mounts[0], r.mounts[1]
	writer, err := writing.open(background, i.Owner, at, syscall.O_WRONLY)
	r.succeed("open", err)
	extend := func() {
		data := r.randomBytes(100)
		_, err := writer.write(i.Content.Size(), data)
		r.succeed("write", err)
		r.model.Change(i, i.Content.Write(i.Content.Size(), data))
		r.checkAttributes(reading, at, i, 1)
	}
	extend()
	r.network.Cut(writing.address, r.leader().address)
	r.network.Cut(r.leader().address, writing.address)
	r.succeed("evicting", r.mds().setParam("mdt.*.evict_client", "nid:"+writing.address.String()))
	r.checkAttributes(reading, at, i, 1)
	time.Sleep(3 * time.Second) // The reader no longer takes the file for contended.
	r.checkAttributes(reading, at, i, 1)
	extend()
	r.checkFile(reading, at, i)
	writing.kill(killed)
	r.connect(writing)
}

// removeOpen removes a file that a mount has opened under its locks, without a request.
func (r *run) removeOpen() func() {
	s := striping{onMDT: true, stripes: 1, copies: 1 + r.shape.LeastSurvives}
	i := &model.Inode{Mode: 0o644, Owner: oneOf(r, users()...), Survives: s.survives()}
	if !r.usable(i) || r.model.Has(model.Full|model.MDTFull) || r.model.Limited(i.Owner) {
		return nil
	}
	return func() {
		at, reading, removing := r.newPath("o"), r.anyMount(), r.anyMount()
		r.createFile(reading, at, i, s, nil) // A session keeps no pages, so only an empty file is cached whole.
		if r.model.Live[at] == nil {
			return
		}
		time.Sleep(time.Second) // The MDT gets the close.
		defer r.bounded("removing an open file")()
		r.note("%v: opens %s, and %v removes it", reading, at, removing)
		f, err := reading.open(background, i.Owner, at, syscall.O_RDONLY)
		r.succeed("open", err)
		if r.chance(50) { // Only now, since the create would use the fault up.
			r.ambush = r.planAmbush()
			r.springAmbush()
			time.Sleep(r.upTo(40 * r.shape.Latency))
		}
		r.succeed("unlink", removing.remove(i.Owner, at, false))
		r.model.Unlink(at)
		r.checkOpenFile(reading, at, i, f, false)
		r.succeed("close", f.close())
	}
}
