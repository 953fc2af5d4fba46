package model

import (
	"bytes"
	"fmt"
	"slices"
)

// Content is what a file may hold. It has one version, unless a change has neither succeeded nor failed for certain: then each
// byte may be that of any version. A Content is never changed, so snapshots share it. The zero value is an empty file.
type Content struct {
	// latest has all changes, and older lacks some of the uncertain ones. A version has zeros behind its end.
	latest []byte
	older  [][]byte
	// minSize is the least that the file's size may be. The most is the length of latest.
	minSize int
}

// Size is the largest size that the file may have.
func (c Content) Size() int { return len(c.latest) }

// AllowsSize reports whether the file may have a size.
func (c Content) AllowsSize(size int) bool { return c.minSize <= size && size <= c.Size() }

// Write is the content after a write that has succeeded.
func (c Content) Write(offset int, data []byte) Content {
	if len(data) == 0 {
		return c
	}
	next := c.each(func(version []byte) []byte { return written(version, offset, data) })
	next.minSize = max(c.minSize, offset+len(data))
	return next
}

// MaybeWrite is the content after a write of which any part may have been lost.
func (c Content) MaybeWrite(offset int, data []byte) Content {
	if len(data) == 0 {
		return c
	}
	return Content{latest: written(c.latest, offset, data), older: append(slices.Clone(c.older), c.latest), minSize: c.minSize}
}

// Truncate is the content after a truncate that has succeeded.
func (c Content) Truncate(size int) Content {
	next := c.each(func(version []byte) []byte { return resized(version, size) })
	next.minSize = size
	return next
}

// MaybeShorten is the content after a truncate to a smaller size, of which any part may have been lost.
func (c Content) MaybeShorten(size int) Content {
	shortened := c.Truncate(size)
	older := slices.Concat(c.older, shortened.older, [][]byte{shortened.latest})
	// One object may have been cut, and another not been grown to the new end. The file then lacks a hole at its end.
	for _, version := range older {
		size = min(size, len(bytes.TrimRight(version, "\x00")))
	}
	return Content{latest: c.latest, older: older, minSize: min(c.minSize, size)}
}

// AfterFailedTruncate is the content after a truncate to the size wanted has failed, and the file was found with another size.
// A file may have come part of the way, but what is left of it keeps its bytes.
func (c Content) AfterFailedTruncate(wanted, found int) (Content, error) {
	if found < min(wanted, c.minSize) || found > max(wanted, c.Size()) {
		return c, fmt.Errorf("a failed truncate from %d to %d bytes has left %d", c.Size(), wanted, found)
	}
	return c.Truncate(found), nil
}

// each changes all versions, and drops those that have become equal to the latest.
func (c Content) each(change func([]byte) []byte) Content {
	next := Content{latest: change(c.latest)}
	for _, version := range c.older {
		if version = change(version); !bytes.Equal(version, next.latest) {
			next.older = append(next.older, version)
		}
	}
	return next
}

func resized(version []byte, size int) []byte {
	out := make([]byte, size)
	copy(out, version)
	return out
}

func written(version []byte, offset int, data []byte) []byte {
	out := resized(version, max(len(version), offset+len(data)))
	copy(out[offset:], data)
	return out
}

// Mismatch says how a file's bytes differ from what it may hold.
type Mismatch struct {
	// Zeros says that all wrong bytes are zeros.
	Zeros bool
	text  string
}

func (m *Mismatch) Error() string { return m.text }

// Check returns nil if a whole file may read as got.
func (c Content) Check(got []byte) *Mismatch {
	if !c.AllowsSize(len(got)) {
		return &Mismatch{text: fmt.Sprintf("it has %d bytes, want %d to %d", len(got), c.minSize, c.Size())}
	}
	if bytes.HasPrefix(c.latest, got) {
		return nil
	}
	var wrong, zeros, first, last int
	for offset, b := range got {
		if c.allows(offset, b) {
			continue
		}
		if wrong == 0 {
			first = offset
		}
		last = offset
		wrong++
		if b == 0 {
			zeros++
		}
	}
	if wrong == 0 {
		return nil
	}
	text := fmt.Sprintf("%d of its %d bytes are wrong, from offset %d to %d; %d of them are zeros", wrong, len(got), first, last, zeros)
	return &Mismatch{Zeros: zeros == wrong, text: text}
}

func (c Content) allows(offset int, b byte) bool {
	return c.latest[offset] == b || slices.ContainsFunc(c.older, func(version []byte) bool {
		if offset >= len(version) {
			return b == 0
		}
		return version[offset] == b
	})
}
