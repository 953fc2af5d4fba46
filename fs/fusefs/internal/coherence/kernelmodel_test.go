package coherence

// This file is a model of one mount's kernel and client, and of a file that a second mount truncates and extends. sizemodel_test.go explores it.
//
// The kernel's rules are those of Linux 6.1 and 6.12; each step names its function. A page has two bytes and the file two pages at most.
// Applications write only ones, so a zero is right only where the file has a hole. Mappings and read-ahead are left out.

const (
	modelPage = 2
	modelSize = 2 * modelPage
)

// design chooses what the client does. The zero value is the product.
type design struct {
	// noNotice: the other mount truncates without a pause, as a client of 70912a45 does.
	noNotice bool
	// padsRead: a short READ is answered although the kernel's size is larger.
	padsRead bool
	// cutsUnlocked: the wait for the inode's lock may be overdue.
	cutsUnlocked bool
	// recallWaitsForRead: a recall does not go around the page of a READ that waits.
	recallWaitsForRead bool
	// queuedIsNotReady: a truncate that waits for its turn does not count as a pause.
	queuedIsNotReady bool
	// growsUnderReader: the kernel's size grows while a reader is between finding a page and reading the size.
	growsUnderReader bool
}

// workload is what the tasks do, in bytes.
type workload struct {
	size, readPage, writeStart, writeEnd, ownTruncate int
	otherTruncates                                    [2]int
	// cached says that the kernel has the file's pages at the start.
	cached bool
}

type task uint8

const (
	nobody task = iota
	reader
	writer
	truncater
	pauser
	cutter
	otherMount
)

type modelledPage struct {
	valid    bool
	lockedBy task
	bytes    [modelPage]byte
}

// step is where a task is. Each task begins at start and ends at finished.
type step uint8

const (
	start step = iota
	findsPage
	hasPage
	fetches
	fetched
	waitsForSize
	replies
	clears
	copies
	sendsWrite
	queued
	announces
	punches
	punched
	invalidates
	holds
	finished
)

// fault is what has gone wrong in a state.
type fault string

const (
	falseZero  fault = "a read returns a zero that the file never had"
	zeroedData fault = "a WRITE carries zeros in place of the application's bytes"
	stuck      fault = "a call cannot end"
)

// world is one state of the model. It is comparable.
type world struct {
	design
	work workload

	size int
	data [modelSize]byte
	// turn is the truncate that has its turn at the MDT.
	turn task

	kernelSize int
	unstable   bool // FUSE_I_SIZE_UNSTABLE
	inodeLock  task
	pages      [modelSize / modelPage]modelledPage
	// cutAt is the size to which the kernel has yet to cut its pages, if cutting.
	cutting bool
	cutAt   int

	read, write, truncate, other, pause step
	resumed, appended                   bool
	otherDone                           int
	// got is the page as the READ has fetched it or the reader has found it, and gotEnd the READ's end.
	got    [modelPage]byte
	gotEnd int
	// wasHole has the bytes that have been zeros within the file since the read began.
	wasHole [modelSize]bool
	// writeAt is the next byte to write. zeroed says that a cut has hit bytes that are copied but not sent.
	writeAt int
	zeroed  bool

	fault fault
}

func newWorld(d design, work workload) world {
	w := world{design: d, work: work, size: work.size, kernelSize: work.size, pause: finished, writeAt: work.writeStart}
	for i := range work.size {
		w.data[i] = 1
		if work.cached {
			w.pages[i/modelPage].valid = true
			w.pages[i/modelPage].bytes[i%modelPage] = 1
		}
	}
	return w
}

func (w *world) ended() bool {
	return w.read == finished && w.write == finished && w.truncate == finished && w.other == finished && w.pause == finished && !w.cutting
}

// successors returns the states that one step of one task leads to.
func (w *world) successors() (next []world) {
	for _, advance := range []func(*world) bool{
		(*world).stepReader, (*world).lowerForReader, (*world).stepWriter, (*world).stepTruncater, (*world).stepOtherMount,
		(*world).otherMountAppends, (*world).stepPause, (*world).stepCut,
	} {
		n := *w
		if advance(&n) {
			n.noteHistory()
			next = append(next, n)
		}
	}
	return next
}

func (w *world) noteHistory() {
	if w.read == start || w.read == finished {
		w.wasHole = [modelSize]bool{}
	}
	for i := range w.size {
		w.wasHole[i] = w.wasHole[i] || w.data[i] == 0
	}
}

