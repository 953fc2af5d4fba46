package rebuild

import (
	"testing"
	"testing/synctest"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/stats"
)

func (b *testbed) newCoder() *coder {
	return &coder{
		files: b.files, osts: b.osts, copier: b.copier, placer: &placer{objects: b.objects, osts: b.osts},
		log: b.log, counters: newCodeCounters(stats.NewRegistry(), "test."),
	}
}

// twoPlusOne is a template with the code 2+1.
func twoPlusOne() layout.Layout {
	template := layout.Plain(2, 1<<20)
	template.Components[0].SetCode(layout.Code{Data: 2, Parity: 1})
	return template
}

func TestCoderEncodesReconstructsAndThaws(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := newTestbed(t)
		k := b.newCoder()
		f := b.create(twoPlusOne())
		b.must(k.encode(t.Context(), b.work(f, stepEncode, situation{coding: coding{requested: true}})))
		b.wantIntact(f, 3)

		lost := b.copies(f)[0]
		b.write(f, lost, 0, []byte("must not be read"))
		b.change(f, func(c *layout.Component) { c.Seal.Shards[lost.Index].Lost = true })
		b.must(k.reconstruct(t.Context(), b.work(f, stepReconstruct, situation{})))
		b.wantIntact(f, 3)

		wanted := coding{thaw: []uint32{b.file(f).Layout.Components[0].ID}}
		b.must(k.thaw(t.Context(), b.work(f, stepThaw, situation{coding: wanted})))
		b.wantIntact(f, 4)
		if b.file(f).Layout.HasSeal() {
			t.Error("it is still sealed")
		}
	})
}
