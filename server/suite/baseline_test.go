package suite

import (
	"encoding/json"
	"go/ast"
	"go/parser"
	"go/token"
	"io/fs"
	"maps"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/strakefs/strake/fs/wire"
)

// The baselines are the commits that .ci/baseline names and builds from history. Two promises hold towards each: a program written against
// it keeps working, and what it stored opens whole. .ci/apidiff holds the exported Go names; the tests here hold the rest.
const (
	oldestBaseline = "32aa1c4"
	// groupBaseline has replicas, mirrors and the trash.
	groupBaseline = "70912a45"
	// snapshotBaseline has snapshots, erasure coding, accounts, key rotation and clients that restart under programs.
	snapshotBaseline = "14c26792"
)

// baseline returns the binary and the source tree of the oldest baseline.
func baseline(t testing.TB) (bin, src string) { return baselineAt(t, oldestBaseline) }

func baselineAt(t testing.TB, commit string) (bin, src string) {
	t.Helper()
	const noHistory = 3 // exit status of .ci/baseline
	cmd := exec.Command(filepath.Join(moduleRoot(), ".ci", "baseline"), commit)
	var stderr strings.Builder
	cmd.Stderr = &stderr
	out, err := cmd.Output()
	if cmdStatus(err) == noHistory && os.Getenv("CI") != "true" {
		t.Skip(&stderr)
	}
	if err != nil {
		t.Fatalf(".ci/baseline: %v: %s", err, &stderr)
	}
	dir := strings.TrimSpace(string(out))
	return filepath.Join(dir, "strake"), filepath.Join(dir, "src")
}

// baselineCommits lists the baselines, oldest first.
func baselineCommits(t testing.TB) []string {
	return strings.Fields(run(t, "", filepath.Join(moduleRoot(), ".ci", "baseline"), "--list"))
}

// eachBaseline runs a subtest for each baseline.
func eachBaseline(t *testing.T, test func(t *testing.T, bin, src string)) {
	eachBaselineOf(t, baselineCommits(t), test)
}

// eachBaselineOf runs a subtest for each of some baselines.
func eachBaselineOf(t *testing.T, commits []string, test func(t *testing.T, bin, src string)) {
	for _, commit := range commits {
		t.Run(commit, func(t *testing.T) {
			bin, src := baselineAt(t, commit)
			test(t, bin, src)
		})
	}
}

// nameSet holds names that programs rely on.
type nameSet map[string]bool

// stillExist fails for each name of the baseline that is gone. The baseline is known to have at least least names: with fewer, the code
// that collects them is broken.
func stillExist(t testing.TB, what string, least int, old, current nameSet) {
	t.Helper()
	t.Logf("%s: %d in the baseline, %d now", what, len(old), len(current))
	if len(old) < least {
		t.Errorf("%s: found %d in the baseline, want %d at least", what, len(old), least)
	}
	for _, name := range slices.Sorted(maps.Keys(old)) {
		if !current[name] {
			t.Errorf("%s: gone: %s", what, name)
		}
	}
}

// switchBinary makes the named nodes, or all nodes and the tools, run bin from their next start.
func (c *cluster) switchBinary(bin string, nodes ...string) {
	for _, n := range c.nodes {
		if len(nodes) == 0 || slices.Contains(nodes, n.name) {
			n.args[0] = bin
		}
	}
	if len(nodes) == 0 {
		c.tools = bin
	}
}

// storeEveryRecord makes files of every kind and layout, and the records of the MGS, the quota master and the changelog. The function that it
// returns describes all of them.
func storeEveryRecord(t testing.TB, c *cluster) func() []string {
	t.Helper()
	lctl := func(args ...string) string { return c.mustLctl(t, []string{c.nodes[0].name}, args...) }
	lctl("pool_new", "strake.p")
	lctl("pool_add", "strake.p", "OST0001")
	lctl("nodemap_add", "lab")
	lctl("nodemap_add_idmap", "--name", "lab", "--idtype", "uid", "--idmap", "500:1500")
	lctl("set_param", "-P", "osc.*.max_rpcs_in_flight=5")
	tree := filepath.Join(c.mnt, "tree")
	must(t, os.Mkdir(tree, 0o755))
	buildTree(t, c, tree)
	shell(t, tree, "seq 3000000 >default-layout")
	lctl("--device", "strake-MDT0000", "changelog_register", "-u", "reader")
	odd := c.oddTree(t)
	c.lfs(t, "sync", c.mnt)
	return func() []string {
		return slices.Concat(inventory(t, c, tree), []string{odd(), lctl("pool_list", "strake.p"), lctl("get_param", "nodemap.lab.idmap"),
			c.mustLctl(t, []string{c.nodes[len(c.nodes)-1].name}, "get_param", "-n", "osc.*.max_rpcs_in_flight"),
			run(t, c.mnt, c.toolBinary(t), "lfs", "changelog", "strake-MDT0000", "1", "5")}) // The working directory chooses among the host's mounts.
	}
}

