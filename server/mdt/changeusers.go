package mdt

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/strakefs/strake/fs/changelog"
	"github.com/strakefs/strake/fs/env"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/mdd/record"
	"github.com/strakefs/strake/server/target"
	"github.com/strakefs/strake/store"
)

// changeLog is the log of changes and who reads it. Operations append to it in their own transactions (changelog.go), and touch nothing here but
// the mask, and the series when they are published.
type changeLog struct {
	o    *Options
	log  *slog.Logger
	life context.Context

	// mask is the types that somebody wants: 0 while nobody is registered.
	mask   atomic.Uint32
	series store.Series
	// cleared is the newest record that every user is done with. bytesGone is how many bytes the records had that are removed.
	cleared, bytesGone atomic.Uint64

	gc           atomic.Bool
	maxBytes     atomic.Int64
	maxIdle      atomic.Int64 // a time.Duration
	maxIdleCount atomic.Uint64

	wake chan struct{} // capacity 1: there are records to remove
	done sync.WaitGroup

	mu    sync.Mutex
	e     *env.Env     // of the transactions made here; guarded by mu
	own   changeHead   // guarded by mu
	users []changeUser // by id; guarded by mu
	first uint64       // the oldest record that is there, or would be; guarded by mu
}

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
	changeVersion  = 1
	changeUserSize = 21
	changeHeadSize = 17
)

// changeHead is the log's own record.
type changeHead struct {
	mask   changelog.Mask
	gone   uint64
	lastID uint32
}

// changeUser is who reads the log.
type changeUser struct {
	id     uint32
	mask   changelog.Mask
	done   uint64
	active int64
	name   string
}

// String is the user as tools name it.
func (u *changeUser) String() string {
	if u.name == "" {
		return fmt.Sprintf("cl%d", u.id)
	}
	return fmt.Sprintf("cl%d-%s", u.id, u.name)
}

// is reports whether text means the user: its number, with or without "cl" before and its name behind, or its name.
func (u *changeUser) is(text string) bool {
	return text == u.String() || text == fmt.Sprintf("cl%d", u.id) || text == strconv.FormatUint(uint64(u.id), 10) || u.name != "" && text == u.name
}

func changeUserKey(id uint32) []byte { return binary.BigEndian.AppendUint32(nil, id) }

func (u *changeUser) encode() []byte {
	be := binary.BigEndian
	b := be.AppendUint32([]byte{changeVersion}, uint32(u.mask))
	b = be.AppendUint64(be.AppendUint64(b, u.done), uint64(u.active))
	return append(b, u.name...)
}

func (h *changeHead) encode() []byte {
	be := binary.BigEndian
	return be.AppendUint32(be.AppendUint64(be.AppendUint32([]byte{changeVersion}, uint32(h.mask)), h.gone), h.lastID)
}

// decodeChangeUser reads a record of the table of users; id 0 fills h.
func decodeChangeUser(k, v []byte, h *changeHead) (u changeUser, err error) {
	be := binary.BigEndian
	if len(k) != 4 || len(v) < changeHeadSize || v[0] != changeVersion || be.Uint32(k) != 0 && len(v) < changeUserSize {
		return u, fmt.Errorf("%w: a changelog user of %d and %d bytes", record.ErrFormat, len(k), len(v))
	}
	if u.id = be.Uint32(k); u.id == 0 {
		*h = changeHead{changelog.Mask(be.Uint32(v[1:])), be.Uint64(v[5:]), be.Uint32(v[13:])}
		return u, nil
	}
	u.mask, u.done, u.active, u.name = changelog.Mask(be.Uint32(v[1:])), be.Uint64(v[5:]), int64(be.Uint64(v[13:])), string(v[changeUserSize:])
	return u, nil
}

// DecodeChangelogUser reads a record of the table of users: who it is, which types it wants (0: the log's own) and the last record that it is
// done with. The log's own record has no name, the types of users who have not said which, and the last record removed.
func DecodeChangelogUser(k, v []byte) (name string, mask changelog.Mask, done uint64, err error) {
	var h changeHead
	u, err := decodeChangeUser(k, v, &h)
	if err != nil || u.id == 0 {
		return "", h.mask, h.gone, err
	}
	return u.String(), u.mask, u.done, nil
}

