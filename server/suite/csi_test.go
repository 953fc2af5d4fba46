package suite

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sys/unix"
	"google.golang.org/grpc/codes"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/virtual"
)

// wantRoom has a pod write a file until it is refused. The first 64 KiB are on the MDT, and are charged only once.
func wantRoom(t *testing.T, path string, bytes int) {
	t.Helper()
	const piece = 64 << 10
	written, err := writeAs(t, podUID, path, piece, 4*bytes)
	is(t, "a write to the full volume", err, unix.EDQUOT)
	if written < bytes-piece || written > bytes+2*piece {
		t.Errorf("%d bytes fit into %s, want %d", written, path, bytes)
	}
}

func TestCSIVolumeHasItsSize(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{clients: 2, extra: twoDomains()})
	controller := startCSIDriver(t, c, c.dirs()[0], "--service=controller")
	host := startCSIDriver(t, c, c.dirs()[1], "--service=node")
	wantGRPC(t, host.create(t, "v", 8<<20), codes.Unimplemented, "")
	c.lfs(t, "setquota", "-P", "-b", "1M", "-B", "2M", c.mnt)

	must(t, controller.create(t, "v", 8<<20))
	target := host.publish(t, "v")
	wantRoom(t, target+"/first", 8<<20)
	must(t, fsyncPath(target+"/first"))
	must(t, controller.expand(t, "v", 12<<20))
	must(t, controller.expand(t, "v", 1<<20))
	usage, err := host.usage(t, "v", target)
	must(t, err)
	if usage.Total != 24<<20 || usage.Used < 15<<20 || usage.Used+usage.Available != usage.Total {
		t.Errorf("two copies of 8 MiB in a volume of 12 MiB: %v", usage)
	}
	wantRoom(t, target+"/second", 4<<20)

	first := controller.project(t, "v")
	must(t, host.unpublish(t, "v", target))
	must(t, controller.delete(t, "v"))
	controller.awaitOnly(t)
	must(t, controller.create(t, "v", 1<<57, "copies=3"))
	if second := controller.project(t, "v"); first != csiFirstProject || second != first+1 {
		t.Errorf("the projects are %d and %d", first, second)
	}
}

func TestCSIVolumeStaysDynamicThroughCopiesOfAttributes(t *testing.T) {
	need(t, "rsync")
	c := newCluster(t, layoutAll, clusterOptions{})
	d := startCSIDriver(t, c, c.mnt)
	must(t, d.create(t, "v", 1<<20))
	must(t, d.create(t, "other", 1<<20))
	shell(t, d.root, "mkdir ../data")
	lfsCopy := c.toolBinary(t) + " lfs copy "
	for i, command := range []string{lfsCopy + "../data v", lfsCopy + "other v", "rsync -aX ../data/ v", "cp -aT other v"} {
		shell(t, d.root, command)
		if err := d.expand(t, "v", int64(i+2)<<20); err != nil {
			t.Fatalf("after %s: %v", command, err)
		}
	}
	must(t, d.delete(t, "v"))
	d.awaitOnly(t, "other")
}

func TestCSIUnprivilegedRootKeepsToTheSize(t *testing.T) {
	need(t, "setpriv", "chattr", "setfattr")
	c := newCluster(t, layoutAll, clusterOptions{})
	d := startCSIDriver(t, c, c.mnt)
	must(t, d.create(t, "v", 1<<20))
	target := d.publish(t, "v")
	const asPod = "env LC_ALL=C setpriv --inh-caps=-all --bounding-set=-all,+chown,+dac_override,+fowner,+fsetid "
	for command, want := range map[string]string{
		"dd if=/dev/zero of=f bs=64k count=32": "quota exceeded",
		"chattr -P .":                          "not permitted",
		"chattr -p 0 .":                        "not permitted",
		"setfattr -x trusted.csi.volume .":     "not permitted",
	} {
		if out, _ := output(target, strings.Fields(asPod+command)...); !strings.Contains(out, want) {
			t.Errorf("%s: %q, want %q", command, out, want)
		}
	}
}

