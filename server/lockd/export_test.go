package lockd

// HeldCalls counts the enqueues whose replies wait for their locks. The lock's queue has a request a moment earlier.
func (s *Server) HeldCalls() (held int) {
	for _, cl := range s.allClients() {
		cl.mu.Lock()
		held += cl.held
		cl.mu.Unlock()
	}
	return held
}