// Limits of a log, at first. A user that has been silent for a month is dropped, as in the field.
const (
	changeMaxBytes = 4 << 30
	changeMaxIdle  = 30 * 24 * time.Hour
	changeMaxCount = 2_097_446_912
)

// load reads the log's state. Nothing is published before.
func (l *changeLog) load(life context.Context, o *Options) error {
	l.o, l.log, l.life, l.e, l.wake = o, o.Log, life, env.New(), make(chan struct{}, 1)
	l.gc.Store(true)
	l.maxBytes.Store(changeMaxBytes)
	l.maxIdle.Store(int64(changeMaxIdle))
	l.maxIdleCount.Store(changeMaxCount)
	l.own.mask = changelog.Default
	l.mu.Lock()
	defer l.mu.Unlock()
	var bad error
	err := o.Device.Scan(l.e, o.Tables.ChangelogUsers, nil, nil, func(k, v []byte) bool {
		var u changeUser
		if u, bad = decodeChangeUser(k, v, &l.own); bad == nil && u.id != 0 {
			l.users = append(l.users, u)
		}
		return bad == nil
	})
	if err = errors.Join(err, bad); err == nil {
		err = l.findRecordsLocked()
	}
	if err != nil {
		return fmt.Errorf("reading the changelog: %w", err)
	}
	l.settleLocked()
	return nil
}

// findRecordsLocked finds the first and the last record. Between them none is missing, so a few looks are enough.
func (l *changeLog) findRecordsLocked() error {
	l.first = 0
	err := l.o.Device.Scan(l.e, l.o.Tables.Changelog, nil, nil, func(k, _ []byte) bool {
		l.first = binary.BigEndian.Uint64(k)
		return false
	})
	if err != nil {
		return err
	}
	if l.first == 0 {
		l.first = l.own.gone + 1
		l.series.Set(l.own.gone, 0)
		return nil
	}
	last, step := l.first, uint64(1)
	for ; step > 0; step /= 2 {
		for { // Farther each time while there are records, then nearer.
			there, err := l.thereLocked(last + step)
			if err != nil {
				return err
			}
			if !there {
				break
			}
			last += step
			step *= 2
		}
	}
	oldest, err := l.recordLocked(l.first)
	if err != nil {
		return err
	}
	l.bytesGone.Store(changelog.Before(oldest))
	newest, err := l.recordLocked(last)
	if err != nil {
		return err
	}
	l.series.Set(last, changelog.Before(newest)+uint64(len(newest)))
	return nil
}

func (l *changeLog) thereLocked(index uint64) (bool, error) {
	_, err := l.recordLocked(index)
	if errors.Is(err, store.ErrNotFound) {
		return false, nil
	}
	return err == nil, err
}

// recordLocked reads a record; it is valid until the next call.
func (l *changeLog) recordLocked(index uint64) ([]byte, error) {
	l.e.Reset()
	b, err := l.o.Device.Get(l.e, l.o.Tables.Changelog, binary.BigEndian.AppendUint64(nil, index))
	if err == nil && len(b) < store.SeriesKey {
		err = fmt.Errorf("%w: record %d of the changelog has %d bytes", record.ErrFormat, index, len(b))
	}
	return b, err
}

