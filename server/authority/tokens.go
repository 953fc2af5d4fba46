package authority

import (
	"cmp"
	"context"
	"slices"
	"strings"
	"time"

	"github.com/strakefs/strake/fs/auth"
	"github.com/strakefs/strake/fs/status"
)

// Tokens lists the tokens that are valid, those that expire first before the others.
func (a *Authority) Tokens() []auth.ListedToken {
	a.mu.Lock()
	defer a.mu.Unlock()
	now, list := a.o.Now(), []auth.ListedToken{}
	joined := a.joinedLocked()
	for digest, t := range a.tokens {
		if a.isValid(t, now) {
			list = append(list, t.listed(digest, joined[digest]))
		}
	}
	slices.SortFunc(list, func(a, b auth.ListedToken) int { return cmp.Or(a.Expires.Compare(b.Expires), cmp.Compare(a.ID, b.ID)) })
	return list
}

// joinedLocked names the nodes that have shown each token, by its digest.
func (a *Authority) joinedLocked() map[string][]string {
	joined := map[string][]string{}
	for _, n := range a.nodes {
		for _, digest := range n.Tokens {
			joined[digest] = append(joined[digest], n.Name)
		}
	}
	return joined
}

func (t *token) listed(digest string, joined []string) auth.ListedToken {
	slices.Sort(joined)
	return auth.ListedToken{
		ID: auth.TokenID(digest), Roles: t.Roles.String(), Root: t.Root, Name: t.Name, Expires: t.Expires, By: t.By, Joined: joined,
	}
}

// RevokeToken withdraws the token of an ID. The nodes that have joined with it stay. It waits for the disk.
func (a *Authority) RevokeToken(ctx context.Context, id string) (revoked []auth.ListedToken, err error) {
	err = a.change(ctx, func(now time.Time) (edits, error) {
		list := edits{}
		for digest, t := range a.tokens {
			if auth.TokenID(digest) == strings.ToLower(id) && !now.After(t.Expires) {
				list[prefixToken+digest] = nil
				revoked = append(revoked, t.listed(digest, a.joinedLocked()[digest]))
			}
		}
		if len(list) == 0 {
			return nil, status.Errorf(status.NotExist, "no valid token has the ID %.20q: see strake token list", id)
		}
		return list, nil
	})
	return revoked, err
}
