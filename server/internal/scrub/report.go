package scrub

import (
	"bytes"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/wire/wirepb"
)

// pageFiles is how many FIDs one reply lists. As text they fit into the 64 KiB of an extended attribute.
const pageFiles = 1024

// Serve replies to a DAMAGED request.
func (s *Scrubber) Serve(c *rpc.Call) error {
	var q wirepb.DamagedRequest
	if err := c.Decode(&q); err != nil {
		return err
	}
	if len(q.After) == 0 {
		s.refresh()
	}
	c.Reply = s.page(q.After)
	return nil
}

func (s *Scrubber) page(after []byte) *wirepb.DamagedReply {
	ledger := s.o.Target.Ledger()
	s.mu.Lock()
	lastPass := s.state.Last.Started
	s.mu.Unlock()
	reply := &wirepb.DamagedReply{Unlisted: ledger.fullSince(lastPass) || len(s.o.Database.Damaged()) > 0}
	var files []fid.FID
	if s.o.AlsoDamaged != nil {
		files = s.o.AlsoDamaged()
	}
	for _, entry := range ledger.oldest(MaxEntries) {
		files = append(files, entry.File)
	}
	var keys [][]byte
	for _, file := range files {
		if file.IsZero() {
			reply.Unlisted = true
		} else if key := file.AppendKey(nil); bytes.Compare(key, after) > 0 {
			keys = append(keys, key)
		}
	}
	slices.SortFunc(keys, bytes.Compare)
	keys = slices.CompactFunc(keys, bytes.Equal)
	reply.Fids = bytes.Join(keys[:min(len(keys), pageFiles)], nil)
	reply.More = len(keys) > pageFiles
	return reply
}

// Integrity is the target's part of a report to the MGS. Each find is in Found once, so the caller keeps what it cannot deliver.
func (s *Scrubber) Integrity() *wirepb.Integrity {
	ledger, ranges := s.o.Target.Ledger(), s.o.Database.Damaged()
	files, _ := ledger.Count()
	r := &wirepb.Integrity{DamagedFiles: uint64(files), DamagedRanges: uint64(len(ranges))}
	add := func(file fid.FID, detail string) {
		r.Found = append(r.Found, &wirepb.Damage{Seq: uint64(file.Seq), Oid: file.OID, Detail: []byte(detail)})
	}
	for _, entry := range ledger.takeNews() {
		add(entry.File, entry.Detail)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	r.ScrubOverdue = s.state.overdue(time.Now(), s.interval())
	var reported map[string]bool
	for i := range ranges[:min(len(ranges), MaxNews)] {
		text := ranges[i].Error()
		if !s.reported[text] {
			add(fid.FID{}, text)
		}
		if reported == nil {
			reported = make(map[string]bool)
		}
		reported[text] = true
	}
	s.reported = reported
	return r
}