// settleLocked makes the mask and what is cleared follow the users.
func (l *changeLog) settleLocked() {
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

func (l *changeLog) maskOfLocked(u *changeUser) changelog.Mask {
	if u.mask == 0 {
		return l.own.mask
	}
	return u.mask
}

// publishLocked publishes what build puts into a transaction, with the log's own record.
func (l *changeLog) publishLocked(build func(tx *store.Tx)) (store.Transno, error) {
	l.e.Reset()
	tx := l.o.Device.Begin(l.e)
	tx.Put(l.o.Tables.ChangelogUsers, changeUserKey(0), l.own.encode())
	build(tx)
	n, err := target.Publish(l.o.Device, tx)
	if err != nil {
		return 0, fmt.Errorf("mdt: changelog: %w", err)
	}
	return n, nil
}

// changeUsersMax bounds the users: each holds records back.
const changeUsersMax = 256

// register makes a user and returns its name when that is on disk. It gets every change that begins after that; name may be empty, and mask 0
// for the log's own types.
func (l *changeLog) register(name string, mask changelog.Mask) (string, error) {
	if err := checkUserName(name); err != nil {
		return "", err
	}
	l.mu.Lock()
	u := changeUser{id: l.own.lastID + 1, mask: mask, name: name, done: l.series.Last(), active: l.o.Clock().Unix()}
	var err error
	switch {
	case len(l.users) >= changeUsersMax:
		err = status.Errorf(status.NoSpace, "there are %d changelog users", len(l.users))
	case name != "" && slices.ContainsFunc(l.users, func(v changeUser) bool { return v.name == name }):
		err = status.Errorf(status.Exist, "there is a changelog user %s", name)
	}
	var n store.Transno
	if err == nil {
		l.own.lastID = u.id
		n, err = l.publishLocked(func(tx *store.Tx) { tx.Put(l.o.Tables.ChangelogUsers, changeUserKey(u.id), u.encode()) })
	}
	if err == nil {
		l.users = append(l.users, u)
		l.settleLocked()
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
func (l *changeLog) findLocked(who string) (int, error) {
	i := slices.IndexFunc(l.users, func(u changeUser) bool { return u.is(who) })
	if i < 0 {
		return i, status.Errorf(status.NotExist, "there is no changelog user %q", who)
	}
	return i, nil
}

// deregister removes a user and returns its number when that is on disk.
func (l *changeLog) deregister(who string) (uint32, error) {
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
	l.settleLocked() // Operations that had still found the user have ended: without others their records go too.
	l.mu.Unlock()
	return id, err
}

func (l *changeLog) dropLocked(i int) (store.Transno, error) {
	id := l.users[i].id
	n, err := l.publishLocked(func(tx *store.Tx) { tx.Delete(l.o.Tables.ChangelogUsers, changeUserKey(id)) })
	if err == nil {
		l.users = slices.Delete(l.users, i, i+1)
		l.settleLocked()
	}
	return n, err
}

// clear says that a user is done with all records up to last, 0 for all that there are. It never takes that back.
func (l *changeLog) clear(who string, last uint64) error {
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
	if _, err := l.publishLocked(func(tx *store.Tx) { tx.Put(l.o.Tables.ChangelogUsers, changeUserKey(u.id), u.encode()) }); err != nil {
		return err
	}
	l.users[i] = u
	l.settleLocked()
	return nil
}

// setMask changes the types that users get who have not said which. It is on disk when setMask returns: what a crash takes along is replayed
// under the same mask.
func (l *changeLog) setMask(text string) error {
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
	l.settleLocked()
	l.mu.Unlock()
	if err != nil {
		return err
	}
	return l.o.Device.WaitCommitted(l.life, n)
}

// restoredUsers is how many numbers of users are passed over when an MDT was restored: that many may have registered since.
const restoredUsers = 1000

// ForgetChangelogUsers puts into tx that nobody is registered any more: what was done between a backup and now is in no record, so whoever
// follows the changes has to begin anew, and to be told.
func ForgetChangelogUsers(dev store.Device, t Tables, tx *store.Tx) error {
	h := changeHead{mask: changelog.Default}
	var bad error
	err := dev.Scan(env.New(), t.ChangelogUsers, nil, nil, func(k, v []byte) bool {
		var u changeUser
		if u, bad = decodeChangeUser(k, v, &h); bad == nil && u.id != 0 {
			tx.Delete(t.ChangelogUsers, changeUserKey(u.id))
		}
		return bad == nil
	})
	h.lastID += restoredUsers
	tx.Put(t.ChangelogUsers, changeUserKey(0), h.encode())
	return errors.Join(err, bad)
}
