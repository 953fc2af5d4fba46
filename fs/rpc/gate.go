package rpc

import "github.com/strakefs/strake/fs/status"

// Gate says whether a target may speak. A replica may only while it is certain that no other has taken its place.
type Gate interface {
	// Pass is called right before each reply and callback leaves, those to CONNECT and PING included. It may wait. false cuts the connection.
	Pass() bool
}

// Gated is a target behind a gate, which must be comparable.
type Gated struct {
	Target
	Gate Gate
}

// pass waits at the connection's gate, if it has one. If that stays shut the connection is closed, and nothing more leaves.
func (cn *Conn) pass() {
	if g := cn.gate.Load(); g != nil && !g.Gate.Pass() {
		cn.l.close(status.Stopping)
	}
}

// Cut closes the connections of the targets behind a gate that is shut for good. It does not wait.
func (s *Server) Cut(gate Gate) {
	for _, cn := range s.connections() {
		if g := cn.gate.Load(); g != nil && g.Gate == gate {
			cn.l.close(status.Stopping)
			cn.cancel()
		}
	}
}
