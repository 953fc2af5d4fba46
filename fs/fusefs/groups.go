package fusefs

import (
	"sync"
	"time"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/internal/procfs"
)

// groupsAge is how long the groups of a thread are believed; a change (newgrp, setgroups) is seen after it. The kernel
// checks each call with the groups of the moment too.
const groupsAge = time.Second

// groupsMax bounds the threads whose groups are remembered.
const groupsMax = 4096

// groupCache remembers the supplementary groups and the user namespace of calling threads, which a FUSE request does not carry.
type groupCache struct {
	mu sync.Mutex
	m  map[groupKey]groupEntry // guarded by mu
}

// groupKey is a thread as it called: one that changes its ids, or gains capabilities in a new user namespace, is looked at again at once.
type groupKey struct {
	tid, uid, gid uint32
	caps          attr.Caps
	// withoutIDs says that the request had no ids.
	withoutIDs bool
}

type groupEntry struct {
	// groups is shared: not to be changed. It means nothing unless known.
	groups []uint32
	known  bool
	// privileged says that the thread's capabilities count for the whole file system.
	privileged bool
	// kernel says that a request without ids came from a kernel thread. All else is unset then.
	kernel bool
	until  time.Time
}

// of tells of a thread that calls with these ids and capabilities. With noID for the ids it tells privileged alone.
func (g *groupCache) of(proc *procfs.FS, key groupKey) groupEntry {
	now := time.Now()
	g.mu.Lock()
	e, ok := g.m[key]
	g.mu.Unlock()
	if ok && now.Before(e.until) {
		return e
	}
	e = readGroups(proc, key)
	e.until = now.Add(groupsAge)
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.m == nil || len(g.m) >= groupsMax {
		g.m = make(map[groupKey]groupEntry)
	}
	g.m[key] = e
	return e
}

func readGroups(proc *procfs.FS, key groupKey) (e groupEntry) {
	if key.withoutIDs && key.caps == attr.CapsAll && proc.IsKernelThread(key.tid) {
		return groupEntry{kernel: true}
	}
	if key.caps != 0 {
		shares, known := proc.SharesUserNamespace(key.tid)
		e.privileged = shares || !known && key.uid == 0
	}
	const needsNoGroups = attr.CapDACOverride | attr.CapFsetid | attr.CapChown
	if key.uid == noID || key.uid == 0 && e.privileged && key.caps&needsNoGroups == needsNoGroups {
		return e
	}
	status, err := proc.Read(key.tid, "status")
	if err != nil {
		return e
	}
	if uid, gid, ok := procfs.StatusIDs(status); !ok || uid != key.uid || gid != key.gid {
		// The thread acts with credentials that are not its own, as under nfsd and overlayfs, or through an id-mapped mount.
		return groupEntry{}
	}
	e.groups, e.known = procfs.StatusNumbers(status, "\nGroups:"), true
	return e
}
