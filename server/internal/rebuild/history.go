package rebuild

import (
	"context"
	"slices"

	"github.com/strakefs/strake/fs/extent"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/fs/wire"
	"github.com/strakefs/strake/fs/wire/wirepb"
	"github.com/strakefs/strake/server/internal/heal"
)

// historyBlocks is the blocks of one HistoryRequest.
const historyBlocks = wire.HistoryBytes / blockBytes

// historyPass makes the versions of a stripe's copies equal: what each snapshot has of them.
//
// It relies on their live bytes being equal. A version then differs from the next newer one only in its own images. So
// the pass goes from the newest version to the oldest, and compares only the blocks of which some copy has an own
// image.
type historyPass struct {
	*pass
	// epochs are in ascending order.
	epochs []uint32
	// needsVerification says that the live bytes may differ. All blocks are then compared for a version that a member
	// has to take from another one: a void one, or with aligning any.
	needsVerification, aligning bool
	// fromWitness says that the pass has one epoch, and takes that version from its first member, which is a witness of it.
	fromWitness bool
	witnesses   []witness
	// versions has each member's, in the order of epochs.
	versions [][]*wirepb.ObjectVersion
}

// equalizeHistory runs a historyPass for all snapshots. It returns the pass to confirm, or nil if there are none.
func (cp *copier) equalizeHistory(
	ctx context.Context, file *heal.File, copies []layout.Copy, needsVerification bool,
) (*pass, error) {
	for {
		epochs := cp.epochs()
		if len(epochs) == 0 || len(copies) < 2 {
			return nil, nil
		}
		witnesses, err := cp.witnesses(file)
		if err != nil {
			return nil, err
		}
		p := cp.newHistoryPass(file, copies, epochs)
		p.needsVerification = needsVerification
		p.witnesses = witnesses
		if err := p.run(ctx); err == nil || ctx.Err() != nil || slices.Equal(epochs, cp.epochs()) {
			return p.pass, err
		}
	}
}

func (cp *copier) newHistoryPass(file *heal.File, copies []layout.Copy, epochs []fid.Epoch) *historyPass {
	p := &historyPass{pass: cp.newPass(passHistory, file, copies)}
	if !inSync(copies[len(copies)-1]) {
		p.pace = cp.pace
	}
	for _, epoch := range epochs {
		p.epochs = append(p.epochs, uint32(epoch))
	}
	return p
}

func (p *historyPass) run(ctx context.Context) error {
	var next uint64
	// With all of each object held, no write has reached only some of the copies. Later ones save what the new sizes
	// ask for.
	err := p.withRange(ctx, &heldRange{whole: true}, func(r *heldRange) (err error) {
		if next, err = p.describe(r); err != nil {
			return err
		}
		return p.setVersions(r, next == extent.EOF)
	})
	if err != nil || next == extent.EOF {
		return err
	}
	for next != extent.EOF && err == nil {
		r := &heldRange{start: next &^ (rangeBytes - 1)}
		err = p.withRange(ctx, r, func(r *heldRange) (err error) {
			for at := r.start; at < r.start+rangeBytes && err == nil; at = next {
				next, err = p.equalizeBlocks(r, at)
			}
			return err
		})
	}
	if err != nil {
		return err
	}
	return p.setVersions(nil, true)
}

// send sends a HistoryRequest to a member about the MiB at start. r is nil if it needs no hold.
func (p *historyPass) send(
	r *heldRange, member int, start uint64, q *wirepb.HistoryRequest, bulk *rpc.Request,
) (*wirepb.HealReply, error) {
	request := &wirepb.HealRequest{Verb: wirepb.HealRequest_HISTORY, Start: start, End: start + wire.HistoryBytes, History: q}
	if r != nil {
		request.Hold = r.holds[member].number
	}
	return p.members[member].healWith(request, bulk)
}

