package param

import (
	"encoding/json"
	"fmt"

	"github.com/strakefs/strake/fs/auth"
	"github.com/strakefs/strake/fs/status"
)

// opOrder carries an auth.Order as its value, and is answered by one line whose text is an auth.Outcome.
const opOrder = "order"

// Order gives an order to the authority in the process, and returns when what it changes is on disk. While the process starts the error has kind
// status.NotConnected.
func (p *Process) Order(q auth.Order) (out auth.Outcome, err error) {
	err = p.exchange(opOrder, q, &out)
	return out, err
}

// exchange makes a request whose value and whose one answer are JSON.
func (p *Process) exchange(op string, in, out any) error {
	b, err := json.Marshal(in)
	if err != nil {
		return err
	}
	nodes, err := p.ask(request{Op: op, Value: string(b)})
	if err != nil {
		return err
	}
	if len(nodes) != 1 {
		return status.Errorf(status.Protocol, "%s: %d answers to an order", p.Path, len(nodes))
	}
	return json.Unmarshal([]byte(nodes[0].Text), out)
}

// order answers one.
func (t *talk) order(q *request) error {
	if t.s.o.Obey == nil {
		return t.end(status.WrongTarget, errNoMGS, 0)
	}
	var order auth.Order
	if err := json.Unmarshal([]byte(q.Value), &order); err != nil {
		return t.broken(fmt.Errorf("no order: %w", err))
	}
	order.By = t.trail.By
	out, err := t.s.o.Obey(t.s.ctx, &order)
	if err != nil {
		return t.end(status.Of(err), err, 0)
	}
	t.trail.Order(&order, out.Nodes)
	return t.endWithJSON(out)
}

func (t *talk) endWithJSON(out any) error {
	b, err := json.Marshal(out)
	if err != nil {
		return err
	}
	text := string(b)
	if err := t.send(answer{Text: &text}); err != nil {
		return err
	}
	return t.end(0, nil, 1)
}
