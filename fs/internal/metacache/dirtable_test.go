package metacache

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
)

// TestTableFollowsChanges changes a directory at random while its table grows page by page.
func TestTableFollowsChanges(t *testing.T) {
	const names, pageEntries = 400, 20
	random := rand.New(rand.NewPCG(1, 1))
	var table dirTable
	inos := make([]uint64, 1+names) // by cookie; 0 for an absent name
	entry := func(cookie uint64) TableEntry {
		return TableEntry{Cookie: cookie, Ino: inos[cookie], Name: fmt.Sprint("f", cookie)}
	}
	between := func(after, last uint64) (entries []TableEntry) {
		for cookie := min(after, names) + 1; cookie <= min(last, names); cookie++ {
			if inos[cookie] != 0 {
				entries = append(entries, entry(cookie))
			}
		}
		return entries
	}
	for step := range uint64(20_000) {
		cookie := 1 + random.Uint64N(names)
		switch draw := random.IntN(1000); {
		case draw < 2:
			rest := between(table.end, wholeDirectory)
			table.extend(rest[:min(len(rest), pageEntries)], len(rest) <= pageEntries)
		case draw < 6:
			if got, want := table.after(cookie), between(cookie, table.end); !slices.Equal(got, want) {
				t.Fatalf("step %d: the table has %v, want %v", step, got, want)
			}
		case draw < 500:
			inos[cookie] = 0
			table.change(Removed(entry(cookie).Name))
		default:
			inos[cookie] = 1 + step
			table.change(entry(cookie))
		}
	}
	if table.end != wholeDirectory {
		t.Error("the table never had all names")
	}
}

func TestTableThatNobodyListsStaysSmall(t *testing.T) {
	table := dirTable{end: wholeDirectory}
	for n := range uint64(100_000) {
		name := fmt.Sprint(n)
		table.change(TableEntry{Cookie: 3 + n, Ino: 1 + n, Name: name})
		table.change(Removed(name))
	}
	if table.bytes > 16<<10 {
		t.Errorf("the table of an empty directory takes %d bytes", table.bytes)
	}
}