// goOn changes the files of buildTree in every way.
func goOn(t testing.TB, tree string) {
	t.Helper()
	shell(t, tree, `echo new >new; ln plain/text again; test "$(stat -c %h again)" = 4; echo more >>plain/text; test "$(tail -n1 third)" = more
		seq 400000 >>striped; test "$(tail -n1 striped)" = 400000; truncate -s 10 two; mv acl shared; rm -r plain sparse`)
}

// TestDataOfTheBaselineOpensWhole: this build starts on the data directories and certificates that the baseline left, and shows what the
// baseline showed.
func TestDataOfTheBaselineOpensWhole(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name, layout string
		crash        bool
	}{
		{name: "stopped", layout: layoutAll},
		{name: "killed", layout: layoutProcesses, crash: true},
	} {
		t.Run(tc.name, func(t *testing.T) {
			old, _ := baseline(t)
			current, err := strakeBinary()
			must(t, err)
			c := newCluster(t, tc.layout, clusterOptions{osts: 4, binary: old})
			c.tools = old
			describe := storeEveryRecord(t, c)
			want := describe()
			if tc.crash {
				c.node(t, "client").terminate(t) // Else the servers would wait for it in their recovery.
				for _, name := range []string{"mds", "oss0", "oss1"} {
					c.node(t, name).kill(t)
				}
			}
			must(t, c.stop())
			c.switchBinary(current)
			c.restart(t)
			compareInventory(t, 0, describe(), want)
			goOn(t, filepath.Join(c.mnt, "tree"))
		})
	}
}

// TestBackupOfTheBaselineIsRestored: this build restores an MDT from a backup that the baseline wrote.
func TestBackupOfTheBaselineIsRestored(t *testing.T) {
	t.Parallel()
	eachBaseline(t, restoreBackupOf)
}

func restoreBackupOf(t *testing.T, old, _ string) {
	current, err := strakeBinary()
	must(t, err)
	c := newCluster(t, layoutProcesses, clusterOptions{binary: old})
	c.tools = old
	describe := c.oddTree(t)
	want := describe()
	c.node(t, "client").terminate(t)
	backup, mdt := filepath.Join(c.base, "backup"), c.node(t, "mds").data[0]
	c.mustLctl(t, []string{"mds"}, "backup", "strake-MDT0000", backup)
	must(t, c.stop())
	must(t, os.RemoveAll(mdt))
	run(t, "", current, "restore", backup, "--data", mdt)
	c.switchBinary(current)
	c.restart(t)
	if got := describe(); got != want {
		t.Errorf("restored:\n%s\nbacked up:\n%s", got, want)
	}
}

