package auth

import (
	"context"
	"errors"
)

// JoinAsReplica trades the token for a credential of home, with which a new replica asks to be taken in. Nothing is written: a replica gets the
// authority's key, and makes its further credentials itself.
func JoinAsReplica(ctx context.Context, g *Guard, o Options) error {
	k := &Keeper{o: o, guard: g, replica: true}
	k.SetMGS(o.MGS)
	token, err := o.token()
	if err != nil {
		return err
	}
	if token == nil {
		return Outside{errors.New("a new replica needs a token: run strake token create --role mds on a running MDS, and give what it prints with --token")}
	}
	c, err := k.obtain(ctx, nil, token)
	if err == nil {
		g.SetCredential(c)
	}
	return err
}
