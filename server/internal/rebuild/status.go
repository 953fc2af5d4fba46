package rebuild

import (
	"encoding/json"
	"maps"
	"math"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/base/handover"
	"github.com/strakefs/strake/internal/redundancy"
)

const (
	defaultDelaySec = 600
	defaultThreads  = 8
	// namedMax bounds the files that a status or a refusal names.
	namedMax = 5
)

type counters struct {
	copied, relayed, repaired, compared, settled, failed *stats.Counter
	computed, encoded, thawed, parityScrubs              *stats.Counter
}

func (h *Healer) delay() time.Duration { return time.Duration(h.delaySec.Load()) * time.Second }

func (h *Healer) register() {
	r, lod := h.o.Stats, "lod."+stats.Element(h.o.Name)+"-mdtlov."
	base := lod + "rebuild_"
	h.counters = counters{
		copied:   r.Counter(base+"bytes_copied", "Bytes that the mover has sent from one copy to another."),
		relayed:  r.Counter(base+"bytes_relayed", "The part of rebuild_bytes_copied that has passed through the MDS."),
		repaired: r.Counter(base+"blocks_repaired", "Damaged blocks of 4 KiB that were rewritten from another copy."),
		compared: r.Counter(base+"files_compared", "Files whose copies were compared after an eviction or a restart."),
		settled:  r.Counter(base+"files_settled", "Files whose copies were known to be equal and on disk after their last writer."),
		failed:   r.Counter(base+"retries", "Attempts to heal or move a file that have failed."),

		computed:     r.Counter(lod+"ec_bytes_computed", "Bytes of parity and of lost objects that were computed from other objects."),
		encoded:      r.Counter(lod+"ec_components_coded", "Components whose mirrors were replaced by parity."),
		thawed:       r.Counter(lod+"ec_components_thawed", "Coded components that were turned back into mirrors for a writer."),
		parityScrubs: r.Counter(lod+"ec_scrubs", "Passes that have checked the parity of all coded files."),
	}
	number := func(name, help string, value *atomic.Int64, least, most int64) {
		r.Param(lod+name, help, func() string { return strconv.FormatInt(value.Load(), 10) }, func(text string) error {
			n, err := strconv.ParseInt(text, 10, 64)
			if err != nil || n < least || n > most {
				return status.Errorf(status.Invalid, "%q is not a number from %d to %d", text, least, most)
			}
			value.Store(n)
			h.pace.reset()
			handover.Wake(h.poke)
			return nil
		})
	}
	h.delaySec.Store(defaultDelaySec)
	number("rebuild_delay", "Seconds for which an OST may be down before its copies are made anew elsewhere.", &h.delaySec, 0, math.MaxInt32)
	number("rebuild_rate_mb", "MiB per second that the mover copies at most. 0: no fixed bound, but it yields to applications.", &h.pace.rateMB, 0, 1<<20)
	number("rebuild_threads", "Ranges of 4 MiB that the mover copies at once from or to each OST, and through the MDS.", &h.pace.threads, 1, 32)
	h.direct.Store(1)
	number("rebuild_direct", "1: OSTs copy from each other where they can. 0: all data passes through the MDS.", &h.direct, 0, 1)
	h.coder.cold.delaySec.Store(defaultCodeDelaySec)
	number("ec_delay", "Seconds without a writer after which a file with an erasure code is coded.", &h.coder.cold.delaySec, 0, math.MaxInt32)
	r.Text(base+"status", "The state of all files' copies, as JSON.", func() string {
		text, _ := json.Marshal(h.Status()) // It is plain data.
		return string(text)
	})
}

