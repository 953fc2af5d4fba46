package dash

import (
	"bytes"
	"cmp"
	"compress/flate"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/health"
)

// Link is the way to the MGS, over which processes hear of each other. Calls return when ctx ends.
type Link interface {
	// Tell gives the MGS this process's word under a name. It returns the name that others know it by, and when the next word is due.
	Tell(ctx context.Context, name string, word []byte) (known string, next time.Duration, err error)
	// Gather returns what processes have said since an earlier call, whose last result but one was seen; more says that there is more at once.
	Gather(ctx context.Context, seen uint64, watched bool) (words []Word, newest uint64, more bool, err error)
	// Ask puts a question to a process and returns its answer. With no node it returns the home's [Verdicts.Public].
	Ask(ctx context.Context, node string, question []byte) ([]byte, error)
}

// Word is what a process has said of itself.
type Word struct {
	Node string
	Age  time.Duration // since it said so
	Gone bool          // it has no connection to the MGS
	Left bool          // it said good-bye
	// Client is the MGS's word that it is no server: what it says of targets does not count.
	Client bool
	Body   []byte
}

const (
	// maxWord is what a word may hold once it is unpacked.
	maxWord = 4 << 20
	// packFrom is the length from which words are packed: a compressor takes a megabyte to set up, more than a usual report is worth.
	packFrom = 24 << 10
	// maxSilence is how long a process may say nothing until it is stale; the MGS asks for a word every ten seconds at least, and for fewer
	// where there are more than a thousand.
	maxSilence = 25 * time.Second
	// forgetAfter is when a process that went without a good-bye is not shown any more.
	forgetAfter = time.Hour
	// maxGone is how many such clients are shown: as many as the MGS remembers.
	maxGone = 256
	// maxDirs is more than a file system has targets.
	maxDirs = 1 << 13
	// wakeAfter is how long a process may have looked away until it hears of all others anew.
	wakeAfter = 30 * time.Second
)

// pack encodes a word or an answer: a byte that says whether it is compressed, then JSON.
func pack(v any) ([]byte, error) {
	b := bytes.NewBuffer([]byte{0})
	if err := json.NewEncoder(b).Encode(v); err != nil {
		return nil, err
	}
	if b.Len() < packFrom {
		return b.Bytes(), nil
	}
	small := bytes.NewBuffer([]byte{1})
	w, err := flate.NewWriter(small, flate.BestSpeed)
	if err != nil {
		return nil, err
	}
	if _, err := w.Write(b.Bytes()[1:]); err != nil {
		return nil, err
	}
	if err := w.Close(); err != nil {
		return nil, err
	}
	return small.Bytes(), nil
}

// unpack decodes what pack made, or what somebody else sent in its place. Names in it are made printable.
func unpack(b []byte, into any) error { return unpackWithin(b, into, maxWord, maxWord) }

// unpackWithin is unpack of at most size bytes of JSON, whose lists have at most so many items together.
func unpackWithin(b []byte, into any, size, items int) error {
	if len(b) == 0 || b[0] > 1 {
		return errors.New("neither plain nor packed")
	}
	body := io.Reader(bytes.NewReader(b[1:]))
	if b[0] == 1 {
		body = flate.NewReader(body)
	}
	text, err := io.ReadAll(io.LimitReader(body, int64(size)+1))
	if err != nil {
		return err
	}
	if len(text) > size || itemsOf(text) > items {
		return fmt.Errorf("more than %d bytes or %d items", size, items)
	}
	if err := json.Unmarshal(text, into); err != nil {
		return err
	}
	cleanText(reflect.ValueOf(into), 0)
	return nil
}

// cleanText makes every text below v printable, and every number one that can be added to: who sent it may be anybody.
func cleanText(v reflect.Value, depth int) {
	if depth > 16 {
		return
	}
	switch v.Kind() {
	case reflect.Pointer:
		if !v.IsNil() {
			cleanText(v.Elem(), depth+1)
		}
	case reflect.Struct:
		for i := range v.NumField() {
			if f := v.Field(i); f.CanSet() || f.Kind() == reflect.Struct {
				cleanText(f, depth+1)
			}
		}
	case reflect.Float64:
		if v.CanSet() {
			v.SetFloat(bounded(v.Float()))
		}
	case reflect.Slice:
		if v.IsNil() && v.CanSet() {
			v.Set(reflect.MakeSlice(v.Type(), 0, 0)) // pages count on a list
		}
		if k := v.Type().Elem().Kind(); k == reflect.Uint8 || k == reflect.Int64 || k == reflect.Float64 || k == reflect.Array {
			return
		}
		for i := range v.Len() {
			cleanText(v.Index(i), depth+1)
		}
	case reflect.String:
		if s := v.String(); v.CanSet() && printableLines(s) != s {
			v.SetString(printableLines(s))
		}
	case reflect.Map:
		if m, ok := v.Interface().(map[string]any); ok {
			cleanMap(m, depth)
		}
	}
}

// cleanMap makes the texts of a JSON object printable.
func cleanMap(m map[string]any, depth int) {
	if depth > 16 {
		clear(m)
		return
	}
	for k, v := range m {
		switch v := v.(type) {
		case string:
			m[k] = printable(v)
		case map[string]any:
			cleanMap(v, depth+1)
		}
	}
}

// neighbour is another process, or this one, as it was last heard.
type neighbour struct {
	node string
	// said is when the MGS got the report, and heard when this process got it from there.
	said, heard time.Time
	gone        bool
	// unreadable says why the report could not be decoded.
	unreadable string
	report
}