// TestClientOfTheBaselineWorksOnNewServers: a mount of the baseline outlives the upgrade of its servers under load, and then shares
// files with a mount of this build.
func TestClientOfTheBaselineWorksOnNewServers(t *testing.T) {
	t.Parallel()
	old, _ := baseline(t)
	current, err := strakeBinary()
	must(t, err)
	c := newCluster(t, layoutProcesses, clusterOptions{osts: 4, clients: 2, binary: old})
	c.tools = old
	load := newShifts(t, c, 0)
	load.workFor(0)
	for _, name := range []string{"mds", "oss0", "oss1", "client1"} {
		n := c.node(t, name)
		if n.mnt != "" {
			load.rest(1)
		}
		n.terminate(t)
		c.switchBinary(current, name)
		n.again(t)
		must(t, c.waitMounted())
		load.workFor(0)
	}
	load.rest(0, 1)
	load.verifyEverywhere("on the new servers")

	trees := []string{filepath.Join(c.dirs()[0], "tree"), filepath.Join(c.dirs()[1], "tree")}
	must(t, os.Mkdir(trees[0], 0o755))
	buildTree(t, c, trees[0])
	c.oddTree(t)()
	c.lfs(t, "sync", c.mnt)
	want := inventory(t, c, trees[0])
	c.tools = current
	got := inventory(t, c, trees[1])
	for i := range got {
		got[i] = strings.ReplaceAll(got[i], trees[1], trees[0]) // A layout is headed by its file's path.
	}
	compareInventory(t, 0, got, want)
	goOn(t, trees[0])
	for _, n := range c.nodes {
		if log, err := os.ReadFile(n.log); err != nil || strings.Contains(string(log), "evicted: ") || strings.Contains(string(log), "bad request") {
			t.Errorf("%s has evicted or refused somebody (%v):\n%s", n.name, err, log)
		}
	}
}

// TestClientOfTheBaselineIsRefusedMirroredFiles: it would write one copy only. Names, sizes and files of one copy work as before.
func TestClientOfTheBaselineIsRefusedMirroredFiles(t *testing.T) {
	t.Parallel()
	old, _ := baseline(t)
	c := newCluster(t, layoutProcesses, clusterOptions{clients: 2, extra: map[string]string{"oss1": "--failure-domain=other"}})
	c.node(t, "client1").terminate(t)
	c.switchBinary(old, "client1")
	c.node(t, "client1").again(t)
	must(t, c.waitMounted())
	must(t, os.Mkdir(c.mnt+"/mirrored", 0o755))
	c.lfs(t, "setstripe", "-N2", "-c", "1", c.mnt+"/mirrored")
	shell(t, c.mnt, "head -c 300000 /dev/urandom >mirrored/f; sync mirrored/f")

	dir := c.dirs()[1]
	_, err := os.ReadFile(dir + "/mirrored/f")
	is(t, "open", err, syscall.EOPNOTSUPP)
	is(t, "truncate", os.Truncate(dir+"/mirrored/f", 1), syscall.EOPNOTSUPP)
	is(t, "create", os.WriteFile(dir+"/mirrored/new", nil, 0o644), syscall.EOPNOTSUPP)
	shell(t, dir, `ls -l mirrored; test "$(stat -c %s mirrored/f)" = 300000; test "$(stat -c %b mirrored/f)" -lt 1000; mv mirrored/f g; rm g
		seq 100000 >plain; test "$(tail -n1 plain)" = 100000`)
	if log := string(c.node(t, "mds").lastRun()); !strings.Contains(log, "the client is too old to write all copies") {
		t.Errorf("the MDS does not say why:\n%s", log)
	}
}

// TestCommandLineOfTheBaselineExists holds commands, aliases, flags, environment variables and mount options.
func TestCommandLineOfTheBaselineExists(t *testing.T) {
	t.Parallel()
	commits := baselineCommits(t)
	_, src := baselineAt(t, commits[len(commits)-1]) // It has all mount options of the older ones.
	text, err := os.ReadFile(filepath.Join(src, "server/config/mountopt.go"))
	must(t, err)
	var candidates []string
	for _, m := range regexp.MustCompile(`"(\w[\w-]*)"`).FindAllStringSubmatch(string(text), -1) {
		candidates = append(candidates, m[1])
	}
	surface := func(t *testing.T, root string) nameSet {
		overlay, err := json.Marshal(map[string]any{"Replace": map[string]string{
			filepath.Join(root, "surface.go"): filepath.Join(moduleRoot(), "server/suite/testdata/surface/surface.go")}})
		must(t, err)
		dir := t.TempDir()
		must(t, os.WriteFile(dir+"/overlay", overlay, 0o644))
		run(t, root, "env", "CGO_ENABLED=0", "go", "build", "-trimpath", "-buildvcs=false", "-ldflags=-s -w", "-overlay", dir+"/overlay", "-o", dir+"/surface", ".")
		names := nameSet{}
		for line := range strings.Lines(run(t, "", append([]string{dir + "/surface"}, candidates...)...)) {
			names[strings.TrimSpace(line)] = true
		}
		return names
	}
	offered := surface(t, moduleRoot())
	eachBaseline(t, func(t *testing.T, _, src string) {
		released := surface(t, src)
		for _, flag := range []string{"mirror-id", "mirror-index"} { // The oldest baseline knew these flags only to refuse them, with or without a value.
			delete(released, "strake lfs getstripe --"+flag+", needs a value: false")
		}
		stillExist(t, "command line", 900, released, offered)
	})

	current, err := strakeBinary()
	must(t, err)
	for _, args := range [][]string{{"version"}, {"--version"}, {"help"}, {"completion", "bash"}} { // The root command adds these itself.
		run(t, "", append([]string{current}, args...)...)
	}
}

