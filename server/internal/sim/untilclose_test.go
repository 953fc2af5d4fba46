package sim

import (
	"context"
	"time"

	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/server/internal/sim/model"
)

// This file has the scenarios of a first mount with writeback=close.

// beginDeferredFile makes a directory with a small file, which stays open. The model counts on both.
func (r *run) beginDeferredFile() (string, openFile) {
	m, owner, dir := r.mounts[0], users()[0], r.newName("d")
	made, err := m.mkdir(owner, dir, 0o777)
	r.succeed("mkdir", err)
	r.model.Create(dir, &model.Inode{Directory: true, Mode: 0o777, Owner: owner, File: &model.File{ID: made.FID.String()}})
	at, data := dir+"/f", r.randomBytes(5000)
	f, err := m.create(owner, at, 0o644, nil)
	r.succeed("create", err)
	_, err = f.write(0, data)
	r.succeed("write", err)
	r.expect(f.Ordinary() == nil, "the create was not deferred")
	i := &model.Inode{Mode: 0o644, Owner: owner, File: &model.File{ID: f.FID().String()}}
	r.model.Create(at, i)
	r.model.Change(i, i.Content.Write(0, data))
	return at, f
}

// outliveMount kills the first mount, and reads a file through the second.
func (r *run) outliveMount(at string) {
	r.mounts[0].kill(killed)
	r.checkFile(r.mounts[1], at, r.model.Live[at])
	r.connect(r.mounts[0])
	r.awaitWhole()
}

func (r *run) dieAfterDeferring() {
	at, f := r.beginDeferredFile()
	r.succeed("close", f.close())
	r.outliveMount(at)

	at, _ = r.beginDeferredFile()
	time.Sleep(500 * time.Millisecond)
	r.outliveMount(at)
}

// giveUpDeferredClose kills the caller of a close while its request or its reply is held up. The batch must still be carried out once.
func (r *run) giveUpDeferredClose() {
	m, mds := r.mounts[0], r.leader()
	for _, holdUp := range []func(){
		func() { r.network.Cut(m.address, mds.address) },
		func() { r.network.Cut(mds.address, m.address) },
	} {
		at, f := r.beginDeferredFile()
		holdUp()
		ctx, cancel := context.WithTimeout(background, time.Second)
		err := f.Flush(ctx, 0, func(h *client.Handle) error { return h.FlushFor(ctx, 0) })
		cancel()
		r.expect(err != nil, "a close succeeds without the MDS")
		r.network.Heal(m.address)
		r.succeed("close", f.close())
		r.succeed("lfs sync", m.sync())
		r.checkFile(r.mounts[1], at, r.model.Live[at])
	}
}
