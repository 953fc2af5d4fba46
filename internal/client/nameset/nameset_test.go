package nameset

import (
	"fmt"
	"testing"

	"pgregory.net/rapid"
)

// TestNamesNeverHideAnEntry: whatever happens in a directory, a name that is there is never called absent.
func TestNamesNeverHideAnEntry(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := New(rapid.IntRange(1, 200).Draw(t, "max"))
		const dir = 7
		n.Begin(dir)
		there := map[string]bool{}
		for range rapid.IntRange(1, 300).Draw(t, "ops") {
			name := fmt.Sprint("n", rapid.IntRange(0, 40).Draw(t, "name"))
			switch rapid.IntRange(0, 3).Draw(t, "op") {
			case 0: // create, perhaps refused after the request was sent
				n.Add(dir, name)
				if !there[name] && rapid.Bool().Draw(t, "ok") {
					there[name] = true
				}
			case 1:
				if there[name] {
					delete(there, name)
					n.Remove(dir, name)
				}
			case 2:
				n.Add(dir+1, name)
			case 3:
				if n.Absent(dir, name) && there[name] {
					t.Fatalf("%s is there and was called absent", name)
				}
			}
		}
		for name := range there {
			if n.Absent(dir, name) {
				t.Fatalf("%s is there and was called absent", name)
			}
		}
		if n.Len() > n.max+1 {
			t.Fatalf("%d names remembered, at most %d", n.Len(), n.max)
		}
	})
}

func TestNamesKnowOnlyDirectoriesBegunEmpty(t *testing.T) {
	n := New(100)
	if n.Absent(1, "a") {
		t.Fatal("a directory that was never seen is taken for known")
	}
	n.Begin(1)
	if !n.Absent(1, "a") {
		t.Fatal("a name of an empty directory is not absent")
	}
	n.Forget(1)
	if n.Absent(1, "a") {
		t.Fatal("a forgotten directory is taken for known")
	}
}

func TestNamesOutgrowTheirMemory(t *testing.T) {
	n := New(1000)
	n.Begin(1)
	asked := 0
	for i := range 5000 {
		if !n.Absent(1, fmt.Sprint(i)) {
			asked++
		}
		n.Add(1, fmt.Sprint(i))
		if n.Absent(1, fmt.Sprint(i/2)) {
			t.Fatalf("%d is there and was called absent", i/2)
		}
	}
	if asked > 100 || n.Len() > 1000 {
		t.Fatalf("%d of 5000 new names had to be asked for; %d are remembered", asked, n.Len())
	}
}
