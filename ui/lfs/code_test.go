package lfs

import (
	"fmt"
	"strings"
	"syscall"
	"testing"

	"gopkg.in/yaml.v3"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/virtual"
)

// codeSketch has the stripe count, the number of mirrors, the code and the pool of each component on OSTs.
func codeSketch(l *layout.Layout) string {
	full := l.Clone()
	full.Inherit()
	var parts []string
	for _, c := range full.Components {
		if c.Pattern != layout.OnMDT {
			parts = append(parts, strings.TrimSuffix(fmt.Sprintf("%sx%d:%s:%s", countText(c.StripeCount), len(c.Mirrors), codeText(c.Code), c.Pool), ":"))
		}
	}
	return strings.Join(parts, " ")
}

func TestCodesOfADirectory(t *testing.T) {
	m := newMount(t)
	for flags, want := range map[string]string{
		"--ec 4+2":                              "1x3:none 4x3:4+2 4x3:4+2",
		"--ec 2+1 -c 4 -S 1m -p fast":           "1x2:none:fast 4x2:2+1:fast 4x2:2+1:fast",
		"--ec 2+1 -L raid0 -c -1":               "1x2:none -1x2:2+1 -1x2:2+1",
		"-E 1M -c 1 -E 1G --ec 2+1 -c 4 -E eof": "1x2:none 4x2:2+1 4x2:2+1",
		"-E 64K -L mdt -E eof -z 64M --ec 4+2":  "4x3:4+2 4x3:4+2",
		"-E 1M --ec 2+2 -E eof --ec none -c 1":  "2x3:2+2 1x3:none",
		"-E 1M --ec 2+1 -E eof --ec 8+1 -c 0":   "2x2:2+1 8x2:8+1",
		"--ec none":                             "1x2:none 3x2:none 3x2:none",
		"-N3":                                   "1x3:none 3x3:none 3x3:none",
		"--ec 4+3":                              "is no erasure code",
		"--ec 4+2 -N3":                          "--ec and -N exclude each other",
		"--ec 4+2 -C 8":                         "--ec and overstriping exclude each other",
		"-E 1M --ec 4+2 -E eof -C 8":            "--ec and overstriping exclude each other",
		"-E 64K -L mdt --ec 4+2 -E eof":         "--ec is for components on OSTs",
		"--ec 4+2 -L mdt":                       "--ec is for components on OSTs",
		"--ec 4+2 -c 3":                         "needs at least 4 stripes",
		"--ec 4+2 -i 1":                         "describe them with -E",
		"-E 1M --ec 2+1 -E eof --ec 2+2":        "differ in M",
		"--ec 4+2 --copy /":                     "such as --ec",
	} {
		t.Run(flags, func(t *testing.T) {
			lfs(t, "setstripe", "--ec", "3+1", m.dir)
			if _, errs, code := lfs(t, strings.Fields("setstripe "+flags+" "+m.dir)...); code != 0 {
				if code != exitUsage || !strings.Contains(errs, want) {
					t.Errorf("status %d: %s, want %s", code, errs, want)
				}
				return
			}
			l, err := getLayout(m.dir)
			if err != nil || codeSketch(l) != want {
				t.Fatalf("%v: %s, want %s", err, codeSketch(l), want)
			}
			out, _, _ := lfs(t, "getstripe", "-dy", m.dir)
			if l, err = parseLayout([]byte(out)); err != nil || codeSketch(l) != want {
				t.Errorf("through YAML: %v, %+v\n%s", err, l, out)
			}
		})
	}
}

func TestACodeThatDoesNotFit(t *testing.T) {
	const warning = "lfs setstripe: MNT: warning: the erasure code 2+1 needs 3 failure domains, and %s has 2: files stay mirrored until it has enough\n"
	m := newMount(t)
	m.want(t, 0, "", "", "setstripe", "--ec", "2+1", "MNT")
	m.want(t, 0, "", fmt.Sprintf(warning, "the pool fast"), "setstripe", "--ec", "2+1", "-p", "fast", "MNT")
	info := fourTargets()
	info.Targets[1].Domain, info.Targets[2].Domain, info.Targets[3].Domain = 7, 7, 8
	m.setJSON(t, virtual.About, info)
	m.want(t, 0, "", fmt.Sprintf(warning, "the file system"), "setstripe", "--ec", "2+1", "MNT", "MNT")
	m.want(t, 0, "2+1\n", "", "getstripe", "--ec", "MNT")

	for _, errno := range []syscall.Errno{syscall.EINVAL, syscall.EOPNOTSUPP} {
		m.mu.Lock()
		m.refuse = errno
		m.mu.Unlock()
		if _, errs, code := lfs(t, "setstripe", "--ec", "2+1", m.dir); code != 1 || !strings.Contains(errs, "a version with erasure coding") {
			t.Errorf("%v: status %d, %s", errno, code, errs)
		}
	}
}

