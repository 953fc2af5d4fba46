package server

import (
	"log/slog"
	"testing"

	"github.com/strakefs/strake/fs/rpc"
	"github.com/strakefs/strake/fs/stats"
)

func TestRequestLimitsFollowTheMemory(t *testing.T) {
	for _, tc := range []struct {
		name                                  string
		memory                                uint64
		serverMemory, nodeMemory, connections string
	}{
		{name: "unknown", memory: 0, serverMemory: "16384", nodeMemory: "1024", connections: "20000"},
		{name: "large", memory: 64 << 30, serverMemory: "16384", nodeMemory: "1024", connections: "20000"},
		{name: "small", memory: 1 << 30, serverMemory: "341", nodeMemory: "256", connections: "4096"},
		{name: "tiny", memory: 64 << 20, serverMemory: "32", nodeMemory: "32", connections: "4096"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			reg := stats.NewRegistry()
			s := rpc.NewServer(rpc.ServerOptions{Log: slog.New(slog.DiscardHandler), Stats: reg, MaxConns: 20000})
			defer s.Close(t.Context())
			if err := fitRequestLimits(reg, tc.memory); err != nil {
				t.Fatal(err)
			}
			got := map[string]string{}
			err := reg.Walk("rpc.server.max_*", func(e stats.Entry) error {
				got[e.Path] = e.Text()
				return nil
			})
			if got["rpc.server.max_memory_mb"] != tc.serverMemory {
				t.Errorf("%v, want %s MiB for the server", got, tc.serverMemory)
			}
			if err != nil || got["rpc.server.max_node_memory_mb"] != tc.nodeMemory || got["rpc.server.max_connections"] != tc.connections {
				t.Errorf("%v, %v; want %s MiB and %s connections", got, err, tc.nodeMemory, tc.connections)
			}
		})
	}
}