func (w *world) lockInode(by task) bool {
	if w.inodeLock != nobody {
		return false
	}
	w.inodeLock = by
	return true
}

func (w *world) resize(size int) {
	clear(w.data[size:])
	w.size = size
}

// stepReader is fuse_cache_read_iter and filemap_read for one page, with the client's part of the READ.
func (w *world) stepReader() bool {
	off, page := w.work.readPage*modelPage, &w.pages[w.work.readPage]
	switch w.read {
	case start:
		w.read = findsPage
		if off+modelPage > w.kernelSize { // Only then does the kernel send a GETATTR: see syncAttr.
			if w.inodeLock != nobody || w.cutting {
				return false
			}
			w.kernelSize = max(w.kernelSize, w.size)
			w.lowerSize()
		}
	case findsPage:
		return w.findPage(off, page)
	case hasPage:
		w.copyOut(off)
	case fetches:
		copy(w.got[:], w.data[off:])
		w.gotEnd = min(max(w.size, off), off+modelPage)
		w.read = fetched
	case fetched: // endRead
		fits := w.gotEnd == off+modelPage || w.kernelSize <= w.gotEnd
		w.read = pick(fits || w.padsRead, replies, waitsForSize)
	case waitsForSize:
		w.read = fetches
	case replies: // The kernel may ignore the end that a short reply shows (fuse_read_update_size), so here it always does.
		*page = modelledPage{valid: true, bytes: w.got}
		w.read = hasPage
	default:
		return false
	}
	return true
}

func (w *world) findPage(off int, page *modelledPage) bool {
	switch {
	case off >= w.kernelSize:
		w.copyOut(off)
	case page.valid:
		w.got = page.bytes
		w.read = hasPage
	case page.lockedBy != nobody:
		return false
	default:
		page.lockedBy = reader
		w.read = fetches
	}
	return true
}

// copyOut ends the read at the kernel's size, and judges its result.
func (w *world) copyOut(off int) {
	end := min(off+modelPage, max(w.kernelSize, off))
	for i := off; i < end; i++ {
		if w.got[i-off] == 0 && !w.wasHole[i] {
			w.fault = falseZero
		}
	}
	w.read = finished
}

// mayGrowTo is admitGrowth.
func (w *world) mayGrowTo(size int) bool {
	return size <= w.kernelSize || w.read != hasPage || w.growsUnderReader
}

// lowerForReader is lowerIfAllowed, with the product's own decision.
func (w *world) lowerForReader() bool {
	now := lowering{
		pagedWriter: true, locked: w.inodeLock == nobody, overdue: w.cutsUnlocked,
		truncating: w.truncate == queued || w.truncate == punches, paused: w.pause == holds,
	}
	sharesLockOfCut := w.inodeLock == cutter
	if w.read != waitsForSize || !sharesLockOfCut && (w.cutting || !now.allowed()) {
		return false
	}
	w.lowerSize()
	w.read = fetches
	return true
}

// lowerSize is fuse_change_attributes for the reply to a GETATTR. The inode's lock, if it is free, is held until the cut has ended.
func (w *world) lowerSize() {
	if w.unstable || w.size >= w.kernelSize {
		return
	}
	w.kernelSize = w.size
	w.cutting = true
	w.cutAt = w.size
	w.lockInode(cutter)
}

func (w *world) stepCut() bool {
	if !w.cutting || !w.dropFrom(w.cutAt) {
		return false
	}
	inFlight := w.write == sendsWrite && w.cutAt/modelPage == w.writeAt/modelPage && w.cutAt < w.chunkEnd()
	w.zeroed = w.zeroed || inFlight && w.cutAt%modelPage != 0
	w.cutting = false
	w.cutAt = 0
	if w.inodeLock == cutter {
		w.inodeLock = nobody
	}
	return true
}

// dropFrom is truncate_pagecache, and the drop of the last page that follows it. It waits for the pages' locks.
func (w *world) dropFrom(size int) bool {
	for i := size / modelPage; i < len(w.pages); i++ {
		if w.pages[i].lockedBy != nobody {
			return false
		}
		w.pages[i] = modelledPage{}
	}
	return true
}

func (w *world) chunkEnd() int { return min(w.work.writeEnd, (w.writeAt/modelPage+1)*modelPage) }

