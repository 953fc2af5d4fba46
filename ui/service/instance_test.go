package service

import (
	"os"
	"path/filepath"
	"reflect"
	"strings"
	"testing"

	"github.com/strakefs/strake/server/config"
)

func TestInstance(t *testing.T) {
	t.Chdir("/usr")
	for _, tc := range []struct {
		name, given, settings, refused string
		has, lacks                     []string
	}{
		{name: "server", settings: "{role: 'mds,oss', data: [mdt=m, 'ost=/srv/a: #b'], backup-dir: /b}",
			has:   []string{"strake@mds-oss.service", "User=strake", `ReadWritePaths="-/usr`, `ReadWritePaths="-/b"`, `Wants=srv-a:\x20\x23b.mount srv.mount`, `ExecStart="/opt/strake" `},
			lacks: []string{"Requires"}},
		{name: "one disk", settings: "{role: mds, data: m}", has: []string{`RequiresMountsFor="/usr/m"`, `ReadWritePaths="/usr/m"`, " time-sync.target"}},
		{name: "mounting", settings: "{role: all, data: /home/d, mount: /mnt/a}", has: []string{"/dev/fuse", "Before=remote-fs.target", "After=mnt.mount"},
			lacks: []string{"User=", "ReadWritePaths", "\nProtect", "\nPrivate"}},
		{name: "home", settings: "{role: mds, data: /home/d}", refused: "hides home folders"},
		{name: "line in a path", settings: `{role: mds, data: "/a\nUser"}`, refused: "a unit needs"},
		{name: "empty folder", settings: `{role: mds, data: ""}`, refused: "no folder name"},
		{name: "path as a name", given: "../x", settings: "{role: mds, data: /a}", refused: "--name"},
	} {
		t.Run(tc.name, func(t *testing.T) {
			s, err := config.ParseFile("flags", []byte(tc.settings))
			if err != nil {
				t.Fatal(err)
			}
			in, err := newInstance(tc.given, "/opt/strake", s)
			if err != nil || tc.refused != "" {
				if err == nil || tc.refused == "" || !strings.Contains(err.Error(), tc.refused) {
					t.Fatalf("%v, want %q", err, tc.refused)
				}
				return
			}
			all := in.unit().path + in.unit().text + in.dropIn().text
			for _, want := range tc.has {
				if !strings.Contains(all, want) {
					t.Errorf("no %q in %s", want, all)
				}
			}
			for _, bad := range tc.lacks {
				if strings.Contains(all, bad) {
					t.Errorf("%q in %s", bad, all)
				}
			}
			s, _ = config.ParseFile("file", []byte(configText(in.settings)))
			if cfg, err := config.New(s); err != nil || !reflect.DeepEqual(cfg, in.cfg) {
				t.Errorf("the file says %+v, %v; the flags %+v", cfg, err, in.cfg)
			}
		})
	}
}

func TestUnitsAreOrderedByRoleWhateverTheirNames(t *testing.T) {
	dir := t.TempDir()
	for name, text := range map[string]string{
		"meta": "{role: mds, data: /m}", "oss2": "{role: oss, data: /o, mgs: a}", "home": "{role: client, mount: /h, mgs: a}", "broken": "{role: x}",
	} {
		if err := os.WriteFile(filepath.Join(dir, name+".yaml"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	settings, err := config.ReadFile(filepath.Join(dir, "oss2.yaml"))
	if err != nil {
		t.Fatal(err)
	}
	in, err := newInstance("oss2", packaged, settings)
	if err != nil {
		t.Fatal(err)
	}
	got := strings.Fields(in.ordering(hostNodes(dir)))
	want := []string{
		"After=strake@all.service", "Before=strake@home.service", "After=strake@mds.service", "After=strake@mds-oss.service",
		"After=strake@meta.service",
	}
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}

func TestExampleIsValid(t *testing.T) {
	s, err := config.ReadFile("../../assets/package/example.yaml")
	if err == nil {
		_, err = config.New(s)
	}
	if err != nil {
		t.Error(err)
	}
}