// describe fetches the members' versions, and returns where the first blocks to compare lie.
func (p *historyPass) describe(r *heldRange) (next uint64, err error) {
	next = extent.EOF
	p.versions = make([][]*wirepb.ObjectVersion, len(p.members))
	for i := range p.members {
		reply, err := p.send(r, i, 0, &wirepb.HistoryRequest{
			Verb: wirepb.HistoryRequest_DESCRIBE, Epochs: p.epochs,
		}, new(rpc.Request))
		if err != nil {
			return 0, err
		}
		if len(reply.Versions) != len(p.epochs) {
			return 0, p.errMalformed(i)
		}
		p.versions[i] = reply.Versions
		next = min(next, reply.Next)
	}
	if p.wholeBytes() > 0 {
		next = 0
	}
	return next, nil
}

// comparesWhole reports whether all blocks of a version are compared.
func (p *historyPass) comparesWhole(version int) bool {
	order := p.byRank(version)
	return p.needsVerification && (p.aligning || p.rank(order[0], version) < p.rank(order[len(order)-1], version))
}

// wholeBytes is the size of the largest such version.
func (p *historyPass) wholeBytes() (size uint64) {
	for k := range p.epochs {
		if p.comparesWhole(k) {
			size = max(size, p.versions[p.byRank(k)[0]][k].Size)
		}
	}
	return size
}

func (p *historyPass) errMalformed(member int) error {
	return status.Errorf(status.Protocol, "%s describes other snapshots than it was asked about", p.members[member].link.Name())
}

// rank orders the members as sources of a version. The lowest one is best.
func (p *historyPass) rank(member, version int) int {
	switch v := p.versions[member][version]; {
	case p.fromWitness && member == 0 && v.Sound:
		return 0
	case !inSync(p.members[member].Copy):
		return 2
	case !v.Sound:
		return 1
	}
	return 0
}

// isTrusted reports whether anybody relies on a member's version while that is not void: a reader, or restoreVersion.
func (p *historyPass) isTrusted(m *member, epoch uint32) bool {
	return inSync(m.Copy) || slices.ContainsFunc(p.witnesses, func(w witness) bool {
		return w.Stripe == m.Stripe && w.epoch == fid.Epoch(epoch)
	})
}

// byRank returns the members, the best source of a version first.
func (p *historyPass) byRank(version int) []int {
	order := make([]int, len(p.members))
	for i := range order {
		order[i] = i
	}
	slices.SortStableFunc(order, func(a, b int) int { return p.rank(a, version) - p.rank(b, version) })
	return order
}

// setVersions gives each member the sizes and times of the best source. A copy in sync serves reads, so its void version
// stays so until the blocks are equal too, which final says. A syncing copy serves nobody, and is marked sound at once,
// unless it is a witness of the version: writing a newer version changes the older ones that share its blocks.
func (p *historyPass) setVersions(r *heldRange, final bool) error {
	for i, m := range p.members {
		q := &wirepb.HistoryRequest{Verb: wirepb.HistoryRequest_SET, Epochs: p.epochs}
		for k, has := range p.versions[i] {
			best := p.byRank(k)[0]
			want := p.versions[best][k]
			behind := p.rank(i, k) > p.rank(best, k)
			differs := has.Size != want.Size || has.MtimeSec != want.MtimeSec || has.MtimeNsec != want.MtimeNsec
			if behind || differs {
				q.Versions = append(q.Versions, &wirepb.ObjectVersion{
					Epoch: want.Epoch, Size: want.Size, Blocks: want.Blocks, MtimeSec: want.MtimeSec, MtimeNsec: want.MtimeNsec,
					Sound: want.Sound && (final || !behind || !p.isTrusted(m, want.Epoch)),
				})
			}
		}
		if len(q.Versions) == 0 {
			continue
		}
		p.changed = true
		if _, err := p.send(r, i, 0, q, new(rpc.Request)); err != nil {
			return err
		}
	}
	return nil
}

// blockSet is some blocks of one MiB.
type blockSet [historyBlocks / 8]byte

func (s *blockSet) has(i int) bool { return s[i/8]>>(i%8)&1 != 0 }

func (s *blockSet) add(first, end int) {
	for i := first; i < end; i++ {
		s[i/8] |= 1 << (i % 8)
	}
}

