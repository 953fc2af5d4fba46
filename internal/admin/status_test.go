package admin

import "testing"

func TestOSTThatTheTrashNeedsIsNotDrained(t *testing.T) {
	for _, verb := range []Verb{Count, CheckRemove} {
		s := Status{State: Complete, Reported: true, Command: Command{Verb: verb}}
		if !s.Drained() {
			t.Errorf("%v: an OST that nothing needs is not drained", verb)
		}
		s.Users.Trash = "2 entries of the trash (a, b)"
		if s.Drained() {
			t.Errorf("%v: an OST that the trash needs is drained", verb)
		}
	}
}
