package rebuild

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/internal/rules/space"
)

// codedSituationOf makes a settled file with the code 2+1, on OSTs as for situationOf. objects has the OSTs of each stripe's copies, and for a
// coded file those of its three shards. The file is due.
func codedSituationOf(osts, objects string) situation {
	x := situationOf(osts, 2, "01i", "")
	x.coding.automatic = true
	c := &x.file.Layout.Components[0]
	c.Stripes, c.Copies, c.StripeCount = nil, nil, 2
	c.SetCode(layout.Code{Data: 2, Parity: 1})
	for index, word := range strings.Fields(objects) {
		for mirror, digit := range word {
			o := layout.Copy{Stripe: layout.Stripe{OST: layout.OSTIndex(digit - '0')}, Index: layout.StripeIndex(index), Mirror: uint16(mirror + 1)}
			if index == 2 {
				c.Seal = &layout.Seal{Coded: true, Shards: make([]layout.Shard, 2), Objects: []layout.Copy{o}}
				continue
			}
			o.Object.ID = uint64(index)
			c.Copies = append(c.Copies, o)
			if mirror == 0 {
				c.Stripes = append(c.Stripes, o.Stripe)
			}
		}
	}
	return x
}

func TestPlansForCodes(t *testing.T) {
	short := func(x *situation) {
		x.coding.coldBefore = -1
		o := x.osts[0]
		o.room = space.Short
		x.osts[0] = o
	}
	for _, c := range []struct {
		name, osts, objects, want string
		edit                      func(*situation)
	}{
		{"cold", "a b c", "01 02", "encode", nil},
		{"not cold yet", "a b c", "01 02", "", func(x *situation) { x.coding.coldBefore = -1 }},
		{"short of room", "a b c", "01 02", "encode", short},
		{"an old client", "a b c", "01 02", "", func(x *situation) { x.coding.automatic = false }},
		{"requested beside an old client", "a b c", "01 02", "encode", func(x *situation) { x.coding = coding{requested: true} }},
		{"held back", "a b c", "01 02", "", func(x *situation) { x.coding.heldBack = []uint32{1} }},
		{"too few domains", "a b b", "01 02", "", nil},
		{"sealed by a step that has ended", "a b c", "01 02", "tidy", func(x *situation) { x.file.Layout.Components[0].Seal = &layout.Seal{} }},
		{"whole", "a b c d", "0 1 2", "", nil},
		{"down", "a:down b c d", "0 1 2", "", nil},
		{"overdue", "a:dead b c d b", "0 1 2", "reconstruct 0:[3]", nil},
		{"overdue without a free domain", "a:dead b c b", "0 1 2", "", nil},
		{"too few left", "a:dead b:down c d", "0 1 2", "", nil},
		{"lost", "a b c", "0 1 2", "reconstruct 1:[1]", func(x *situation) { x.file.Layout.Components[0].Seal.Shards[1].Lost = true }},
		{"parity lost", "a b c", "0 1 2", "reconstruct 2:[2]", func(x *situation) { x.file.Layout.Components[0].Seal.Objects = nil }},
		{"two in one domain", "a b b c", "0 1 2", "reconstruct 1:[3]", nil},
		{"drained", "a b c:drain d", "0 1 2", "reconstruct 2:[3]", nil},
		{"a writer waits", "a:down b c", "0 1 2", "thaw", func(x *situation) { x.coding.thaw = []uint32{1} }},
		{"a writer waits for OSTs", "a:down b:down c", "0 1 2", "", func(x *situation) { x.coding.thaw = []uint32{1} }},
	} {
		x := codedSituationOf(c.osts, c.objects)
		if c.edit != nil {
			c.edit(&x)
		}
		var words []string
		p := x.plan()
		for s := range stepCount {
			if p.needs[s] {
				words = append(words, s.String())
			}
		}
		for _, t := range p.transfers {
			words = append(words, fmt.Sprintf("%d:%v", t.target.Index, t.places))
		}
		if got := strings.Join(words, " "); got != c.want {
			t.Errorf("%s: the plan is %q, want %q", c.name, got, c.want)
		}
	}
}

func TestKeptCopiesLeaveTheEmptiestDomainToParity(t *testing.T) {
	x := codedSituationOf("a b c", "10 20")
	c := &x.file.Layout.Components[0]
	if kept, taken, leftOver := x.keptCopies(c, c.Set(0)); leftOver != nil || kept[0].OST == kept[1].OST || !slices.Contains(taken, "a") {
		t.Errorf("it keeps %v in %v", kept, taken)
	}
}

// Coding is what makes room, so no order of the copies may leave the parity to a full OST while another has room.
func TestFullDomainsKeepTheirCopies(t *testing.T) {
	stripes := []string{"01", "10", "02", "20", "12", "21"}
	for osts, full := range map[string]string{"a:full b c": "0", "a b:full c:full": "12", "a:full b c:full": "02"} {
		for _, first := range stripes {
			for _, second := range stripes {
				objects := first + " " + second
				x := codedSituationOf(osts, objects)
				eachFullOSTHasACopy := strings.Trim(full, objects) == ""
				if got := x.mayEncode(&x.file.Layout.Components[0]); got != eachFullOSTHasACopy {
					t.Errorf("OSTs %q, copies %q: mayEncode is %t", osts, objects, got)
				}
			}
		}
	}
}
