package model

import (
	"fmt"

	"github.com/anishathalye/porcupine"
)

// Verb is a kind of call that may overlap others.
type Verb string

// The verbs. Put and Get are about one block of a file, and the others about names in one directory.
const (
	Put    Verb = "put"
	Get    Verb = "get"
	Make   Verb = "make"
	Remove Verb = "remove"
	Move   Verb = "move"
	Find   Verb = "find"
)

// Slots is how many blocks, and how many names, overlapping calls may use. All blocks begin as 0, and all names as absent.
const Slots = 3

// Call is a call that has returned.
type Call struct {
	Client int
	Verb   Verb
	// Slot is the block or the name. To is the new name of a Move.
	Slot, To int
	// Value is what Put has written or Get has read, and the inode that Make has made or Find has found.
	Value uint64
	// Refused says that the name existed for Make, and did not for the others.
	Refused bool
	// Began and Ended order the calls: one precedes another if it has Ended before that one Began.
	Began, Ended int64
}

func (c Call) String() string {
	return fmt.Sprintf("[%d,%d] client %d: %s %d (to %d) value %#x refused %v", c.Began, c.Ended, c.Client, c.Verb, c.Slot, c.To, c.Value, c.Refused)
}

// slots is the state that overlapping calls share. An absent name is 0.
type slots struct{ blocks, names [Slots]uint64 }

// after returns the state after a call, and whether the call's result is possible.
func (s slots) after(c Call) (slots, bool) {
	inode := s.names[c.Slot]
	switch {
	case c.Verb == Put:
		s.blocks[c.Slot] = c.Value
		return s, true
	case c.Verb == Get:
		return s, s.blocks[c.Slot] == c.Value
	case c.Verb == Make && c.Refused:
		return s, inode != 0
	case c.Verb == Make:
		s.names[c.Slot] = c.Value
		return s, inode == 0
	case c.Refused:
		return s, inode == 0
	case c.Verb == Find:
		return s, inode == c.Value
	}
	s.names[c.Slot] = 0
	if c.Verb == Move {
		s.names[c.To] = inode
	}
	return s, inode != 0
}

// Linearizable reports whether each call can have taken effect at one instant between its beginning and its end.
func Linearizable(calls []Call) bool {
	var history []porcupine.Operation
	for _, c := range calls {
		history = append(history, porcupine.Operation{ClientId: c.Client, Input: c, Call: c.Began, Return: c.Ended})
	}
	return porcupine.CheckOperations(porcupine.Model{
		Init: func() any { return slots{} },
		Step: func(state, call, _ any) (bool, any) {
			next, possible := state.(slots).after(call.(Call))
			return possible, next
		},
	}, history)
}