// historyRange is the work on one MiB.
type historyRange struct {
	*historyPass
	held  *heldRange
	start uint64
	// own has the blocks of each member's own images, by version. It is nil when it has to be fetched again.
	own [][]blockSet
}

// equalizeBlocks makes the versions equal in the MiB at start, and returns where the next blocks to compare lie.
func (p *historyPass) equalizeBlocks(r *heldRange, start uint64) (next uint64, err error) {
	x := &historyRange{historyPass: p, held: r, start: start}
	for k := len(p.epochs) - 1; k >= 0 && err == nil; k-- {
		if x.own == nil {
			next, err = x.fetchOwn()
		}
		if err == nil {
			err = x.equalizeVersion(k)
		}
	}
	data := start + wire.HistoryBytes
	if data == r.start+rangeBytes {
		data = r.next()
	}
	if p.needsVerification && data < p.wholeBytes() {
		next = min(next, data)
	}
	return next, err
}

func (x *historyRange) fetchOwn() (next uint64, err error) {
	next = extent.EOF
	x.own = make([][]blockSet, len(x.members))
	for i := range x.members {
		reply, err := x.send(x.held, i, x.start, &wirepb.HistoryRequest{
			Verb: wirepb.HistoryRequest_OWN, Epochs: x.epochs,
		}, new(rpc.Request))
		if err != nil {
			return 0, err
		}
		if len(reply.Own) != len(x.epochs) || reply.Next <= x.start {
			return 0, x.errMalformed(i)
		}
		x.own[i] = make([]blockSet, len(x.epochs))
		for k := range x.epochs {
			copy(x.own[i][k][:], reply.Own[k])
		}
		next = min(next, reply.Next)
	}
	return next, nil
}

func (x *historyRange) request(verb wirepb.HistoryRequest_Verb, version int, blocks *blockSet) *wirepb.HistoryRequest {
	return &wirepb.HistoryRequest{Verb: verb, Epochs: x.epochs[version : version+1], Blocks: blocks[:]}
}

func (x *historyRange) equalizeVersion(k int) error {
	var blocks blockSet
	for _, own := range x.own {
		for i, bits := range own[k] {
			blocks[i] |= bits
		}
	}
	if x.comparesWhole(k) {
		blocks.add(0, historyBlocks)
	}
	if blocks == (blockSet{}) {
		return nil
	}
	order := x.byRank(k)
	if err := x.dropSurplus(k, order[0]); err != nil {
		return err
	}
	copies := make([]blockMap, len(order))
	for at, i := range order {
		reply, err := x.send(x.held, i, x.start, x.request(wirepb.HistoryRequest_DIGEST, k, &blocks), new(rpc.Request))
		if err != nil {
			return err
		}
		if len(reply.Kinds) != historyBlocks {
			return x.errMalformed(i)
		}
		copies[at] = blockMap{kinds: reply.Kinds, digests: reply.Digests, syncing: x.rank(i, k) > x.rank(order[0], k)}
	}
	for _, t := range gather(diff(copies), copies) {
		if err := x.transfer(k, t, order, copies); err != nil {
			return err
		}
	}
	return nil
}

// dropSurplus removes those images of a new copy that the source does not have. The copy has saved them from bytes that
// the mover had not written yet.
func (x *historyRange) dropSurplus(k, source int) error {
	for i, m := range x.members {
		surplus := x.own[i][k]
		for j := range surplus {
			surplus[j] &^= x.own[source][k][j]
		}
		if inSync(m.Copy) || surplus == (blockSet{}) {
			continue
		}
		x.changed = true
		if _, err := x.send(x.held, i, x.start, x.request(wirepb.HistoryRequest_DROP, k, &surplus), new(rpc.Request)); err != nil {
			return err
		}
	}
	return nil
}

// blockTransfer is all blocks that one copy takes from another. With noSource they are lost.
type blockTransfer struct {
	from, to int
	blocks   blockSet
}

