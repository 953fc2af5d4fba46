package osp

import (
	"errors"

	"github.com/strakefs/strake/fs/layout"
)

var errSick = errors.New("its disk hangs or is very slow")

// SetAway passes on the MGS's verdict that an OST's disk is sick. The OST counts as down meanwhile, although it is connected.
func (s *Set) SetAway(index layout.OSTIndex, away bool) {
	o := s.find(index)
	if o == nil || o.sick.Swap(away) == away {
		return
	}
	if away {
		o.down(errSick)
	}
	wake(o.spaceWake) // The reply to a STATFS brings it up again, or undoes one that has overtaken this call.
}

// SetGivenUp says whether the OST has been down for so long that its copies are rebuilt elsewhere. No new file waits for it then.
func (o *OSP) SetGivenUp(givenUp bool) {
	if o.givenUp.Swap(givenUp) != givenUp {
		o.set.notify()
	}
}
