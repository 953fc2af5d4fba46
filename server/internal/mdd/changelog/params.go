package changelog

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/strakefs/strake/fs/changelog"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/fs/status"
)

// RegisterParams enters the log's parameters, under Lustre's names where it has them.
func (l *Log) RegisterParams(r *stats.Registry) {
	base := "mdd." + l.o.Name + ".changelog_"
	r.Command(base+"register", "Write user=<name> and mask=<types>, or neither, to register a user of the changelog; "+
		"answers with its name.", func(text string) (string, error) {
		if l.o.Flush != nil {
			l.o.Flush()
			defer l.o.Flush()
		}
		return l.registerText(text)
	})
	r.Command(base+"deregister", "Write a user's name or number to end its use of the changelog.", func(text string) (string, error) {
		id, err := l.Deregister(strings.TrimSpace(text))
		return fmt.Sprint(id), err
	})
	r.Param(base+"mask", "The types of records that users of the changelog get who have not said which.", func() string {
		l.mu.Lock()
		defer l.mu.Unlock()
		return l.own.mask.String()
	}, l.setMask)
	r.Text(base+"current_mask", "The types of records that are written now.", func() string { return changelog.Mask(l.mask.Load()).String() })
	r.Text(base+"users", "Who reads the changelog, up to which record it is done, and how long it has been silent.", l.UsersText)
	r.Func(base+"size", "Bytes of the records in the changelog.", l.Size)
	r.Param(base+"gc", "1: users that hold back too much are dropped; 0: none is, and the log may fill the disk.", func() string {
		if l.GC.Load() {
			return "1"
		}
		return "0"
	}, func(text string) error {
		on := strings.TrimSpace(text)
		if on != "0" && on != "1" {
			return fmt.Errorf("%q is not 0 or 1", text)
		}
		l.GC.Store(on == "1")
		return nil
	})
	number := func(name, help string, least, most int64, get func() int64, set func(int64)) {
		r.Param(base+name, help, func() string { return strconv.FormatInt(get(), 10) }, func(text string) error {
			n, err := strconv.ParseInt(strings.TrimSpace(text), 10, 64)
			if err != nil || n < least || n > most {
				return fmt.Errorf("%q is no number from %d to %d", text, least, most)
			}
			set(n)
			return nil
		})
	}
	number("max_mb", "MiB of records above which the user that is the farthest behind is dropped.", 1, 1<<20,
		func() int64 { return l.MaxBytes.Load() >> 20 }, func(n int64) { l.MaxBytes.Store(n << 20) })
	number("max_idle_time", "Seconds without a clear after which a user that holds records back is dropped.", 1, 1<<31-1,
		func() int64 { return l.MaxIdle.Load() / int64(time.Second) }, func(n int64) { l.MaxIdle.Store(n * int64(time.Second)) })
	number("max_idle_indexes", "Records behind the last one at which a user is dropped.", 1, 1<<62,
		func() int64 { return int64(l.MaxIdleCount.Load()) }, func(n int64) { l.MaxIdleCount.Store(uint64(n)) })
}

// registerText registers a user as a tool asks for it.
func (l *Log) registerText(text string) (string, error) {
	name, mask := "", changelog.Mask(0)
	for _, word := range strings.Fields(text) {
		key, value, _ := strings.Cut(word, "=")
		switch key {
		case "user":
			name = value
		case "mask":
			l.mu.Lock()
			own := l.own.mask
			l.mu.Unlock()
			var err error
			if mask, err = changelog.ParseMask(value, own); err != nil {
				return "", err
			}
			if mask == 0 {
				return "", errors.New("a user of the changelog who wants no type of records")
			}
		default:
			return "", status.Errorf(status.Invalid, "%q is not user=<name> or mask=<types>", word)
		}
	}
	return l.Register(name, mask)
}

// UsersText lists the users in Lustre's form.
func (l *Log) UsersText() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	var b strings.Builder
	fmt.Fprintf(&b, "current_index: %d\n%-30s index (idle) mask", l.series.Last(), "ID")
	now := l.o.Clock().Unix()
	for i := range l.users {
		u := &l.users[i]
		fmt.Fprintf(&b, "\n%-30s %d (%d)", u, u.done, max(now-u.active, 0))
		if u.mask != 0 {
			fmt.Fprintf(&b, " mask=%s", strings.ReplaceAll(u.mask.String(), " ", ","))
		}
	}
	return b.String()
}
