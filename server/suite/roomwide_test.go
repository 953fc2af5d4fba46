package suite

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
)

// TestTortureOnSevenHosts has five replicas, three mirrors and the code 4+2. Every other fault destroys two hosts at once.
func TestTortureOnSevenHosts(t *testing.T) {
	if !soak() && os.Getenv("STRAKE_SUITE_FAULTS") == "" {
		t.Skip("it starts seven hosts: make soak")
	}
	r := newMachineRoom(t, wideRoom, seed(t))
	next, round := r.shuffledKinds(func(faultKind) bool { return true }), 0
	r.torture(envCount(t, "STRAKE_SUITE_FAULTS", 40), func(before []roomFinding) {
		if round++; round%2 == 0 {
			r.inflictOne(next(), before)
		} else {
			r.destroyTwoHosts()
		}
	})
}

// destroyTwoHosts takes two hosts away with all their disks, and replaces them as the manual says. Applications go on meanwhile.
func (r *machineRoom) destroyTwoHosts() {
	t := r.t
	chosen := r.rnd.Perm(len(r.servers))
	lost := []*roomHost{r.servers[chosen[0]], r.servers[chosen[1]]}
	r.logFault(faultKind{name: "destroy-two"}, r.cutPower(lost...))
	var osts []string
	for _, h := range lost {
		for _, d := range h.disks {
			must(t, os.RemoveAll(d.data))
		}
		for _, d := range h.ostDisks() {
			osts = append(osts, d.ost)
		}
	}
	r.load.goesOn()
	if s := r.status(); s.LostFiles > 0 {
		t.Errorf("without two hosts, %d files are lost", s.LostFiles)
	}
	t.Logf("paused for %v", r.load.takePause())
	for _, h := range lost {
		r.replaceHost(h)
	}
	r.whole()
	for _, ost := range osts {
		r.insist(r.leader(), "drain", ost)
	}
	r.awaitRedundant()
	for _, ost := range osts {
		r.insist(r.leader(), "del_ost", "--target", ost)
	}
	r.load.takePause()
}

// replaceHost starts a new host with the name and address of one that was destroyed.
func (r *machineRoom) replaceHost(h *roomHost) {
	h.env = append(h.env, "STATE_DIRECTORY="+r.t.TempDir())
	if h.hasReplica() {
		flag := slices.Index(h.args, "--role=mds,oss") + 1
		h.args = slices.Insert(h.args, flag, "--replace")
		r.startJoining(h.replicaHost)
		h.args = slices.Delete(h.args, flag, flag+1)
	} else {
		run(r.t, "", r.toolBinary(r.t), "node", "revoke", h.name, "--data", r.leader().dir)
		token := filepath.Join(r.base, h.name+".token")
		must(r.t, os.WriteFile(token, []byte(run(r.t, "", r.toolBinary(r.t), "token", "create", "--role=oss", "--data", r.leader().dir)), 0o600))
		h.args[slices.Index(h.args, "--token-file")+1] = token
		h.again(r.t)
	}
	h.said(r.t, "strake is up", 1)
	r.learnOSTs(h)
}
