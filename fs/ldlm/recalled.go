package ldlm

// IsRecalling reports whether any lock of a client is called back. It takes time by the number of such locks of all clients.
func (ns *Namespace) IsRecalling(client ClientID) bool {
	for i := range ns.shards {
		if ns.shards[i].isRecalling(client) {
			return true
		}
	}
	return false
}

func (sh *shard) isRecalling(client ClientID) bool {
	sh.mu.Lock()
	defer sh.mu.Unlock()
	for l := sh.called.head; l != nil; l = l.links[linkAge].next {
		if l.client == client {
			return true
		}
	}
	return false
}
