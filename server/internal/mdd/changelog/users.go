package changelog

import (
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/strakefs/strake/fs/changelog"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/store"
)

// Table changelog: index of the record (8 bytes) -> record (fs/changelog draws it).
//
// Table changelog_users: id (4 bytes) -> user; the one of id 0 is the log's own. Numbers are big-endian:
//
//	of a user                                            of the log
//	 0  1  version (1)                                    0  1  version (1)
//	 1  4  types wanted, 0: the log's own                 1  4  types that users get who have not said which
//	 5  8  the last record that it is done with           5  8  the last record removed
//	13  8  when it said so, or was registered: seconds   13  4  the last id given
//	21     name
const (
	version    = 1
	userSize   = 21
	headerSize = 17
)

// header is the log's own record.
type header struct {
	mask   changelog.Mask
	gone   uint64
	lastID uint32
}

// user is a registered reader. done is the last record that it has cleared, active when it did so, in seconds.
type user struct {
	id     uint32
	mask   changelog.Mask
	done   uint64
	active int64
	name   string
}

// String is the user as tools name it.
func (u *user) String() string {
	if u.name == "" {
		return fmt.Sprintf("cl%d", u.id)
	}
	return fmt.Sprintf("cl%d-%s", u.id, u.name)
}

// is reports whether text means the user: its number, with or without "cl" before and its name behind, or its name.
func (u *user) is(text string) bool {
	isName := u.name != "" && text == u.name
	return text == u.String() || text == fmt.Sprintf("cl%d", u.id) || text == strconv.FormatUint(uint64(u.id), 10) || isName
}

func userKey(id uint32) []byte { return binary.BigEndian.AppendUint32(nil, id) }

func (u *user) encode() []byte {
	be := binary.BigEndian
	b := be.AppendUint32([]byte{version}, uint32(u.mask))
	b = be.AppendUint64(be.AppendUint64(b, u.done), uint64(u.active))
	return append(b, u.name...)
}

func (h *header) encode() []byte {
	be := binary.BigEndian
	return be.AppendUint32(be.AppendUint64(be.AppendUint32([]byte{version}, uint32(h.mask)), h.gone), h.lastID)
}

// decodeUser reads a record of the table of users; id 0 fills h.
func decodeUser(k, v []byte, h *header) (u user, err error) {
	be := binary.BigEndian
	if len(k) != 4 || len(v) < headerSize || v[0] != version || (be.Uint32(k) != 0 && len(v) < userSize) {
		return u, fmt.Errorf("%w: a changelog user of %d and %d bytes", record.ErrFormat, len(k), len(v))
	}
	if u.id = be.Uint32(k); u.id == 0 {
		*h = header{changelog.Mask(be.Uint32(v[1:])), be.Uint64(v[5:]), be.Uint32(v[13:])}
		return u, nil
	}
	u.mask, u.done, u.active, u.name = changelog.Mask(be.Uint32(v[1:])), be.Uint64(v[5:]), int64(be.Uint64(v[13:])), string(v[userSize:])
	return u, nil
}

// DecodeUser reads a record of the table of users: who it is, which types it wants (0: the log's own) and the last record that it is
// done with. The log's own record has no name, the types of users who have not said which, and the last record removed.
func DecodeUser(k, v []byte) (name string, mask changelog.Mask, done uint64, err error) {
	var h header
	u, err := decodeUser(k, v, &h)
	if err != nil || u.id == 0 {
		return "", h.mask, h.gone, err
	}
	return u.String(), u.mask, u.done, nil
}

