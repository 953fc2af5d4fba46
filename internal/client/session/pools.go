package session

import (
	"context"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"time"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/mgc"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// freshTime bounds how long a tool waits for the MGS. After that it gets the pools of the last configuration.
const freshTime = 2 * time.Second

// poolList gives tools the OST pools.
type poolList struct {
	mgc    *mgc.MGC
	fsName string
	number int
	log    *slog.Logger
	stats  *stats.Registry
	// shown has the pools that are registered. Only show uses it, which runs for one configuration at a time.
	shown []string
}

func newPoolList(m *mgc.MGC, o *Options) *poolList {
	return &poolList{mgc: m, fsName: o.FSName, number: o.Number, log: o.Log, stats: o.Stats}
}

// fetch returns the file system's pools now.
func (l *poolList) fetch(ctx context.Context) []layout.Pool {
	ctx, cancel := context.WithTimeout(ctx, freshTime)
	defer cancel()
	c, err := l.mgc.Refresh(ctx)
	if err != nil {
		l.log.Debug("pools as they were last told", "err", err)
		c = l.mgc.Last()
	}
	return poolsOf(c)
}

func poolsOf(c *wirepb.Config) []layout.Pool {
	if c == nil {
		return nil
	}
	out := make([]layout.Pool, len(c.Pools))
	for i, p := range c.Pools {
		out[i] = layout.Pool{Name: string(p.Name), OSTs: layout.OSTsOf(p.Osts)}
	}
	return out
}

// show registers the pools of a configuration in the statistics, under the names that Lustre has for them, and unregisters those that are gone.
func (l *poolList) show(c *wirepb.Config) {
	if l.stats == nil {
		return
	}
	base := fmt.Sprintf("lov.%s-clilov-%d.pools.", stats.Element(l.fsName), l.number)
	var names []string
	for _, p := range c.Pools {
		name := string(p.Name)
		if layout.CheckPoolName(name) != nil { // The name comes from another process, and becomes part of a path.
			continue
		}
		names = append(names, name)
		if !slices.Contains(l.shown, name) {
			l.stats.Text(base+name, "The pool's OSTs.", func() string { return l.text(name) })
		}
	}
	for _, name := range l.shown {
		if !slices.Contains(names, name) {
			l.stats.Unregister(base + name)
		}
	}
	l.shown = names
}

// text names a pool's OSTs, one a line.
func (l *poolList) text(name string) string {
	var lines []string
	for _, p := range poolsOf(l.mgc.Last()) {
		if p.Name == name {
			for _, index := range p.OSTs {
				lines = append(lines, fmt.Sprintf("%s-OST%04x_UUID", l.fsName, uint32(index)))
			}
		}
	}
	return strings.Join(lines, "\n")
}
