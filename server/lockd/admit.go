package lockd

import (
	"github.com/strakefs/strake/fs/ldlm"
	"github.com/strakefs/strake/fs/status"
)

// admit puts a lock that has just been granted to Options.AdmitWriter, and takes it back if that refuses. Asking after the grant leaves no
// way round: a request may have been waiting, parked or suspended when the rule changed.
func (s *Server) admit(k *work, w *waiter, a *ldlm.Answer) status.Kind {
	if s.o.AdmitWriter == nil || w.admitted || w.res.Type != ldlm.TypeExtent || a.Desc.Mode&(ldlm.PW|ldlm.EX|ldlm.CW|ldlm.GROUP) == 0 {
		return status.OK
	}
	kind := s.o.AdmitWriter(k.e, w.cl, w.res, w.layoutGen)
	if w.admitted = kind == status.OK; !w.admitted {
		k.handles = append(k.handles[:0], a.Remote)
		s.ns.Cancel(s.now(), w.cl.id, k.handles, &k.fx)
		s.run(k)
	}
	return kind
}