// followUsersLocked derives the mask and the cleared index from the users, and wakes the trimming.
func (l *Log) followUsersLocked() {
	mask, cleared := changelog.Mask(0), l.series.Last()
	for i := range l.users {
		mask |= l.maskOfLocked(&l.users[i])
		cleared = min(cleared, l.users[i].done)
	}
	l.mask.Store(uint32(mask))
	l.cleared.Store(cleared)
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

func (l *Log) maskOfLocked(u *user) changelog.Mask {
	if u.mask == 0 {
		return l.own.mask
	}
	return u.mask
}

// publishLocked publishes what build puts into a transaction, with the log's own record.
func (l *Log) publishLocked(build func(tx *store.Tx)) (store.Transno, error) {
	l.e.Reset()
	tx := l.o.Device.Begin(l.e)
	tx.Put(l.o.Users, userKey(0), l.own.encode())
	build(tx)
	n, err := l.o.Publish(tx)
	if err != nil {
		return 0, fmt.Errorf("mdt: changelog: %w", err)
	}
	return n, nil
}

// usersMax bounds the users: each holds records back.
const usersMax = 256

// Register adds a user and returns its name once that is on disk. The user gets every change that begins afterwards. name may be empty; mask 0
// means the log's own types.
func (l *Log) Register(name string, mask changelog.Mask) (string, error) {
	if err := checkUserName(name); err != nil {
		return "", err
	}
	l.mu.Lock()
	u := user{id: l.own.lastID + 1, mask: mask, name: name, done: l.series.Last(), active: l.o.Clock().Unix()}
	var err error
	switch {
	case len(l.users) >= usersMax:
		err = status.Errorf(status.NoSpace, "there are %d changelog users", len(l.users))
	case name != "" && slices.ContainsFunc(l.users, func(v user) bool { return v.name == name }):
		err = status.Errorf(status.Exist, "there is a changelog user %s", name)
	}
	var n store.Transno
	if err == nil {
		l.own.lastID = u.id
		n, err = l.publishLocked(func(tx *store.Tx) { tx.Put(l.o.Users, userKey(u.id), u.encode()) })
	}
	if err == nil {
		l.users = append(l.users, u)
		l.followUsersLocked()
	}
	l.mu.Unlock()
	if err != nil {
		return "", err
	}
	return u.String(), l.o.Device.WaitCommitted(l.life, n)
}

// checkUserName refuses a name that could be taken for a number, or for a flag.
func checkUserName(name string) error {
	const letters = "abcdefghijklmnopqrstuvwxyz"
	small := strings.ToLower(name)
	number := small != "" && strings.Trim(strings.TrimPrefix(small, "cl"), "0123456789") == ""
	if len(name) > 16 || number || strings.Trim(small, letters+"0123456789_-") != "" || strings.HasPrefix(name, "-") {
		return status.Errorf(status.Invalid, "a changelog user's name has at most 16 letters, digits, '_' and '-', and is no number")
	}
	return nil
}

// findLocked finds a user by what tools call it.
func (l *Log) findLocked(who string) (int, error) {
	i := slices.IndexFunc(l.users, func(u user) bool { return u.is(who) })
	if i < 0 {
		return i, status.Errorf(status.NotExist, "there is no changelog user %q", who)
	}
	return i, nil
}

// Deregister removes a user and returns its number when that is on disk.
func (l *Log) Deregister(who string) (uint32, error) {
	l.mu.Lock()
	i, err := l.findLocked(who)
	var id uint32
	var n store.Transno
	if err == nil {
		id = l.users[i].id
		n, err = l.dropLocked(i)
	}
	l.mu.Unlock()
	if err == nil {
		err = l.o.Device.WaitCommitted(l.life, n)
	}
	l.mu.Lock()
	l.followUsersLocked() // Operations that still saw the user have ended by now. With no other user, their records can go too.
	l.mu.Unlock()
	return id, err
}

func (l *Log) dropLocked(i int) (store.Transno, error) {
	id := l.users[i].id
	n, err := l.publishLocked(func(tx *store.Tx) { tx.Delete(l.o.Users, userKey(id)) })
	if err == nil {
		l.users = slices.Delete(l.users, i, i+1)
		l.followUsersLocked()
	}
	return n, err
}

// Clear notes that a user is done with all records up to last, 0 for all that exist. A user's position never moves back.
func (l *Log) Clear(who string, last uint64) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	i, err := l.findLocked(who)
	if err != nil {
		return err
	}
	newest := l.series.Last()
	if last > newest {
		return status.Errorf(status.Invalid, "the last record is %d, not %d", newest, last)
	}
	if last == 0 {
		last = newest
	}
	u := l.users[i]
	u.done, u.active = max(u.done, last), l.o.Clock().Unix()
	if _, err := l.publishLocked(func(tx *store.Tx) { tx.Put(l.o.Users, userKey(u.id), u.encode()) }); err != nil {
		return err
	}
	l.users[i] = u
	l.followUsersLocked()
	return nil
}

// setMask changes the types for users that have no mask of their own. It waits for the commit, so that operations lost in a crash are replayed
// under the same mask.
func (l *Log) setMask(text string) error {
	l.mu.Lock()
	mask, err := changelog.ParseMask(text, l.own.mask)
	was := l.own.mask
	if err != nil || mask == was {
		l.mu.Unlock()
		return err
	}
	l.own.mask = mask
	n, err := l.publishLocked(func(*store.Tx) {})
	if err != nil {
		l.own.mask = was
	}
	l.followUsersLocked()
	l.mu.Unlock()
	if err != nil {
		return err
	}
	return l.o.Device.WaitCommitted(l.life, n)
}

// RestoredUsers is how many numbers of users are passed over when an MDT was restored: that many may have registered since.
const RestoredUsers = 1000

// ForgetUsers adds to tx the removal of all users of a restored target. Changes since the backup are in no record, so each user has to notice,
// and register again.
func ForgetUsers(dev store.KV, users store.Table, tx *store.Tx) error {
	h := header{mask: changelog.Default}
	var bad error
	err := dev.Scan(env.New(), users, nil, nil, func(k, v []byte) bool {
		var u user
		if u, bad = decodeUser(k, v, &h); bad == nil && u.id != 0 {
			tx.Delete(users, userKey(u.id))
		}
		return bad == nil
	})
	h.lastID += RestoredUsers
	tx.Put(users, userKey(0), h.encode())
	return errors.Join(err, bad)
}
