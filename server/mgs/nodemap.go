package mgs

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"sync"

	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/permit"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/nodemap"
	"github.com/strakefs/strake/store"
)

// nodemapsKey has the nodemaps in the table.
const nodemapsKey = "m"

// nodemaps is the MGS's part in them.
type nodemaps struct {
	// turn holds a token during a change, until it is on disk and in force.
	turn    chan struct{}
	encoded []byte // guarded by MGS.mu

	// showMu is held while a command runs and its parameters are entered. Entering one may set it, so setting one does without.
	showMu sync.Mutex
}

// openNodemaps gives the guard its table and its key. The first key follows from the file system's secret, so every backup has it.
func (m *MGS) openNodemaps(e *env.Env) error {
	if m.o.Guard == nil {
		m.o.Guard = nodemap.NewGuard()
	}
	b, err := m.o.KV.Get(e, m.o.Table, []byte(nodemapsKey))
	if err != nil && !errors.Is(err, store.ErrNotFound) {
		return fmt.Errorf("mgs: nodemaps: %w", err)
	}
	t, err := nodemap.Decode(b)
	if err != nil {
		return fmt.Errorf("mgs: the record of the nodemaps is damaged, restore a backup: %w", err)
	}
	m.nodemaps.turn, m.nodemaps.encoded = make(chan struct{}, 1), bytes.Clone(b)
	key := hmac.New(sha256.New, m.fsKey[:])
	key.Write([]byte("strake capabilities"))
	keys := permit.Keys{Signing: permit.Key(key.Sum(nil))}
	if m.authorities = m.o.Authorities; m.authorities != nil {
		keys = m.o.Permits
	}
	m.signingGeneration = keys.Generation
	m.o.Guard.SetKeys(keys)
	m.o.Guard.SetTable(t)
	return nil
}

// addSecretsLocked adds to a configuration what servers alone get, if s is one.
func (m *MGS) addSecretsLocked(v *wirepb.Config, s *session) {
	if s.member == nil && s.kind != rpc.KindTool {
		keys := m.o.Guard.Keys()
		v.Nodemaps, v.CapabilityKey, v.ClockNsec = m.nodemaps.encoded, keys.Signing[:], m.o.Guard.NowNsec()
		for i := range keys.Others {
			v.OtherKeys = append(v.OtherKeys, &wirepb.OtherKey{Key: keys.Others[i].Key[:], RetiredNsec: keys.Others[i].RetiredNsec})
		}
	}
}

// mayLook refuses a confined client what other processes tell of themselves: that has the names of everybody's files and jobs.
func (s *session) mayLook(op wire.Op) error {
	if p := s.member.Policy(); (op == wire.OpGather || op == wire.OpAsk) && p.Confined() {
		return status.Errorf(status.Perm, "mgs: the nodemap %v does not let this node look at others: use the dashboard of a server", p)
	}
	return nil
}

// runNodemap carries a command out. When it returns, a change is on disk and in force in this process; other servers are being told.
func (m *MGS) runNodemap(c nodemap.Command) (string, error) {
	m.nodemaps.turn <- struct{}{}
	defer func() { <-m.nodemaps.turn }()
	next, answer, err := m.o.Guard.Table().Run(c)
	if err != nil || next == nil {
		return answer, err
	}
	b := next.Encode()
	if err := m.put(context.Background(), env.New(), nodemapsKey, b); err != nil {
		return "", err
	}
	m.o.Guard.SetTable(next)
	m.mu.Lock()
	m.nodemaps.encoded = b
	m.announceLocked()
	m.mu.Unlock()
	// What the MDT has done meanwhile under the old idmaps must not be left to a replay under the new ones.
	return "", m.o.KV.WaitCommitted(context.Background(), m.o.KV.Last())
}

// setter is what setting a parameter does: c with the value.
func (m *MGS) setter(c nodemap.Command) func(string) error {
	return func(value string) error {
		c := c
		c.Value = strings.TrimSpace(value)
		_, err := m.runNodemap(c)
		return err
	}
}

// registerNodemaps enters nodemap.*, and the command behind lctl's verbs.
func (m *MGS) registerNodemaps(r *stats.Registry) {
	g := m.o.Guard
	r.Param("nodemap.active", "1: the nodemaps are in force; 0: clients are treated as in a new file system.", func() string {
		if g.Table().Inactive {
			return "0"
		}
		return "1"
	}, m.setter(nodemap.Command{Verb: "activate"}))
	r.Param("nodemap.capability_lifetime", "Seconds for which a capability is good.",
		func() string { return fmt.Sprint(g.Table().LifetimeSec) }, m.setter(nodemap.Command{Verb: "lifetime"}))
	for _, n := range g.Table().Nodemaps {
		m.showNodemap(r, n.Name)
	}
	r.Command("mgs.MGS.nodemap", "What the nodemap verbs of lctl send.", func(text string) (string, error) {
		var c nodemap.Command
		if err := json.Unmarshal([]byte(text), &c); err != nil {
			return "", fmt.Errorf("use lctl nodemap_add and its like: %w", err)
		}
		m.nodemaps.showMu.Lock()
		defer m.nodemaps.showMu.Unlock()
		answer, err := m.runNodemap(c)
		if err == nil && c.Verb == "add" {
			m.showNodemap(r, c.Name)
		} else if err == nil && c.Verb == "del" {
			r.Unregister("nodemap." + c.Name)
		}
		return answer, err
	})
}

func (m *MGS) showNodemap(r *stats.Registry, name string) {
	for _, p := range nodemap.Properties() {
		at, get := "nodemap."+name+"."+p.Name, func() string { return m.o.Guard.Table().Find(name).Get(p.Name) }
		if p.List {
			r.Text(at, p.Help, get)
		} else {
			r.Param(at, p.Help, get, m.setter(nodemap.Command{Verb: "modify", Name: name, Property: p.Name}))
		}
	}
}
