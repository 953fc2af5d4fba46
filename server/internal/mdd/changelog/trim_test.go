package changelog

import (
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/changelog"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/store"
	"github.com/strakefs/strake/store/memdev"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// oversizedLog has 20 records, one byte more than allowed. The user cl1 has cleared none, and cl2 ten. Nothing trims it in the background.
func oversizedLog(t *testing.T) *Log {
	dev, err := memdev.Open(memdev.NewDisk(), memdev.Options{Specs: []store.Spec{{Name: "changelog"}, {Name: "changelog_users"}}})
	must(t, err)
	t.Cleanup(func() { dev.Close() })
	l, err := Open(t.Context(), Options{Device: dev, Records: 0, Users: 1, Publish: dev.Publish, Clock: time.Now, Log: slog.New(slog.DiscardHandler)})
	must(t, err)
	for range 2 {
		_, err := l.Register("", 0)
		must(t, err)
	}
	for range 20 {
		e := env.New()
		tx := dev.Begin(e)
		l.Append(tx, e, &changelog.Record{Type: changelog.Create})
		_, err := dev.Publish(tx)
		must(t, err)
	}
	must(t, l.Clear("cl2", 10))
	l.MaxBytes.Store(l.Size() - 1)
	return l
}

func TestNoUserIsDroppedForClearedRecords(t *testing.T) {
	releases := map[string]func(*Log) error{
		"clear": func(l *Log) error { return l.Clear("cl1", 0) },
		"deregister": func(l *Log) error {
			_, err := l.Deregister("cl1")
			return err
		},
	}
	for name, release := range releases {
		t.Run(name, func(t *testing.T) {
			l := oversizedLog(t)
			must(t, l.purge())
			must(t, release(l)) // Between the two steps of Trim.
			_, err := l.dropIdle()
			must(t, err)
			must(t, l.Trim())
			if users := l.UsersText(); !strings.Contains(users, "cl2") {
				t.Errorf("cl2 was dropped, though it holds back half of what is allowed:\n%s", users)
			}
		})
	}
}
