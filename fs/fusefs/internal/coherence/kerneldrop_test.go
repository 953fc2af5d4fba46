package coherence

import (
	"testing"

	"github.com/puzpuzpuz/xsync/v4"
)

func TestPageThatTheKernelDropsMayBeHeldByAnUnseenReader(t *testing.T) {
	const node = 7
	for name, c := range map[string]struct{ read, evicted, want bool }{
		"never read":       {},
		"read":             {read: true, want: true},
		"read and evicted": {read: true, evicted: true},
	} {
		t.Run(name, func(t *testing.T) {
			readers := readerTable{byNode: xsync.NewMap[uint64, *fileReaders]()}
			page := &readers.of(node).padded
			if c.read {
				page.fill(false)
			}
			if c.evicted {
				page.beginProof()()
			}
			readers.noteKernelDrop(node)
			page.beginProof()() // The eviction after the WRITE finds the cache empty.
			if got := page.mayBeHeld(); got != c.want {
				t.Errorf("mayBeHeld is %v, want %v", got, c.want)
			}
		})
	}
}