func TestCSIParametersChooseTheLayout(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{servers: 3})
	mds := []string{"mds"}
	c.mustLctl(t, mds, "pool_new", "strake.fast")
	c.mustLctl(t, mds, "pool_add", "strake.fast", "OST[1-2]")
	d := startCSIDriver(t, c, c.mnt)
	for _, test := range []struct {
		name, setParam, parameters string
		copies                     int64
		want                       string // of the component of a new file that has its byte at 17 MiB
	}{
		{"plain", "", "", 1, "1 x 4 MiB, code 0+0, pool "},
		{"striped", "", "stripeCount=-1 stripeSize=1Mi pool=fast", 1, "2 x 1 MiB, code 0+0, pool fast"},
		{"mirrored", "", "copies=3 stripeSize=8Mi", 3, "1 x 8 MiB, code 0+0, pool "},
		{"coded", "", "erasureCode=2+1", 2, "2 x 4 MiB, code 2+1, pool "},
		{"coded-by-default", "lod.*.default_ec=2+1", "pool=fast", 2, "2 x 4 MiB, code 2+1, pool fast"},
		{"scratch", "lod.*.default_copies=2", "copies=1 stripeCount=3", 1, "3 x 4 MiB, code 0+0, pool "},
		{"plain", "", "", 1, "1 x 4 MiB, code 0+0, pool "}, // It keeps the defaults of its time.
	} {
		if test.setParam != "" {
			c.mustLctl(t, mds, "set_param", test.setParam)
		}
		must(t, d.create(t, test.name, 4<<20, strings.Fields(test.parameters)...))
		d.wantLimit(t, test.name, test.copies*4<<20)
		file := strings.TrimSpace(shell(t, d.publish(t, test.name), `mktemp -p "$(mktemp -d -p "$PWD")"`))
		encoded := make([]byte, virtual.ValueMax)
		size, err := unix.Getxattr(file, virtual.Layout, encoded)
		must(t, err)
		var l layout.Layout
		must(t, l.Decode(encoded[:size]))
		for l.Components[0].Extent.End <= 17<<20 {
			l.Components = l.Components[1:]
		}
		part := l.Components[0]
		got := fmt.Sprintf("%d x %d MiB, code %v, pool %s", part.StripeCount, part.StripeSize>>20, part.Code, part.Pool)
		if got != test.want || int64(max(len(part.Mirrors), 1)) != test.copies {
			t.Errorf("%s: %s in %d mirrors, want %s in %d", test.name, got, len(part.Mirrors), test.want, test.copies)
		}
	}
	wantGRPC(t, d.create(t, "plain", 4<<20, "copies=2"), codes.AlreadyExists, "other parameters")
	wantGRPC(t, d.create(t, "bad", 4<<20, "pool=slow"), codes.InvalidArgument, "lfs pool_list")
	wantGRPC(t, d.create(t, "bad", 4<<20, "stripes=2"), codes.InvalidArgument, "stripeCount")
	wantGRPC(t, d.create(t, "bad", 4<<20, "stripeCount=1"), codes.InvalidArgument, "needs at least 2")
	d.awaitOnly(t, "coded", "coded-by-default", "mirrored", "plain", "scratch", "striped")
}

func TestCSIStaticVolumes(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{})
	d := startCSIDriver(t, c, c.mnt)
	must(t, d.create(t, "v", 1<<20))
	shell(t, d.root, "mkdir -p data/images && cp /bin/true data/images && echo old > v/f && cp -a v copy")
	c.makeSnapshot(t, "monday")
	const past = ".snapshots/monday/v"

	for _, id := range []string{"data", "data/images", "copy", past} {
		wantGRPC(t, d.delete(t, id), codes.InvalidArgument, "is static")
		wantGRPC(t, d.expand(t, id, 2<<20), codes.InvalidArgument, "is static")
	}
	wantGRPC(t, d.create(t, "data", 1<<20), codes.AlreadyExists, "has not made")
	d.wantLimit(t, "v", 1<<20)

	images := d.publish(t, "data/images", "ro,noexec")
	is(t, "a write with ro", os.WriteFile(images+"/new", nil, 0o644), unix.EROFS)
	is(t, "a program with noexec", unix.Access(images+"/true", unix.X_OK), unix.EACCES)
	must(t, d.publishAt(t, "data/images", images, "noexec", "ro"))
	wantGRPC(t, d.publishAt(t, "data/images", images), codes.AlreadyExists, "other options")
	wantGRPC(t, d.publishAt(t, "v", images, "ro,noexec"), codes.AlreadyExists, "another mount")
	_, err := d.usage(t, "v", images)
	wantGRPC(t, err, codes.NotFound, "not published")

	shell(t, d.publish(t, "v"), "echo new > f && grep -q old .snapshots/monday/f")
	monday := d.publish(t, past, "ro")
	must(t, d.publishAt(t, past, monday, "ro"))
	shell(t, bindIntoContainer(t, monday), "grep -q old f")
	_, err = d.usage(t, past, monday)
	must(t, err)
	d.wantFaults(t, past, monday)
	c.destroySnapshot(t, "monday")
	must(t, poll(startTimeout, func() error {
		if _, err := d.usage(t, past, monday); !strings.Contains(fmt.Sprint(err), "has been removed") {
			return retry("the statistics of a destroyed snapshot: %v", err)
		}
		return nil
	}))
	d.wantFaults(t, past, monday, "DirectoryGone")
	must(t, d.unpublish(t, past, monday))
}

