package lov

import (
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/permit"
)

// This file finds capabilities of the newest key for the recovery of an OST, which cannot wait for the MDT.

// SetPermits says how to find File.Permits of a file that is in use. find returns nil for any other, and must not wait.
func (s *Set) SetPermits(find func(fid.FID) *permit.Ring) { s.permitsOf.Store(&find) }

func (s *Set) permits(f fid.FID) *permit.Ring {
	if find := s.permitsOf.Load(); find != nil {
		return (*find)(f)
	}
	return nil
}

// SetReissued takes over capabilities of a new key for all objects of the files that the mount writes. They are kept until the next call,
// since the open of such a file may still be on its way with older ones.
func (s *Set) SetReissued(byFile map[fid.FID][]byte) {
	s.reissued.Store(&byFile)
	for f, all := range byFile {
		if ring := s.permits(f); ring != nil {
			ring.Take(all[:min(len(all), permit.BatchMax*permit.Size)])
		}
	}
}

// WriteCapability returns the capability of the newest key that the mount has to write an object of a file, or nil. It does not wait.
func (s *Set) WriteCapability(f fid.FID, o permit.Object) []byte {
	c := s.permits(f).Show(new(permit.Slot), o, permit.Write)
	if byFile := s.reissued.Load(); byFile != nil {
		c = permit.OfLaterKey(c, permit.Find((*byFile)[f], o))
	}
	return c
}