func gather(fixes []fix, copies []blockMap) (list []blockTransfer) {
	for _, f := range fixes {
		if f.from == noSource && (f.damaged || !copies[f.to].syncing) {
			continue
		}
		i := slices.IndexFunc(list, func(t blockTransfer) bool { return t.from == f.from && t.to == f.to })
		if i < 0 {
			i = len(list)
			list = append(list, blockTransfer{from: f.from, to: f.to})
		}
		list[i].blocks.add(f.first, f.end)
	}
	return list
}

// transfer relays blocks of a version.
func (x *historyRange) transfer(k int, t blockTransfer, order []int, copies []blockMap) error {
	target := order[t.to]
	write := x.request(wirepb.HistoryRequest_WRITE, k, &t.blocks)
	write.KeepOlder = inSync(x.members[target].Copy)
	var data blockSet
	for i := range historyBlocks {
		if !t.blocks.has(i) {
			continue
		}
		kind := wire.BlockDamaged
		if t.from != noSource {
			kind = copies[t.from].kinds[i]
		}
		if kind == wire.BlockData {
			data.add(i, i+1)
		}
		write.Kinds = append(write.Kinds, kind)
	}
	buffer := x.copier.buffers.Get().(*[rangeBytes]byte)
	defer x.copier.buffers.Put(buffer)
	read := rpc.Request{Into: buffer[:wire.HistoryBytes]}
	send := rpc.Request{}
	if data != (blockSet{}) {
		if _, err := x.send(x.held, order[t.from], x.start, x.request(wirepb.HistoryRequest_READ, k, &data), &read); err != nil {
			return err
		}
		send.Bulk = [][]byte{buffer[:read.N]}
	}
	// KeepOlder adds images.
	x.own = nil
	x.changed = true
	x.held.copied += uint64(read.N)
	x.copier.counters.copied.Add(int64(read.N))
	_, err := x.send(x.held, target, x.start, write, &send)
	return err
}

// forgetHistory makes every version of an object of a coded component what the object has now. The snapshots that have
// the component have these bytes, whenever the mover has written them.
func (p *pass) forgetHistory(ctx context.Context, m *member) error {
	for {
		epochs := p.copier.epochs()
		if len(epochs) == 0 {
			return nil
		}
		history := p.copier.newHistoryPass(p.file, []layout.Copy{m.Copy}, epochs)
		history.members[0] = m
		history.pace = p.copier.express
		err := history.withRange(ctx, &heldRange{whole: true}, history.makePresent)
		if slices.Equal(epochs, p.copier.epochs()) || ctx.Err() != nil {
			return err
		}
	}
}

// makePresent is forgetHistory for the pass's one member, which is held whole.
func (p *historyPass) makePresent(r *heldRange) error {
	next, err := p.describe(r)
	if err != nil {
		return err
	}
	now := r.holds[0].state
	set := &wirepb.HistoryRequest{Verb: wirepb.HistoryRequest_SET, Epochs: p.epochs}
	for _, v := range p.versions[0] {
		if !isPresent(v, now) {
			set.Versions = append(set.Versions, &wirepb.ObjectVersion{
				Epoch: v.Epoch, Size: now.Size, Blocks: now.Blocks, MtimeSec: now.MtimeSec, MtimeNsec: now.MtimeNsec,
				Sound: true,
			})
		}
	}
	for next != extent.EOF {
		x := &historyRange{historyPass: p, held: r, start: next}
		if next, err = x.fetchOwn(); err != nil {
			return err
		}
		for k := len(p.epochs) - 1; k >= 0; k-- {
			if own := &x.own[0][k]; *own != (blockSet{}) {
				if _, err := x.send(r, 0, x.start, x.request(wirepb.HistoryRequest_DROP, k, own), new(rpc.Request)); err != nil {
					return err
				}
			}
		}
	}
	if len(set.Versions) > 0 {
		_, err = p.send(r, 0, 0, set, new(rpc.Request))
	}
	return err
}

// isPresent reports whether a version is served, and has the size and mtime of the object.
func isPresent(v *wirepb.ObjectVersion, now *wirepb.HealReply) bool {
	return v.Sound && v.Size == now.Size && v.MtimeSec == now.MtimeSec && v.MtimeNsec == now.MtimeNsec
}
