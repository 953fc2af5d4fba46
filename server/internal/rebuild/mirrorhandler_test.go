package rebuild

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// newMirrorHandler makes a handler that lives until ctx ends. It has no coder, and its queue executes no step.
func (b *testbed) newMirrorHandler(ctx context.Context) *mirrorHandler {
	mirrors := b.newMirrorer()
	mirrors.queue = newSteppedQueue(b.t).jobQueue
	return &mirrorHandler{
		ctx: ctx, name: testMDT, files: b.files, osts: b.osts, queue: mirrors.queue, copier: b.copier, mirrors: mirrors,
	}
}

func TestMirrorHandlerVerifiesOnFromItsCursor(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTestbed(t)
		f := b.create(mirrored(2))
		copies := b.copies(f)
		for _, c := range copies {
			b.write(f, c, 2*rangeBytes, []byte("tail"))
		}
		offsets := []uint64{blockBytes, rangeBytes}
		for _, offset := range offsets {
			b.write(f, copies[1], offset, []byte("wrong"))
		}
		mh := b.newMirrorHandler(t.Context())
		request := &wirepb.MirrorRequest{Verb: wirepb.MirrorRequest_VERIFY}
		for _, offset := range offsets {
			reply, err := mh.serveMirror(t.Context(), f, request)
			b.must(err)
			if len(reply.Differences) != 1 {
				t.Fatalf("the reply is %v, want one difference at %d", reply, offset)
			}
			d := reply.Differences[0]
			if d.Mirror != uint32(copies[1].Mirror) || d.Start != offset || d.End != offset+blockBytes {
				t.Errorf("the difference is %v, want the second mirror's block at %d", d, offset)
			}
			request.Cursor = reply.Cursor
		}
		reply, err := mh.serveMirror(t.Context(), f, request)
		b.must(err)
		if len(reply.Differences) > 0 || len(reply.Cursor) > 0 || len(reply.Problem) > 0 {
			t.Errorf("the last reply is %v", reply)
		}
	})
}

func TestMirrorHandlerSaysWhyItRefuses(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTestbed(t)
		f := b.create(mirrored(2))
		ended, cancel := context.WithCancel(t.Context())
		cancel()
		for _, c := range []struct {
			name     string
			lifetime context.Context
			file     fid.FID
			cursor   []byte
			want     error
		}{
			{"a malformed cursor", t.Context(), f, []byte{1}, status.Invalid},
			{"a missing file", t.Context(), fid.FID{Seq: f.Seq, OID: f.OID + 1}, nil, status.NotExist},
			{"a stopped healer", ended, f, nil, status.Stopping},
		} {
			request := &wirepb.MirrorRequest{Verb: wirepb.MirrorRequest_VERIFY, Cursor: c.cursor}
			if _, err := b.newMirrorHandler(c.lifetime).serveMirror(t.Context(), c.file, request); !errors.Is(err, c.want) {
				t.Errorf("%s gives %v, want %v", c.name, err, c.want)
			}
		}
	})
}
