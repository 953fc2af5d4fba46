package cluster_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/strakefs/strake/fs/attr"
	"github.com/strakefs/strake/fs/client"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/mdc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/internal/client/session"
)

// callerTree is a directory tree in which several users make calls through one session, without a kernel.
type callerTree struct {
	m *mount
	// cold drops the session's caches after each call.
	cold bool
	// inodes has all that were made and still have their names. The first is the top, which stays.
	inodes []attr.Attr
}

func newCallerTree(m *mount, name string, cold bool) *callerTree {
	top := attr.Attr{}
	must(m.t, m.files.Make(bg, &root, fid.Root, name, &mdc.Creation{Mode: attr.TypeDir | 0o777}, &top))
	return &callerTree{m: m, cold: cold, inodes: []attr.Attr{top}}
}

func userCaller(uid, gid uint32, groups ...uint32) *mdc.Caller {
	return &mdc.Caller{Cred: attr.Cred{UID: uid, GID: gid, Groups: groups, Umask: 0o002}}
}

// call makes a random call, and describes it with its result.
func (c *callerTree) call(random *rand.Rand) string {
	users := []*mdc.Caller{userCaller(0, 0), userCaller(1000, 100), userCaller(1001, 101, 100), userCaller(1002, 102)}
	who := users[random.IntN(len(users))]
	modes := []uint32{0o700, 0o600, 0o750, 0o640, 0o705, 0o755, 0o777, 0o1777, 0o2775, 0o070}
	mode := modes[random.IntN(len(modes))]
	index := random.IntN(len(c.inodes))
	f := c.inodes[index].FID
	name := fmt.Sprint("n", random.IntN(3))
	xattr := []string{"user.a", "trusted.a"}[random.IntN(2)]
	files := c.m.files
	var a attr.Attr
	var value []byte
	var err error
	verbs := []string{"mkdir", "create", "lookup", "lookup", "chmod", "chown", "setxattr", "getxattr", "getxattr", "unlink"}
	verb := verbs[random.IntN(len(verbs))]
	switch {
	case !c.inodes[index].IsDir() && slices.Contains([]string{"mkdir", "create", "lookup", "unlink"}, verb):
	case index == 0 && (verb == "chmod" || verb == "chown"):
	case verb == "mkdir", verb == "create":
		kind := uint32(attr.TypeFile)
		if verb == "mkdir" {
			kind = attr.TypeDir
		}
		if err = files.Make(bg, who, f, name, &mdc.Creation{Mode: kind | mode}, &a); err == nil {
			c.inodes = append(c.inodes, a)
		}
	case verb == "lookup":
		err = files.Lookup(bg, who, f, name, &a)
	case verb == "chmod":
		err = files.Setattr(bg, who, f, &client.Setting{Valid: attr.ValidMode, Attr: attr.Attr{Mode: mode}}, &a)
	case verb == "chown":
		to := users[random.IntN(len(users))]
		err = files.Setattr(bg, who, f, &client.Setting{Valid: attr.ValidUID | attr.ValidGID, Attr: attr.Attr{UID: to.UID, GID: to.GID}}, &a)
	case verb == "setxattr":
		err = files.Setxattr(bg, who, f, mdc.Xattr{Name: xattr, Value: []byte(name)})
	case verb == "getxattr":
		value, _, err = files.TellXattr(bg, who, f, xattr, nil)
	case files.Lookup(bg, &root, f, name, &a) == nil:
		if err = files.Unlink(bg, who, f, name, a.IsDir()); err == nil {
			c.inodes = slices.DeleteFunc(c.inodes, func(b attr.Attr) bool { return b.FID == a.FID })
		}
	}
	if c.cold {
		c.m.Forget()
	}
	what := fmt.Sprintf("%s by %d on inode %d (%s, %s, %o)", verb, who.UID, index, name, xattr, mode)
	if err != nil {
		return fmt.Sprintf("%s: %v", what, status.Of(err))
	}
	return fmt.Sprintf("%s: mode %o, owner %d:%d, value %q", what, a.Mode, a.UID, a.GID, value)
}

func TestPermissionsAreTheSameColdCachedAndDeferred(t *testing.T) {
	t.Parallel()
	s := newCluster(t, clusterOptions{})
	address := s.mds.Config.Listen
	cold, cached := connect(t, address, session.Options{}), connect(t, address, session.Options{})
	deferred := connect(t, address, session.Options{WriteBack: true})
	seed := testSeed(t)
	for round := range uint64(12) {
		trees := map[string]*callerTree{
			"cached":   newCallerTree(cached, fmt.Sprint("cached", round), false),
			"deferred": newCallerTree(deferred, fmt.Sprint("deferred", round), false),
		}
		reference := newCallerTree(cold, fmt.Sprint("cold", round), true)
		for step := range uint64(150) {
			source := func() *rand.Rand { return rand.New(rand.NewPCG(seed+round, step)) }
			want := reference.call(source())
			for how, tree := range trees {
				if got := tree.call(source()); got != want {
					t.Fatalf("round %d, step %d\n%8s: %s\n    cold: %s", round, step, how, got, want)
				}
			}
		}
	}
}

func TestCachesOfRootServeNoOtherUser(t *testing.T) {
	t.Parallel()
	s := newCluster(t, clusterOptions{})
	for _, writeBack := range []bool{false, true} {
		m := connect(t, s.mds.Config.Listen, session.Options{WriteBack: writeBack})
		var dir, file, found attr.Attr
		must(t, m.files.Make(bg, &root, fid.Root, fmt.Sprint(writeBack), &mdc.Creation{Mode: attr.TypeDir | 0o700}, &dir))
		must(t, m.files.Make(bg, &root, dir.FID, "f", &mdc.Creation{Mode: attr.TypeFile | 0o600}, &file))
		must(t, m.files.Setxattr(bg, &root, file.FID, mdc.Xattr{Name: "user.secret", Value: []byte("x")}))
		must(t, m.files.Lookup(bg, &root, dir.FID, "f", &found))
		_, _, err := m.files.TellXattr(bg, &root, file.FID, "user.secret", nil)
		must(t, err)

		user := userCaller(1000, 1000)
		for _, name := range []string{"f", "absent"} {
			if err := m.files.Lookup(bg, user, dir.FID, name, &found); status.Of(err) != status.Access {
				t.Errorf("write-back %v: the lookup of %s gives %v", writeBack, name, err)
			}
		}
		if value, _, err := m.files.TellXattr(bg, user, file.FID, "user.secret", nil); status.Of(err) != status.Access {
			t.Errorf("write-back %v: the attribute is read as %q, with error %v", writeBack, value, err)
		}
	}
}