// Status returns the state of all files' copies, from memory.
func (h *Healer) Status() redundancy.Status {
	v, c := h.refresh(), h.census.Load()
	s := redundancy.Status{
		Counted:       c.fits(v),
		DefaultCopies: h.o.DefaultCopies(),
		Coding:        h.coder.codingStatus(v, c),
		Progress:      h.rebuild.read(),
		Away:          []redundancy.AwayOST{},
		Moves:         []redundancy.Move{},
	}
	var objects map[layout.OSTIndex]int64
	if c != nil {
		c.mu.Lock()
		for i := range s.FilesByCopies {
			s.FilesByCopies[i], s.FilesByHosts[i] = unsigned(c.byCopies[i]), unsigned(c.byHosts[i])
		}
		s.DegradedFiles, s.LostFiles, s.UnplacedFiles, s.UnsettledFiles = unsigned(c.degraded), s.FilesByCopies[0], unsigned(c.unplaced), unsigned(c.unsettled)
		s.NoSpaceFiles, objects = unsigned(c.noSpace), maps.Clone(c.objects)
		c.mu.Unlock()
	}
	domains := map[string]bool{}
	for _, ost := range slices.Sorted(maps.Keys(v.osts)) {
		switch o := v.osts[ost]; {
		case o.up && o.open:
			domains[o.Domain] = true
		case o.up && o.full:
			s.FullOSTs = append(s.FullOSTs, h.link(ost).Name())
		case !o.up && objects[ost] > 0:
			st := h.link(ost).Status()
			away := redundancy.AwayOST{Target: st.Name}
			if !o.overdue {
				away.RebuildInSeconds = max(int64(math.Ceil((h.delay() - h.link(ost).downtime(st)).Seconds())), 0)
			}
			s.Away = append(s.Away, away)
		}
	}
	s.FailureDomains = len(domains)
	orphans := h.Orphans()
	for ost, n := range orphans.Objects {
		s.OrphanObjects += n
		s.OrphanBytes += orphans.Bytes[ost]
	}
	for _, o := range h.o.OSTs.OSTs() {
		if o.Draining() && v.osts[o.Index()].up && objects[o.Index()] > 0 {
			s.HalfDrained = append(s.HalfDrained, o.Name())
		}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	s.HalfDrained = slices.DeleteFunc(s.HalfDrained, func(name string) bool { return h.moves[name] != nil })
	maps.DeleteFunc(h.unrepairable, func(j *job, _ step) bool { return h.jobs[j.fid] != j })
	s.UnrepairableFiles, s.RepairedBlocks = uint64(len(h.unrepairable)), maps.Clone(h.repaired)
	for j := range h.unrepairable {
		if j.counted {
			s.StuckFiles++
		}
		s.Unrepairable = append(s.Unrepairable, j.name)
		slices.Sort(s.Unrepairable)
		s.Unrepairable = s.Unrepairable[:min(len(s.Unrepairable), namedMax)]
	}
	for _, name := range slices.Sorted(maps.Keys(h.moves)) {
		s.Moves = append(s.Moves, redundancy.Move{Target: name, Progress: h.moves[name].read()})
	}
	return s
}

// countRepair counts blocks that were rewritten on an OST.
func (h *Healer) countRepair(target string, blocks int64) {
	h.counters.repaired.Add(blocks)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.repaired[target] += uint64(blocks)
}

func unsigned(n int64) uint64 { return uint64(max(n, 0)) }

func (h *Healer) note(e stats.Event) {
	h.o.Log.Info(e.Subject+": "+e.Title, "detail", e.Cause)
	h.o.Stats.Note(e)
}

// announce makes an event of the beginning and of the end of each OST's rebuild. rebuilding is the OSTs in between.
func (h *Healer) announce(v *view, rebuilding map[layout.OSTIndex]bool) {
	c := h.census.Load()
	if c == nil {
		return
	}
	for ost, o := range v.osts {
		c.mu.Lock()
		copies := c.copies[ost]
		c.mu.Unlock()
		switch {
		case o.overdue && copies > 0 && !rebuilding[ost]:
			h.note(stats.Event{Kind: stats.EventTarget, Trouble: 1, Subject: h.link(ost).Name(), Title: "has its copies rebuilt on other OSTs",
				Cause: "it has been down for rebuild_delay"})
		case o.overdue && copies == 0 && rebuilding[ost]:
			h.note(stats.Event{Kind: stats.EventTarget, Subject: h.link(ost).Name(), Title: "is no longer needed by any mirrored file"})
		}
		rebuilding[ost] = o.overdue && copies > 0
	}
}

// progress is how far a rebuild, a drain or a rebalance has come.
type progress struct {
	mu                                         sync.Mutex
	filesDone, filesLeft, bytesDone, bytesLeft int64     // guarded by mu
	began, touched                             time.Time // guarded by mu
}

// progressGap is the pause after which further work counts from zero.
const progressGap = 5 * time.Second

// add changes what is left.
func (p *progress) add(files, bytes int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if files > 0 && p.filesLeft == 0 && time.Since(p.touched) > progressGap {
		p.filesDone, p.bytesDone, p.began = 0, 0, time.Now()
	}
	p.filesLeft, p.bytesLeft = p.filesLeft+files, p.bytesLeft+bytes
}

// finish turns work that was left into work that is done.
func (p *progress) finish(files int64, bytes uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.filesDone, p.bytesDone, p.touched = p.filesDone+files, p.bytesDone+int64(bytes), time.Now()
	p.filesLeft, p.bytesLeft = p.filesLeft-files, p.bytesLeft-int64(bytes)
}

func (p *progress) read() redundancy.Progress {
	const fileBytes = 256 << 10 // what takes about as long to copy as a file takes by itself
	p.mu.Lock()
	defer p.mu.Unlock()
	r := redundancy.Progress{
		FilesDone: unsigned(p.filesDone),
		FilesLeft: unsigned(p.filesLeft),
		BytesDone: unsigned(p.bytesDone),
		BytesLeft: unsigned(p.bytesLeft),
	}
	done, left := float64(r.BytesDone+r.FilesDone*fileBytes), float64(r.BytesLeft+r.FilesLeft*fileBytes)
	r.SecondsLeft = -1
	if done > 0 && left > 0 {
		r.SecondsLeft = int64(math.Ceil(time.Since(p.began).Seconds() * left / done))
	}
	return r
}

// countLocked brings a job's part in the rebuild's progress up to date.
func (h *Healer) countLocked(j *job, p plan) {
	var bytes uint64
	counts := false
	for _, t := range p.transfers {
		if !t.ordered {
			counts, bytes = true, bytes+t.bytes
		}
	}
	switch {
	case counts && !j.counted:
		h.rebuild.add(1, int64(bytes))
	case counts:
		h.rebuild.add(0, int64(bytes-j.bytesLeft))
	case j.counted && j.copied:
		h.rebuild.finish(1, j.bytesLeft)
	case j.counted:
		h.rebuild.add(-1, -int64(j.bytesLeft))
	}
	j.counted, j.copied, j.bytesLeft = counts, false, bytes
}

// advance counts bytes that a job's transfer has dealt with.
func (h *Healer) advance(j *job, bytes uint64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if t := j.thaw; t != nil && j.step == stepThaw {
		n := min(bytes, t.bytesLeft)
		t.bytesDone, t.bytesLeft = t.bytesDone+n, t.bytesLeft-n
	}
	if n := min(bytes, j.bytesLeft); n > 0 {
		j.bytesDone, j.bytesLeft = j.bytesDone+n, j.bytesLeft-n
		h.rebuild.finish(0, n)
	}
	if m := j.move; m != nil {
		n := min(bytes, m.bytesLeft)
		m.bytesLeft -= n
		m.progress.finish(0, n)
	}
}

// Unrepairable returns the files that Status counts as such.
func (h *Healer) Unrepairable() (files []fid.FID) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for j := range h.unrepairable {
		if h.jobs[j.fid] == j {
			files = append(files, j.fid)
		}
	}
	return files
}