// bindIntoContainer does with a target what a container runtime does at each start of a container.
func bindIntoContainer(t *testing.T, target string) string {
	t.Helper()
	dir := t.TempDir()
	must(t, unix.Mount(target, dir, "", unix.MS_BIND|unix.MS_REC, ""))
	t.Cleanup(func() { _ = unix.Unmount(dir, unix.MNT_DETACH) })
	return dir
}

func TestCSIStaysInsideItsRoot(t *testing.T) {
	c := newCluster(t, layoutAll, clusterOptions{})
	d := startCSIDriver(t, c, c.mnt)
	must(t, d.create(t, "v", 1<<20))
	shell(t, d.root, `mkdir -p ../outside/sub v/mounted && touch ../outside/kept file $(seq -f v/%g 50)
		ln -s ../outside link && ln -s ../../outside v/link`)
	mounted := d.root + "/v/mounted"
	must(t, unix.Mount(c.mnt+"/outside", mounted, "", unix.MS_BIND, ""))
	t.Cleanup(func() { _ = unix.Unmount(mounted, unix.MNT_DETACH) })
	target := d.newTarget(t)

	for _, id := range []string{"", ".", "..", "../outside", "v/../../outside", c.mnt + "/outside", "v/", csiCounter} {
		wantGRPC(t, d.publishAt(t, id, target), codes.InvalidArgument, "volume")
		wantGRPC(t, d.expand(t, id, 1<<20), codes.InvalidArgument, "volume")
		wantGRPC(t, d.delete(t, id), codes.InvalidArgument, "volume")
	}
	for _, id := range []string{"absent", "file", "link", "link/sub", "v/link", "v/mounted", "v/mounted/sub"} {
		wantGRPC(t, d.publishAt(t, id, target), codes.NotFound, id)
		wantGRPC(t, d.expand(t, id, 1<<20), codes.NotFound, id)
		must(t, d.delete(t, id))
	}
	wantGRPC(t, d.create(t, "link", 1<<20), codes.AlreadyExists, "has not made")
	wantGRPC(t, d.publishAt(t, "v", target, "writeback"), codes.FailedPrecondition, "the host's mount")
	wantGRPC(t, d.publishAt(t, "v", target+"/below"), codes.FailedPrecondition, "--kubelet-dir")
	must(t, os.Symlink(c.mnt+"/outside", target))
	wantGRPC(t, d.publishAt(t, "v", target), codes.InvalidArgument, "no directory")
	wantGRPC(t, d.unpublish(t, "v", c.mnt), codes.InvalidArgument, "no strake volume")

	must(t, d.delete(t, "v"))
	mounted = fmt.Sprintf("%s/.csi-deleted-%d-v/mounted", d.root, csiFirstProject)
	d.process.said(t, "not purged yet", 1)
	shell(t, filepath.Dir(mounted), `test "$(ls)" = mounted`)
	must(t, unix.Unmount(mounted, unix.MNT_DETACH))
	must(t, d.delete(t, "v"))
	d.awaitOnly(t, "file", "link")
	shell(t, c.mnt, "test -e outside/kept && test -d outside/sub")
}

func TestCSIRefusesABadRoot(t *testing.T) {
	need(t, "setpriv")
	c := newCluster(t, layoutAll, clusterOptions{})
	shell(t, c.mnt, "mkdir good project && mkdir -m 777 open")
	c.lfs(t, "project", "-sp", "7", c.mnt+"/project")
	for _, test := range []struct{ root, wrapper, want string }{
		{c.base, "", "is not on a strake mount"},
		{c.mnt + "/absent", "", "mkdir -m 700"},
		{c.mnt + "/open", "", "ordinary users can change"},
		{c.mnt + "/project", "", "passes on project 7"},
		{c.mnt + "/good", "setpriv --bounding-set=-sys_admin --inh-caps=-all", "CAP_SYS_ADMIN"},
	} {
		serve := []string{c.toolBinary(t), "csi", "serve", "--root", test.root, "--socket", c.base + "/csi.sock"}
		out, err := output("", append(strings.Fields("timeout 60 "+test.wrapper), serve...)...)
		if cmdStatus(err) != 1 || strings.Count(out, "\n") != 1 || !strings.Contains(out, test.want) {
			t.Errorf("%s: %v: %s, want one line with %q", test.root, err, out, test.want)
		}
	}
}

