package store

import "github.com/strakefs/strake/internal/rules/space"

// Account is s without what the trash would free, which a device does not know.
func (s Statfs) Account() space.Account {
	return space.Account{Total: s.Total, Free: s.Free, Avail: s.Avail}
}
