package server_test

import (
	"log/slog"
	"testing"
	"time"

	"github.com/strakefs/strake/fs/auth"
	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/status"
	"github.com/strakefs/strake/server/internal/replica"
)

func TestOnlyHomeOpensTheReplicaStream(t *testing.T) {
	s := newSecured(t)
	open := func(tr rpc.Transport, fsname string) error {
		conn, err := rpc.DialStream(t.Context(), tr, s.mdsO.Config.Listen, fsname, replica.TargetName)
		if err == nil {
			conn.Close()
		}
		return err
	}
	for name, roles := range map[string]rpc.Roles{"a-client": rpc.RoleClient, "an-oss": rpc.RoleOSS, "an-mds": rpc.RoleMDS} {
		if err := open(s.join(name, roles), "strake"); status.Of(err) != status.Refused {
			t.Errorf("%s: %v, want a refusal", name, err)
		}
	}
	g := new(auth.Guard)
	s.allowed("joining", auth.JoinAsReplica(t.Context(), g, auth.Options{FSName: "strake", MGS: s.ossO.Config.MGS, Roles: rpc.RoleMDS, Name: "mds2",
		Token: string(s.token(rpc.RoleMDS)), Dir: t.TempDir(), Timeout: time.Minute, Log: slog.New(slog.DiscardHandler)}))
	s.allowed("a replica", open(rpc.NewTLS(g), "strake"))
	if err := open(rpc.NewTLS(g), "other"); status.Of(err) != status.Refused {
		t.Errorf("another file system: %v, want a refusal", err)
	}
}