func TestCSINodeWithSquashedRoot(t *testing.T) {
	m, lab := withTenant(t)
	controller := startCSIDriver(t, m.cluster, lab)
	must(t, os.Chmod(controller.root, 0o711))
	must(t, controller.create(t, "v", 1<<20))
	host := startCSIDriver(t, m.cluster, m.at[1], "--service=node")
	out, _ := output("", m.toolBinary(t), "csi", "serve", "--root", host.root, "--socket", host.socket)
	if !strings.Contains(out, "does not squash root") {
		t.Errorf("a controller on that mount: %s", out)
	}
	target := host.publish(t, "v")
	_, err := writeAs(t, 500, target+"/f", 64<<10, 2<<20)
	is(t, "a write to the full volume", err, unix.EDQUOT)
	_, err = host.usage(t, "v", target)
	must(t, err)
	must(t, host.unpublish(t, "v", target))
}

func TestCSIDeletedVolumeIsInTheTrash(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{})
	c.mustLctl(t, []string{"mds"}, "set_param", "mdt.*.trash_enabled=1")
	d := startCSIDriver(t, c, c.mnt)
	must(t, d.create(t, "v", 1<<20))
	shell(t, d.root, "mkdir v/sub && echo kept > v/sub/f")
	must(t, d.delete(t, "v"))
	d.awaitOnly(t)
	deleted := fmt.Sprintf("%s/.csi-deleted-%d-v", d.root, csiFirstProject)
	c.lfs(t, "trash", "restore", "--all", "--to", d.root+"/restored", deleted)
	shell(t, d.publish(t, "restored"), "grep -q kept sub/f")
}

func TestCSIControllersShareARootOnSeveralMDTs(t *testing.T) {
	c := newCluster(t, layoutProcesses, clusterOptions{mdts: 3, clients: 2})
	root := c.mnt + "/volumes"
	c.lfs(t, "mkdir", "-c", "-1", root)
	c.lfs(t, "setdirstripe", "-D", "-X", "-1", root)
	drivers := []*csiDriver{startCSIDriver(t, c, c.dirs()[0]), startCSIDriver(t, c, c.dirs()[1])}
	d := drivers[0]
	shell(t, c.mnt, "mkdir foreign")
	c.lfs(t, "project", "-sp", fmt.Sprint(csiFirstProject+1), c.mnt+"/foreign")
	c.lfs(t, "setquota", "-p", fmt.Sprint(csiFirstProject+2), "-B", "1G", c.mnt)
	names := strings.Fields("a b c d e f g h i")
	atOnce := func(request func(d *csiDriver, name string) error) {
		var requests errgroup.Group
		for _, name := range names {
			for _, d := range drivers {
				requests.Go(func() error { return request(d, name) })
			}
		}
		must(t, requests.Wait())
	}

	atOnce(func(d *csiDriver, name string) error { return d.create(t, name, 2<<20) })
	d.awaitOnly(t, names...)
	taken := map[uint32]bool{csiFirstProject + 1: true, csiFirstProject + 2: true}
	mdts := map[string]bool{}
	for _, name := range names {
		project := d.project(t, name)
		if taken[project] {
			t.Errorf("%s has the project %d of another", name, project)
		}
		taken[project] = true
		mdts[c.lfs(t, "getdirstripe", "-m", filepath.Join(root, name))] = true
		d.wantLimit(t, name, 2<<20)
		target := drivers[1].publish(t, name)
		shell(t, target, "mkdir -p -m 777 x/y/z && cd x && seq 40 | xargs touch")
		wantRoom(t, target+"/x/y/z/f", 2<<20)
		must(t, drivers[1].unpublish(t, name, target))
	}
	if len(mdts) < 2 {
		t.Errorf("all volumes are on one MDT: %v", mdts)
	}
	atOnce(func(d *csiDriver, name string) error { return d.delete(t, name) })
	d.awaitOnly(t)
	for _, d := range drivers {
		if d.process.count("WARN") > 0 {
			t.Errorf("%s has logged a warning", d.process.name)
		}
	}
}