// origin says whose something is, now.
func (n *neighbour) origin(now time.Time) health.Origin {
	o := health.Origin{Node: n.node}
	if age := now.Sub(n.said); n.gone || age > maxSilence {
		o.Stale, o.AgeMs = true, max(age.Milliseconds(), 1)
	}
	return o
}

// cluster is what this process has heard of all others.
type cluster struct {
	link Link // nil: there is nobody else

	turn *semaphore.Weighted // of weight 1: who has it may gather

	leaderHealth atomic.Pointer[leaderHealth] // see fetchLeaderHealth

	mu      sync.Mutex
	all     map[string]*neighbour // replaced one by one, never changed; guarded by mu
	places  map[string]place      // by target, as last known; guarded by mu
	seen    uint64                // guarded by mu
	asked   time.Time             // when gather last succeeded; guarded by mu
	problem error                 // of the last gather; guarded by mu
	leader  string                // the process that had the MGS at the last gather; guarded by mu
	moved   time.Time             // when another process was found to have it; guarded by mu
}

func newCluster(link Link) *cluster {
	return &cluster{link: link, all: map[string]*neighbour{}, places: map[string]place{}, turn: semaphore.NewWeighted(1)}
}

// gather hears what is new, unless that was done less than age ago. It blocks for viewTimeout at most, or until ctx ends.
func (c *cluster) gather(ctx context.Context, age time.Duration, watched bool) {
	if c.link == nil {
		return
	}
	if c.turn.Acquire(ctx, 1) != nil {
		return
	}
	defer c.turn.Release(1)
	began := time.Now()
	c.mu.Lock()
	fresh := began.Sub(c.asked) < age
	seen := c.seen
	if began.Sub(c.asked) > wakeAfter {
		seen = 0 // who left meanwhile is not told of any more
	}
	c.mu.Unlock()
	if fresh {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, viewTimeout)
	defer cancel()
	anew := seen == 0
	heard := map[string]bool{}
	for more := true; more; {
		var words []Word
		var err error
		if words, seen, more, err = c.link.Gather(ctx, seen, watched); err != nil {
			c.mu.Lock()
			c.problem = err
			c.mu.Unlock()
			if isDenial(err) {
				c.fetchLeaderHealth(ctx)
			}
			return
		}
		for i := range words {
			heard[words[i].Node] = true
		}
		c.hear(words, seen, time.Now())
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.asked, c.problem = time.Now(), nil
	for name, n := range c.all {
		if anew && !heard[name] || c.asked.Sub(n.said) > forgetAfter {
			delete(c.all, name)
		}
	}
	c.forgetGoneLocked()
	c.forgetReplacedLocked()
	c.demoteDeposedLocked()
	c.forgetSilentLocked(c.asked)
}

// forbidden is the MGS's refusal to let this process look at others, nil without one.
func (c *cluster) forbidden() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if status.Of(c.problem) != status.Perm {
		return nil
	}
	return c.problem
}

// forgetGoneLocked keeps the newest maxGone of the clients that went without a good-bye.
func (c *cluster) forgetGoneLocked() {
	var gone []string
	for name, n := range c.all {
		if n.gone && len(n.Targets) == 0 {
			gone = append(gone, name)
		}
	}
	slices.SortFunc(gone, func(a, b string) int { return c.all[b].said.Compare(c.all[a].said) })
	for _, name := range gone[min(len(gone), maxGone):] {
		delete(c.all, name)
	}
}

// hear takes words in.
func (c *cluster) hear(words []Word, seen uint64, now time.Time) {
	for i := range words {
		w := &words[i]
		n := &neighbour{node: printable(w.Node), said: now.Add(-w.Age), heard: now, gone: w.Gone}
		if !w.Left {
			if err := n.report.take(w, now); err != nil {
				n.report = report{Host: n.node}
				n.unreadable = printable(err.Error())
			}
		}
		c.mu.Lock()
		if w.Left {
			delete(c.all, w.Node)
		} else {
			c.all[w.Node] = n
		}
		for i := 0; i < len(n.Targets) && len(c.places) < maxDirs; i++ {
			t := &n.Targets[i]
			c.places[t.Name] = place{server: n.serverName(), dir: t.Dir, drives: n.Drives[t.Name]}
		}
		c.seen = seen
		c.mu.Unlock()
	}
}

// heard returns all processes by name, and why the picture is old, if it is. own, if not nil, takes the place of what this process has told.
func (c *cluster) heard(ownName string, own *report, now time.Time) ([]*neighbour, error) {
	c.mu.Lock()
	all := make([]*neighbour, 0, len(c.all)+1)
	for name, n := range c.all {
		if name != ownName || own == nil {
			all = append(all, n)
		}
	}
	problem := c.problem
	c.mu.Unlock()
	if own != nil {
		all = append(all, &neighbour{node: ownName, said: now, report: *own})
	}
	slices.SortFunc(all, func(a, b *neighbour) int { return cmp.Compare(a.node, b.node) })
	return all, problem
}

// current reports whether the others were heard of lately, or there are none.
func (c *cluster) current(now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.link == nil || now.Sub(c.asked) < historyEvery+viewTimeout
}

// home is the process that has the MGS and the metadata target; empty when it was not heard of.
func (c *cluster) home() string {
	c.mu.Lock()
	defer c.mu.Unlock()
	for name, n := range c.all {
		if n.Home && !n.gone {
			return name
		}
	}
	return ""
}
