package authority

import (
	"cmp"
	"os"
	"slices"
	"time"

	"github.com/strakefs/strake/fs/auth"
	"github.com/strakefs/strake/fs/rpc"
)

// applicantLifetime is how long a new replica has to join its group. It leaves room for clocks that differ.
const applicantLifetime = time.Hour

// DefaultHomeName is the name of an MDS on this host that was given none.
func DefaultHomeName() string {
	host, _ := os.Hostname() // nameOf does without
	return nameOf(host, rpc.RoleMDS)
}

// Secret is the authority's key and certificate, for its replicas.
func (a *Authority) Secret() []byte { return a.signer.Load().Bytes() }

// IssueHome makes a credential of home from a Secret. A life of 0 is the default.
func IssueHome(secret []byte, name string, life time.Duration) (*auth.Credential, error) {
	signer, err := auth.ParseSigner(secret)
	if err != nil {
		return nil, err
	}
	now := time.Now()
	return signer.Issue(auth.Certificate{Identity: home(name).identity(), Issued: now, Expires: now.Add(cmp.Or(life, defaultLifetime))})
}

// replicaNames are the names of the replicas of the MDS.
func (a *Authority) replicaNames() []string {
	if a.o.Replicas != nil {
		if names := a.o.Replicas(); len(names) > 0 {
			return names
		}
	}
	return []string{a.o.Name}
}

// grantReplica certifies a new replica as home. It gets no record here: its group knows it, and decides whether it may have a replica's name.
func (a *Authority) grantReplica(p *auth.Petition) ([]byte, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	now := a.o.Now()
	p.Roles = rpc.RoleMDS
	t := a.validTokenLocked(p, now)
	if err := checkToken(p, t); err != nil {
		return nil, err
	}
	name := cmp.Or(t.Name, p.Name, nameOf(p.Host, rpc.RoleMDS))
	if err := a.checkNameLocked(name); err != nil && !slices.Contains(a.replicaNames(), name) {
		return nil, err
	}
	a.noteJoin(t, name, "was admitted as a replica")
	return a.signer.Load().Sign(auth.Certificate{Identity: home(name).identity(), Issued: now, Expires: now.Add(applicantLifetime)}, p.Key)
}
