package ost

import (
	"sync/atomic"

	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/target"
)

// This file keeps the MDTs apart: each has its own connection, and its own group of objects.

// firstGroup is that of MDT 0, which admits the OST, is the quota master, and orders snapshots.
const firstGroup = 0

// mdtLinks has the MDTs' connections, by group. Safe for concurrent use.
type mdtLinks [fid.MaxMDTs]struct {
	conn atomic.Pointer[rpc.Conn]
	// polls counts the MDT's STATFS requests.
	polls atomic.Uint64
}

func (l *mdtLinks) join(x *target.Export, conn *rpc.Conn) {
	if x.Kind == rpc.KindMDT {
		l[x.Group].conn.Store(conn)
	}
}

func (l *mdtLinks) leave(x *target.Export, conn *rpc.Conn) {
	l[x.Group].conn.CompareAndSwap(conn, nil) // The MDT may have a newer connection by now.
}

// first is the connection of MDT 0, or nil.
func (l *mdtLinks) first() *rpc.Conn { return l[firstGroup].conn.Load() }

// all lists the connections of this moment.
func (l *mdtLinks) all() (list []*rpc.Conn) {
	for group := range l {
		if conn := l[group].conn.Load(); conn != nil {
			list = append(list, conn)
		}
	}
	return list
}

// checkGroup refuses an MDT's request about another MDT's objects, which its own fence does not cover. group may be that of an alias.
func checkGroup(x *target.Export, group uint32) error {
	live := fid.ObjectID{Group: group}.At(0).Group
	if x.Kind != rpc.KindMDT || live == x.Group {
		return nil
	}
	return status.Errorf(status.Perm, "MDT %d may not use the objects of group %d", x.Group, live)
}
