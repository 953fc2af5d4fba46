package treecopy

import (
	"strings"
	"testing"

	"github.com/hanwen/go-fuse/v2/fs"
	"github.com/hanwen/go-fuse/v2/fuse"
)

// foldingNames lowers the names in the requests to a file system.
type foldingNames struct{ fuse.RawFileSystem }

func (f foldingNames) Lookup(cancel <-chan struct{}, h *fuse.InHeader, name string, out *fuse.EntryOut) fuse.Status {
	return f.RawFileSystem.Lookup(cancel, h, strings.ToLower(name), out)
}

func (f foldingNames) Create(cancel <-chan struct{}, in *fuse.CreateIn, name string, out *fuse.CreateOut) fuse.Status {
	return f.RawFileSystem.Create(cancel, in, strings.ToLower(name), out)
}

func (f foldingNames) Mkdir(cancel <-chan struct{}, in *fuse.MkdirIn, name string, out *fuse.EntryOut) fuse.Status {
	return f.RawFileSystem.Mkdir(cancel, in, strings.ToLower(name), out)
}

func (f foldingNames) Rename(cancel <-chan struct{}, in *fuse.RenameIn, from, to string) fuse.Status {
	return f.RawFileSystem.Rename(cancel, in, strings.ToLower(from), strings.ToLower(to))
}

// mountFolding mounts a file system that ignores case on dst. It skips the test where that is not allowed.
func (s sandbox) mountFolding() {
	s.shell("mkdir dst backing")
	root, err := fs.NewLoopbackRoot(s.dir + "/backing")
	if err != nil {
		s.Fatal(err)
	}
	names := foldingNames{fs.NewNodeFS(root, &fs.Options{})}
	server, err := fuse.NewServer(names, s.dir+"/dst", &fuse.MountOptions{DirectMountStrict: true, DisableReadDirPlus: true})
	if err != nil {
		s.Skip("cannot mount: ", err)
	}
	go server.Serve()
	s.Cleanup(func() {
		if err := server.Unmount(); err != nil {
			s.Error(err)
		}
	})
	if err := server.WaitMount(); err != nil {
		s.Fatal(err)
	}
}

func TestNamesThatTheDestinationTakesForOneAreAFailure(t *testing.T) {
	for name, script := range map[string]string{
		"large files":          "seq 50000 >Data; seq 60000 >data",
		"equal size and mtime": "echo 1 >Data; echo 2 >data; touch -r Data data",
		"directories":          "mkdir Data data",
	} {
		t.Run(name, func(t *testing.T) {
			s := newSandbox(t)
			s.mountFolding()
			s.shell("mkdir plain; cd plain; echo >Other")
			s.copy(Options{Source: "plain", Destination: "dst"})
			s.shell("cd plain; " + script)
			for range 2 {
				r := s.run(Options{Source: "plain", Destination: "dst"})
				if !strings.Contains(strings.Join(r.failures, "\n"), "ignores case") {
					t.Errorf("%+v", r)
				}
			}
		})
	}
}

func TestNamesMayDifferOnlyInCase(t *testing.T) {
	s := newSandbox(t)
	s.shell("mkdir plain; cd plain; echo 1 >A; echo 2 >a; echo 3 >B; ln B b")
	s.copy(Options{Source: "plain", Destination: "dst"})
	s.wantTree("dst", s.describe("plain"))
}
