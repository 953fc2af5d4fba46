package dash

import (
	"context"
	"sync"
	"time"

	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/internal/health"
	"github.com/strakefs/strake/ui/internal/owners"
)

const (
	// userNameAge is how long a name, or the lack of one, is shown before it is looked up again.
	userNameAge = time.Minute
	// maxUserQueue is how many lookups may wait; at the bound the next look at the page asks again.
	maxUserQueue = 256
	// maxUserNames is from how many names all are forgotten.
	maxUserNames = 4096
)

// userNames looks the users of locks up in a goroutine of its own: the live feed never waits for a directory service.
type userNames struct {
	queue chan uint32

	mu    sync.Mutex
	known map[uint32]userName // guarded by mu
}

type userName struct {
	name  string
	asked time.Time
}

func newUserNames() *userNames {
	return &userNames{queue: make(chan uint32, maxUserQueue), known: map[uint32]userName{}}
}

// asker returns a LockParty's user and job for the page. A user has no name at first.
func (u *userNames) asker(user uint32, job string) health.Asker {
	a := health.Asker{Job: printable(job)}
	if user != 0 {
		a.UID = new(user - 1)
		a.User = u.of(user - 1)
	}
	return a
}

func (u *userNames) of(uid uint32) string {
	u.mu.Lock()
	defer u.mu.Unlock()
	k := u.known[uid]
	if time.Since(k.asked) < userNameAge {
		return k.name
	}
	select {
	case u.queue <- uid:
		if len(u.known) >= maxUserNames {
			clear(u.known)
		}
		u.known[uid] = userName{name: k.name, asked: time.Now()}
	default:
	}
	return k.name
}

// run looks names up until ctx ends.
func (u *userNames) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case uid := <-u.queue:
			uids := []uint32{uid}
			for range len(u.queue) {
				uids = append(uids, <-u.queue)
			}
			u.remember(uids, owners.Names(ctx, virtual.QuotaUser, uids))
		}
	}
}

func (u *userNames) remember(uids []uint32, names map[uint32]string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, uid := range uids {
		u.known[uid] = userName{name: printable(names[uid]), asked: time.Now()}
	}
}