// TestJSONKeysOfTheBaselineExist: for each struct of the baseline that has JSON or YAML keys, some struct still has all of them. Types may so
// be renamed and moved.
func TestJSONKeysOfTheBaselineExist(t *testing.T) {
	t.Parallel()
	eachBaseline(t, compareJSONKeys)
}

func compareJSONKeys(t *testing.T, _, src string) {
	old, current := taggedStructs(t, src), slices.Collect(maps.Values(taggedStructs(t, moduleRoot())))
	if len(old) < 100 {
		t.Errorf("found only %d structs with keys in the baseline", len(old))
	}
	for place, keys := range old {
		hasAll := func(now []string) bool {
			return !slices.ContainsFunc(keys, func(key string) bool { return !slices.Contains(now, key) })
		}
		if !slices.ContainsFunc(current, hasAll) {
			t.Errorf("no struct has all the keys of the one at %s: %q", place, keys)
		}
	}
}

// taggedStructs returns the JSON and YAML keys of each struct in the product's code below root, by the struct's position.
func taggedStructs(t testing.TB, root string) map[string][]string {
	t.Helper()
	structs, positions := map[string][]string{}, token.NewFileSet()
	collect := func(n ast.Node) bool {
		s, ok := n.(*ast.StructType)
		if !ok {
			return true
		}
		place := positions.Position(s.Pos()).String()
		for _, field := range s.Fields.List {
			if field.Tag == nil {
				continue
			}
			tag, _ := strconv.Unquote(field.Tag.Value)
			for _, format := range []string{"json", "yaml"} {
				if key, _, _ := strings.Cut(reflect.StructTag(tag).Get(format), ","); key != "" && key != "-" {
					structs[place] = append(structs[place], format+":"+key)
				}
			}
		}
		return true
	}
	for _, top := range []string{"fs", "internal", "server", "store", "ui"} {
		if _, err := os.Stat(filepath.Join(root, top)); top == "internal" && err != nil {
			continue // The oldest baseline has none.
		}
		must(t, filepath.WalkDir(filepath.Join(root, top), func(path string, _ fs.DirEntry, err error) error {
			if err != nil || !strings.HasSuffix(path, ".go") || strings.HasSuffix(path, "_test.go") {
				return err
			}
			file, err := parser.ParseFile(positions, path, nil, parser.SkipObjectResolution)
			if err == nil {
				ast.Inspect(file, collect)
			}
			return err
		}))
	}
	return structs
}

// TestParametersRoutesAndMetricsOfTheBaselineExist compares what a process with every role offers after the same work.
func TestParametersRoutesAndMetricsOfTheBaselineExist(t *testing.T) {
	t.Parallel()
	current, err := strakeBinary()
	must(t, err)
	is := offeredBy(t, current)
	eachBaseline(t, func(t *testing.T, old, _ string) {
		was := offeredBy(t, old)
		stillExist(t, "parameters", 300, anyRequest(was.parameters), anyRequest(is.parameters))
		stillExist(t, "routes", 500, was.routes, is.routes)
		stillExist(t, "metrics", 300, anyRequest(was.metrics), anyRequest(is.metrics))
	})
}

