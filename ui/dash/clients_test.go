package dash

import (
	"testing"

	"github.com/strakefs/strake/fs/stats"
)

func TestClientsShowWhatIsDeferred(t *testing.T) {
	f, reg := &fabric{}, stats.NewRegistry()
	for _, prefix := range []string{"llite.strake-0.writeback_", "llite.strake-1.writeback_"} {
		for i, name := range []string{"changes", "bytes", "inodes"} {
			reg.Gauge(prefix+name, "A gauge.").Add(int64(i + 1))
		}
		reg.Counter(prefix+"batches", "A counter.").Add(4)
		reg.Counter(prefix+"recalls", "A counter.").Add(5)
	}
	home := f.join(t, Self{Name: "mds:x", Host: "mds", Home: true}, stats.NewRegistry(), nil)
	f.join(t, Self{Name: "with:/a", Host: "with", Mounts: []string{"/a", "/b"}}, reg, nil)
	f.join(t, Self{Name: "without:/a", Host: "without", Mounts: []string{"/a"}}, stats.NewRegistry(), nil)
	var v clientsView
	waitFor(t, "the MDS knows both clients", func() bool {
		home.feed.cluster.gather(t.Context(), 0, true)
		v = clientsView{}
		return ask(t, home, "GET", "/api/v1/clients", "", &v) == 200 && len(v.Clients) == 2
	})
	want := writebackView{Changes: 2, Bytes: 4, Inodes: 6, Batches: 8, Recalls: 10}
	for _, c := range v.Clients {
		if w := c.Writeback; (w != nil) != (c.Host == "with") || w != nil && *w != want {
			t.Errorf("%s: %+v", c.Host, w)
		}
	}
}
