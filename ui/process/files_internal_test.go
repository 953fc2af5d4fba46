package process

import (
	"fmt"
	"testing"

	"github.com/strakefs/strake/fs/layout"
)

func TestPartOfACodedComponent(t *testing.T) {
	object := func(index layout.StripeIndex) layout.Copy {
		return layout.Copy{Stripe: layout.Stripe{OST: layout.OSTIndex(index)}, Index: index, State: layout.InSync}
	}
	c := layout.Component{
		Code: layout.Code{Data: 2, Parity: 2}, Stripes: []layout.Stripe{{OST: 0}, {OST: 1}}, Copies: []layout.Copy{object(0), object(1)},
		Seal: &layout.Seal{Coded: true, Shards: []layout.Shard{{}, {Lost: true}}, Objects: []layout.Copy{object(2)}},
	}
	p := new(Process)
	p.cfg.FSName = "fs"
	part := p.partOf(&c)
	got := part.Code + " " + part.CodeState
	for _, o := range append(part.Copies, part.Parity...) {
		got += fmt.Sprintf(", %d %s %s", o.Stripe, o.Target, o.State)
	}
	if want := "2+2 coded, 0 fs-OST0000 sync, 1 fs-OST0001 lost, 2 fs-OST0002 sync, 3  lost"; got != want || len(part.Parity) != 2 {
		t.Errorf("got %q, want %q", got, want)
	}
}
