package replica

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"time"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/boltdev"
)

// progressEvery is how often a copy logs how far it is.
const progressEvery = 2 * time.Second

// sliceRequest asks for the beginning of a range, as of Transno or later. Records that have the SHA-256 Unless are left out of the reply.
type sliceRequest struct {
	boltdev.Slice
	Unless []byte `json:",omitempty"`
}

type sliceReply struct {
	boltdev.Slice
	Same bool `json:",omitempty"`
	// Tables are all that the source has, and AllBytes their size.
	Tables   []string
	AllBytes int64
}

func digest(records []byte) []byte {
	sum := sha256.Sum256(records)
	return sum[:]
}

// serveSlice reads a slice for another replica.
func (g *Group) serveSlice(ctx context.Context, c *conn, q sliceRequest) (r sliceReply, err error) {
	dev, err := g.AwaitApplied(ctx, q.Transno)
	if err != nil {
		return r, err
	}
	if why := g.tables.health().Rebuild; why != "" {
		return r, status.Errorf(status.Again, "that replica needs a rebuild itself: %s", why)
	}
	if err := dev.WaitStored(ctx, q.Transno); err != nil {
		return r, err
	}
	if r.Slice, err = dev.ReadSlice(q.Table, q.From, q.To); errors.Is(err, store.ErrDamaged) {
		return r, status.Errorf(status.Again, "that replica needs a rebuild itself: %v", err)
	} else if err != nil {
		return r, err
	}
	r.Tables = g.o.tableNames()
	r.AllBytes = dev.VerifyBytes()
	if r.Same = q.Unless != nil && string(digest(r.Records)) == string(q.Unless); r.Same {
		return r, nil
	}
	return r, c.send(frameRecords, r.Records)
}

// fetchSlice returns records that are valid until the connection's next call.
func (c *conn) fetchSlice(q sliceRequest) (r sliceReply, err error) {
	err = c.call(verbSlice, q, &r)
	r.Records = c.records
	return r, err
}

// dialWatched is dial for a long exchange, whose connection is cut when the peer falls silent. Call done at the end.
func (n *node) dialWatched(ctx context.Context, m member) (c *conn, done func(), err error) {
	ctx, cancel := context.WithCancel(ctx)
	go func() {
		defer cancel()
		_ = n.await(ctx, func() bool { // Any end of the wait ends the exchange.
			p := n.peers[m.ID]
			return p == nil || n.o.Uptime()-p.lastContact > silentTicks*n.o.tick
		})
	}()
	if c, err = n.dial(ctx, m.ID); err != nil {
		cancel()
	}
	return c, cancel, err
}

// source is the member to copy from, a follower if there is one, or one with the number 0.
func (n *node) source() (best member) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, m := range n.state.Members {
		r := n.reportLocked(m.ID)
		caughtUp := n.soundLocked(m) && r.Applied+promoteLag >= r.Committed
		noFollowerYet := best.ID == 0 || best.ID == n.lead
		if caughtUp && noFollowerYet {
			best = m
		}
	}
	return best
}

// rebuild replaces the tables by a copy of another member's.
func (t *tables) rebuild(ctx context.Context, n *node, from member, id identity) error {
	began := time.Now()
	t.o.Log.Info("catching up: copying the tables", "from", from.Name)
	t.update(func() { t.usable = false })
	defer t.update(func() {
		t.own.CopiedBytes = 0
		t.own.CopyBytes = 0
	})
	if t.abandoned.Load() {
		return errAbandoned
	}
	r, err := boltdev.NewReceiver(t.o.Device)
	if err != nil {
		return err
	}
	start := n.view().state
	if err = t.receiveSlices(ctx, n, from, r, start.Transno); err == nil {
		err = n.completeCopy(ctx, r, start.Index)
	}
	if err == nil {
		t.close()
		id.Label.Replica = id.ID
		err = r.Install(id.Label)
	}
	if err := errors.Join(err, r.Close()); err != nil {
		return fmt.Errorf("copying the tables of %s: %w", from.Name, err)
	}
	t.update(func() { t.own.Rebuild = "" })
	t.o.Log.Info("catching up: 100 % copied", "from", from.Name, "bytes", r.Bytes(), "took", time.Since(began).Round(time.Millisecond).String())
	return nil
}

// receiveSlices copies all tables, as of a transno or later. While clients work it rests for as long as it has worked.
func (t *tables) receiveSlices(ctx context.Context, n *node, from member, r *boltdev.Receiver, least store.Transno) error {
	c, done, err := n.dialWatched(ctx, from)
	if err != nil {
		return err
	}
	defer done()
	var busy time.Time
	names, seen, lastProgress := t.o.tableNames(), least, time.Now()
	for i, key := 0, []byte(nil); i < len(names); {
		began := time.Now()
		s, err := c.fetchSlice(sliceRequest{Slice: boltdev.Slice{Table: names[i], From: key, Transno: least}})
		if err == nil {
			err = r.AddSlice(s.Slice)
		}
		if err != nil {
			return err
		}
		if names, key = s.Tables, s.To; key == nil {
			i++
		}
		all := max(s.AllBytes, r.Bytes()+1)
		t.update(func() {
			t.own.CopiedBytes = r.Bytes()
			t.own.CopyBytes = all
		})
		if time.Since(lastProgress) > progressEvery {
			lastProgress = time.Now()
			t.o.Log.Info(fmt.Sprintf("catching up: %d %% copied", 100*r.Bytes()/all), "bytes", r.Bytes(), "of_about", all)
		}
		if now := n.view().Transno; now != seen {
			seen = now
			busy = time.Now()
		}
		if time.Since(busy) < time.Second {
			sleep(ctx, min(time.Since(began), time.Second))
		}
	}
	return nil
}

// completeCopy applies the entries after an index until all slices are of one moment.
func (n *node) completeCopy(ctx context.Context, r *boltdev.Receiver, after uint64) error {
	for !r.Consistent() {
		var last uint64
		limited, cancel := context.WithTimeout(ctx, 3*silentTicks*n.o.tick)
		err := n.await(limited, func() bool { last = n.state.Index; return last > after })
		cancel()
		if err != nil {
			return fmt.Errorf("waiting for the log: %w", err)
		}
		err = n.eachChange(after, last, func(_ uint64, changes boltdev.Entry) error {
			if r.Consistent() || ctx.Err() != nil {
				return ctx.Err()
			}
			return r.Apply(changes)
		})
		after = last
		if err != nil {
			return err
		}
	}
	return nil
}