// stepWriter is fuse_perform_write, with one WRITE for each page.
func (w *world) stepWriter() bool {
	switch w.write {
	case start:
		w.write = clears
		return w.lockInode(writer)
	case clears: // From 6.12 on. The client drops what the kernel clears: see dropSpoiled.
		w.write = copies
		w.unstable = w.work.writeEnd > w.kernelSize
		return w.work.writeStart <= w.kernelSize || w.dropFrom(w.kernelSize)
	case copies:
		return w.copyIn()
	case sendsWrite:
		mayGrow := w.mayGrowTo(w.chunkEnd())
		w.serveWrite()
		return mayGrow
	}
	return false
}

// copyIn is fuse_fill_write_pages. Only a page that is not valid stays locked.
func (w *world) copyIn() bool {
	page := &w.pages[w.writeAt/modelPage]
	if page.lockedBy != nobody {
		return false
	}
	for i := w.writeAt; i < w.chunkEnd(); i++ {
		page.bytes[i%modelPage] = 1
	}
	page.valid = page.valid || w.chunkEnd()-w.writeAt == modelPage
	page.lockedBy = pick(page.valid, nobody, writer)
	w.write = sendsWrite
	return true
}

func (w *world) serveWrite() {
	if w.zeroed {
		w.fault = zeroedData
	}
	if page := &w.pages[w.writeAt/modelPage]; page.lockedBy == writer {
		*page = modelledPage{}
	}
	for end := w.chunkEnd(); w.writeAt < end; w.writeAt++ {
		w.data[w.writeAt] = 1
	}
	w.size = max(w.size, w.writeAt)
	w.write = copies
	if w.writeAt == w.work.writeEnd { // fuse_write_update_attr
		w.kernelSize = max(w.kernelSize, w.writeAt)
		w.unstable = false
		w.inodeLock = nobody
		w.write = finished
	}
}

// stepTruncater is fuse_do_setattr on this mount.
func (w *world) stepTruncater() bool {
	switch w.truncate {
	case start:
		w.truncate = queued
		w.unstable = true
		return w.lockInode(truncater)
	case queued:
		if w.turn != nobody {
			return false
		}
		w.turn = truncater
		w.truncate = punches
	case punches:
		w.resize(w.work.ownTruncate)
		w.turn = nobody
		w.truncate = punched
	case punched:
		if !w.mayGrowTo(w.work.ownTruncate) {
			return false
		}
		w.kernelSize = w.work.ownTruncate
		w.truncate = invalidates
	case invalidates:
		w.unstable = false
		w.inodeLock = nobody
		w.truncate = finished
		return w.dropFrom(0)
	default:
		return false
	}
	return true
}

// recall takes this mount's extent locks. It goes around pages that a WRITE has locked, or a READ that is going to fetch them again.
func (w *world) recall() bool {
	waits := w.read == waitsForSize || w.read == fetches
	if w.read == fetched || w.read == replies || waits && w.recallWaitsForRead {
		return false
	}
	for i := range w.pages {
		if w.pages[i].valid {
			w.pages[i] = modelledPage{}
		}
	}
	return true
}

// stepOtherMount is announceTruncate and ServeTruncateNotice, for two truncates in a row.
func (w *world) stepOtherMount() bool {
	switch w.other {
	case start:
		if w.noNotice {
			w.other = punches
			return true
		}
		if w.turn != nobody {
			return false
		}
		w.turn = otherMount
		w.other = announces
	case announces:
		if w.truncate == queued && !w.queuedIsNotReady || w.pause == holds && !w.resumed {
			w.other = punches
			return true
		}
		return w.beginPause()
	case punches:
		w.resize(w.work.otherTruncates[w.otherDone])
		w.other = punched
		return w.recall()
	case punched:
		if !w.noNotice {
			w.beginPause()
			w.resumed = true
			w.turn = nobody
		}
		w.otherDone++
		w.other = pick(w.otherDone == len(w.work.otherTruncates), finished, start)
	default:
		return false
	}
	return true
}

// otherMountAppends adds one byte, once. It leaves out the time of a WRITE in flight, which Refills is about.
func (w *world) otherMountAppends() bool {
	if w.appended || w.size == modelSize || w.write == sendsWrite || w.write == copies {
		return false
	}
	w.appended = true
	w.data[w.size] = 1
	w.size++
	return w.recall()
}

func (w *world) beginPause() bool {
	if w.pause != finished {
		return false
	}
	w.pause = start
	w.resumed = false
	return true
}

// stepPause is holdPause.
func (w *world) stepPause() bool {
	switch {
	case w.pause == start:
		w.pause = holds
		return w.lockInode(pauser)
	case w.pause == holds && w.resumed && !w.cutting:
		w.inodeLock = nobody
		w.lowerSize()
		w.pause = finished
		return true
	}
	return false
}