// anyRequest replaces the name of each request that this build knows by "*". A request has figures from its first use on, and
// which ones the same work needs depends on timing.
func anyRequest(names nameSet) nameSet {
	var requests []string
	for op := range wire.Op(0x1000) {
		if op.Known() {
			requests = append(requests, op.String())
		}
	}
	figure := regexp.MustCompile(`((?:mdc|osc|osp|mgc|rpc|server|MGS|osc-MDT0000)[._]stats[._])(?:` + strings.Join(requests, "|") + `)($|_seconds)`)
	general := nameSet{}
	for name := range names {
		general[figure.ReplaceAllString(name, "$1*$2")] = true
	}
	return general
}

// offer is what a running node offers to programs.
type offer struct{ parameters, routes, metrics nameSet }

func offeredBy(t *testing.T, bin string) offer {
	c := newCluster(t, layoutAll, clusterOptions{clients: 2, binary: bin}) // With a second client the node listens, and has an authority.
	c.tools = bin
	n := c.node(t, "all")
	c.mustLctl(t, []string{"all"}, "pool_new", "strake.p")
	c.mustLctl(t, []string{"all"}, "nodemap_add", "lab")
	c.oddTree(t)()
	must(t, poll(startTimeout, func() error { // Shares of processor time exist from the second sample of the host on.
		if !strings.Contains(scrape(t, n.http), "strake_host_cpu_iowait_permille") {
			return retry("the host has not been sampled twice")
		}
		return nil
	}))
	o := offer{nameSet{}, nameSet{}, nameSet{}}

	// Data directories, mounts and exports have random names.
	instance := regexp.MustCompile(`strake-suite-\d+|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}|[0-9a-f]{16}`)
	device := regexp.MustCompile(`^(host\.(?:net|disk)\.)[^./]+`) // Other tests add and remove the host's links and loop disks.
	for name := range strings.Lines(c.mustLctl(t, []string{"all"}, "list_param", "-F", "-R", "*")) {
		name = instance.ReplaceAllString(strings.TrimSpace(name), "*")
		name = device.ReplaceAllString(name, "$1*")
		o.parameters[name] = true // with "=" if it can be set
		o.parameters[strings.TrimSuffix(name, "=")] = true
	}

	label := regexp.MustCompile(`[{,](\w+)="`)
	for line := range strings.Lines(scrape(t, n.http)) {
		if typed, ok := strings.CutPrefix(line, "# TYPE "); ok {
			o.metrics[strings.TrimSpace(typed)] = true
		} else if name, _, labeled := strings.Cut(line, "{"); labeled && line[0] != '#' {
			for _, m := range label.FindAllStringSubmatch(line, -1) {
				o.metrics[name+"{"+m[1]+"}"] = true
			}
		}
	}

	for _, path := range []string{"/", "/healthz", "/readyz", "/metrics"} {
		reply, err := http.Get("http://" + n.http + path)
		must(t, err)
		must(t, reply.Body.Close())
		o.routes["GET "+path+" "+reply.Status] = true
	}
	reply, err := http.Get("http://" + n.http + "/api/v1/openapi.json")
	must(t, err)
	defer reply.Body.Close()
	var api map[string]any
	must(t, json.NewDecoder(reply.Body).Decode(&api))
	flattenOpenAPI(o.routes, "", api["paths"], api["components"].(map[string]any)["schemas"].(map[string]any))
	return o
}

// flattenOpenAPI adds a name for each route, query parameter and typed JSON key below v. It resolves references, because the names of schemas
// are those of unexported Go types.
func flattenOpenAPI(names nameSet, path string, v any, schemas map[string]any) {
	names[path] = true
	switch v := v.(type) {
	case map[string]any:
		if ref, ok := v["$ref"].(string); ok {
			name := ref[strings.LastIndexByte(ref, '/')+1:]
			rest := maps.Clone(schemas)
			delete(rest, name) // A type may hold itself.
			flattenOpenAPI(names, path, schemas[name], rest)
			return
		}
		if name, ok := v["name"].(string); ok { // of a parameter
			path += " " + name
		}
		for key, below := range v {
			if _, text := below.(string); !text || key != "summary" && key != "description" {
				flattenOpenAPI(names, path+" "+key, below, schemas)
			}
		}
	case []any:
		for _, element := range v {
			flattenOpenAPI(names, path, element, schemas)
		}
	case string:
		names[path+" = "+v] = true
	}
}
