package quota

import (
	"sync/atomic"

	"github.com/puzpuzpuz/xsync/v4"
)

// Account is what one id uses of one target. It is allocated a cache line of its own.
type Account struct {
	ID ID
	// Bytes is space; Count is inodes of an MDT, objects of an OST.
	Bytes, Count atomic.Int64
	// Bound is how far Count may grow without asking; Unlimited at first.
	Bound atomic.Int64
	// Promised is space that an MDT has set aside for bytes that clients gather.
	Promised atomic.Int64
	// PromisedCount is inodes that it has set aside for creates that clients defer.
	PromisedCount atomic.Int64
	// Held says that the target's slave, or at an MDT the master, watches the account's bytes.
	Held atomic.Bool
	// Room is how far Bytes and Promised together may grow by promises without asking; 0 at first.
	Room atomic.Int64
}

// Accounts are those of one owner, in the order of Kinds. They stay as long as their Book: whoever uses them often keeps them.
type Accounts struct {
	Owner Owner
	Of    [Kinds]*Account
}

// Add changes what the owner's ids use.
func (a *Accounts) Add(bytes, count int64) {
	for _, acc := range a.Of {
		if bytes != 0 {
			acc.Bytes.Add(bytes)
		}
		if count != 0 {
			acc.Count.Add(count)
		}
	}
}

// Promise changes what is set aside for the owner's ids.
func (a *Accounts) Promise(bytes int64) {
	for _, acc := range a.Of {
		acc.Promised.Add(bytes)
	}
}

// PromiseInodes is Promise for inodes.
func (a *Accounts) PromiseInodes(count int64) {
	for _, acc := range a.Of {
		acc.PromisedCount.Add(count)
	}
}

// Held reports whether a slave watches one of the accounts.
func (a *Accounts) Held() bool {
	return a.Of[0].Held.Load() || a.Of[1].Held.Load() || a.Of[2].Held.Load()
}

// Book is what all ids use of one target, in memory. It changes with the files; the target's tables follow with its commits. The zero
// Book is not ready: use NewBook.
type Book struct {
	byID    *xsync.Map[ID, *Account]
	byOwner *xsync.Map[Owner, *Accounts]
	opened  func(*Account)
}

// NewBook makes an empty one. opened, which may be nil, is called once for each new account before anybody else sees it.
func NewBook(opened func(*Account)) *Book {
	return &Book{byID: xsync.NewMap[ID, *Account](), byOwner: xsync.NewMap[Owner, *Accounts](), opened: opened}
}

// Of returns an owner's accounts. It allocates only for an owner that is new.
func (b *Book) Of(o Owner) *Accounts {
	if a, ok := b.byOwner.Load(o); ok {
		return a
	}
	a := &Accounts{Owner: o}
	for i, id := range o.IDs() {
		a.Of[i] = b.Account(id)
	}
	a, _ = b.byOwner.LoadOrStore(o, a)
	return a
}

// Account returns an id's account.
func (b *Book) Account(id ID) *Account {
	if a, ok := b.byID.Load(id); ok {
		return a
	}
	a, _ := b.byID.LoadOrCompute(id, func() (*Account, bool) {
		a := &Account{ID: id}
		a.Bound.Store(Unlimited)
		if b.opened != nil {
			b.opened(a)
		}
		return a, false
	})
	return a
}

// Look returns an id's account if it has one.
func (b *Book) Look(id ID) (*Account, bool) { return b.byID.Load(id) }

// Each calls fn for every account, in no order, until it returns false.
func (b *Book) Each(fn func(*Account) bool) {
	b.byID.Range(func(_ ID, a *Account) bool { return fn(a) })
}

// Admit counts n more for the owner's ids, unless that passes a bound and over, which is asked then, refuses it: nothing is counted then.
func (a *Accounts) Admit(n int64, over func(acc *Account, count int64) error) error {
	for i, acc := range a.Of {
		count := acc.Count.Add(n)
		if count+acc.PromisedCount.Load() <= acc.Bound.Load() {
			continue
		}
		if err := over(acc, count); err != nil {
			for _, counted := range a.Of[:i+1] {
				counted.Count.Add(-n)
			}
			return err
		}
	}
	return nil
}

// Load enters what an id uses when a target starts.
func (b *Book) Load(id ID, bytes, count int64) {
	a := b.Account(id)
	a.Bytes.Add(bytes)
	a.Count.Add(count)
}

// Charge adds to what an owner's ids use; less than 0 gives back.
func (b *Book) Charge(w Owner, bytes, count int64) { b.Of(w).Add(bytes, count) }

// Move takes what one object uses from one owner to another.
func (b *Book) Move(from, to Owner, bytes int64) {
	b.Of(from).Add(-bytes, -1)
	b.Of(to).Add(bytes, 1)
}

// Count is how many inodes or objects all ids have together. It walks the accounts.
func (b *Book) Count() uint64 {
	var n int64
	b.Each(func(a *Account) bool {
		if a.ID.Kind == User { // everything has one user
			n += a.Count.Load()
		}
		return true
	})
	return uint64(max(n, 0))
}