// codedFile is coded as 2+1. It has kept mirror 2 on OST 0 and mirror 1 on OST 1, and its parity is on OST 2.
func codedFile() *layout.Layout {
	l := layout.Plain(2, 1<<20)
	c := &l.Components[0]
	c.SetCode(layout.Code{Data: 2, Parity: 1})
	c.Flags, c.Stripes = layout.FlagInit, []layout.Stripe{{OST: 0}, {OST: 1}}
	c.Copies = []layout.Copy{{Stripe: c.Stripes[0], Mirror: 2}, {Stripe: c.Stripes[1], Index: 1, Mirror: 1}}
	c.Seal = &layout.Seal{Coded: true, Shards: make([]layout.Shard, 2), Objects: []layout.Copy{{Stripe: layout.Stripe{OST: 2}, Index: 2, Mirror: 1}}}
	return &l
}

func TestACodedFile(t *testing.T) {
	m := newMount(t)
	file := m.dir + "/f"
	m.want(t, 0, "", "", "setstripe", "-c", "2", file)
	set := func(change func(c *layout.Component)) {
		l := codedFile()
		change(&l.Components[0])
		m.mu.Lock()
		defer m.mu.Unlock()
		m.root.GetChild("f").Operations().(*node).layout = l.Append(nil)
	}
	says := func(words string, code int, want string) string {
		t.Helper()
		out, errs, got := lfs(t, append(strings.Fields(words), file)...)
		if got != code || strings.Count(out+errs, want) != 1 {
			t.Errorf("lfs %s: status %d, %s%s, want %d, and once %q", words, got, out, errs, code, want)
		}
		return out
	}
	step := func(verb string, r virtual.MirrorResult) { m.setJSON(t, virtual.MirrorQuery{Verb: verb}.Name(), r) }

	set(func(*layout.Component) {})
	says("getstripe --ec", 0, "2+1\n")
	says("getstripe -c", 0, "2\n")
	says("getstripe", 0, "- 1: { l_ost_idx: 1, l_fid: [0x0:0x0:0x0] }\n      lmm_parity:\n      - 0: { l_ost_idx: 2,")
	says("getstripe --mirror-id 2", 0, "lmm_ec_state:      coded")
	says("getstripe --mirror-id 2", 0, "lmm_parity")
	if l, err := parseLayout([]byte(says("getstripe -y", 0, "lmm_parity"))); err != nil || codeSketch(l) != "2x2:2+1" {
		t.Errorf("through YAML: %v, %+v", err, l)
	}
	if out := says("getstripe -y --ec-map", 0, "- { parity: 0, l_ost_idx: 2, l_state: sync }"); yaml.Unmarshal([]byte(out), new([]any)) != nil {
		t.Errorf("--ec-map prints no YAML:\n%s", out)
	}
	says("find --ec 2+1 ! --ec 4+2 ! --ec none --ost 2 --mirror-state ro ! --degraded ! --lost ! --comp-flags stale --ec", 0, file)
	says("find --ec=2+9", 2, "is no erasure code")
	says("mirror extend -N", 1, errHasCode.Error())
	says("mirror delete --mirror-id 1", 1, errHasCode.Error())
	m.want(t, 0, "", "", "mirror", "extend", "-r", "-N=3", file)
	step(virtual.MirrorResync, virtual.MirrorResult{Problem: "it stays mirrored"})
	says("mirror resync --only 1", 1, "it stays mirrored")
	step(virtual.MirrorVerify, virtual.MirrorResult{})
	says("mirror verify -v", 0, "the parity fits the data")
	step(virtual.MirrorVerify, virtual.MirrorResult{Differences: []virtual.MirrorDifference{
		{OST: 2, End: 4096, Coded: true, Parity: true}, {OST: 1, End: 4096, Coded: true, Damaged: true},
	}})
	says("mirror verify --only 1", 1, "chunk [0x0, 0x1000) has parity on OST 2 that does not fit its data")
	says("mirror verify", 1, "has erasure-coded data on OST 1 that is damaged or missing")

	set(func(c *layout.Component) { c.Seal.Shards[1].Lost = true })
	says("getstripe", 0, "l_ost_idx: 1, l_fid: [0x0:0x0:0x0], l_state: lost")
	says("find --degraded ! --lost --mirror-state wp", 0, file)
	info := fourTargets()
	info.Targets[3].State = virtual.Inactive
	m.setJSON(t, virtual.About, info)
	says("find --lost", 0, file)

	set(func(c *layout.Component) { c.Seal.Objects = nil })
	says("getstripe --ec-map", 0, "- { parity: 0, l_state: lost }")

	set(func(c *layout.Component) {
		c.Seal.Coded, c.Seal.Shards, c.Seal.Objects[0].State = false, nil, layout.Syncing
	})
	says("getstripe", 0, "lmm_parity:\n      - 0: { l_ost_idx: 2, l_fid: [0x0:0x0:0x0], l_state: syncing }")
	says("getstripe --ec-map", 0, "ec_state:  coding")
	says("find --mirror-state sp", 0, file)
}

func TestMigrationKeepsWhatACodeGives(t *testing.T) {
	from := layout.DefaultCoded(layout.Code{Data: 4, Parity: 2})
	from.Components[2].StripeCount = 3
	same, plain := templateLike(&from), layout.Plain(2, 1<<20)
	for want, to := range map[string]*layout.Layout{"1x3:none 4x3:4+2 4x3:4+2": &same, "2x3:none": &plain} {
		if got := codeSketch(withMirrorsOf(to, &from)); got != want {
			t.Errorf("%s, want %s", got, want)
		}
	}
}
