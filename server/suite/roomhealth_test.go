package suite

import (
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// namingLimit is how long health may take to name a faulty part.
	namingLimit = 30 * time.Second
	// flapMemory is for how long after its last failure health may say that a part keeps failing.
	flapMemory = 15 * time.Minute
)

// roomFinding is a finding of lctl health --json.
type roomFinding struct {
	Tone, Subject, Title string
	Targets              []struct{ Name string }
}

// names reports whether the finding is about one of the parts.
func (f roomFinding) names(parts []string) bool {
	if strings.HasPrefix(f.Subject, "OSS ") || strings.HasPrefix(f.Subject, "MDS ") { // It lists the server's targets that are down.
		return slices.ContainsFunc(f.Targets, func(t struct{ Name string }) bool { return slices.Contains(parts, t.Name) })
	}
	return slices.ContainsFunc(parts, func(part string) bool { return strings.Contains(f.Subject+" ", part+" ") })
}

func (f roomFinding) warns() bool { return f.Tone == "warn" || f.Tone == "bad" }

// pastEvent matches the titles of findings that tell what has happened, and stay for a while when all is well again.
var pastEvent = regexp.MustCompile(`evicted|was put back|joined its group anew|repaired from other copies|or power cuts? within a day|keeps failing and coming back`)

// readHealth returns the findings of the process with a parameter socket. ok is false if it has not replied.
func readHealth(binary, sock string) (found []roomFinding, ok bool) {
	out, _ := launchedOutput(binary, "lctl", "--sock", sock, "health", "--json") // Findings make its status 1 or 2.
	var report struct {
		Health struct{ Findings []roomFinding }
	}
	err := json.NewDecoder(strings.NewReader(out)).Decode(&report)
	return report.Health.Findings, err == nil
}

// healthWatch reads health on a sound host during a fault.
type healthWatch struct {
	over    chan struct{}
	reading sync.WaitGroup

	mu   sync.Mutex
	seen []sighting // guarded by mu
}

// sighting is a finding, and when it was read.
type sighting struct {
	roomFinding
	at time.Time
}

func (r *machineRoom) watchHealth(on *roomHost) *healthWatch {
	w := &healthWatch{over: make(chan struct{})}
	binary, sock := r.toolBinary(r.t), on.sock(r.t)
	w.reading.Go(func() {
		for {
			select {
			case <-w.over:
				return
			case <-time.After(time.Second):
			}
			found, _ := readHealth(binary, sock)
			w.mu.Lock()
			for _, f := range found {
				w.seen = append(w.seen, sighting{f, time.Now()})
			}
			w.mu.Unlock()
		}
	})
	return w
}

func (w *healthWatch) stop() {
	close(w.over)
	w.reading.Wait()
}

// first returns the first sighting that is wanted.
func (w *healthWatch) first(wanted func(sighting) bool) (sighting, bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if i := slices.IndexFunc(w.seen, wanted); i >= 0 {
		return w.seen[i], true
	}
	return sighting{}, false
}

// awaitNamed waits until health names a part of a fault that began at a time, and returns how long that took.
func (r *machineRoom) awaitNamed(w *healthWatch, f roomFault, began time.Time) (took time.Duration) {
	r.t.Helper()
	names := func(s sighting) bool {
		current := s.warns() && !pastEvent.MatchString(s.Title)
		if f.title != "" {
			current = strings.Contains(s.Title, f.title)
		}
		return current && s.at.After(began) && s.at.Sub(began) <= namingLimit && s.names(f.parts)
	}
	err := poll(time.Until(began.Add(namingLimit)), func() error {
		s, found := w.first(names)
		if !found {
			return retry("health has not named %v", f.parts)
		}
		took = s.at.Sub(began).Round(100 * time.Millisecond)
		r.t.Logf("health after %v: %s %s", took, s.Subject, s.Title)
		return nil
	})
	if err != nil {
		r.t.Error(err)
	}
	return took
}

// parts are all that health could blame: replicas, OSTs and mounts.
func (r *machineRoom) parts() []string {
	parts := slices.Clone(r.at)
	for _, h := range r.allHosts() {
		parts = append(parts, h.parts()...)
	}
	return parts
}

// checkBlame fails the test if health has warned of any part but the faulty ones. before are the findings that earlier faults have left.
func (r *machineRoom) checkBlame(w *healthWatch, faulty []string, before []roomFinding) {
	r.t.Helper()
	sound := slices.DeleteFunc(r.parts(), func(part string) bool { return slices.Contains(faulty, part) })
	s, found := w.first(func(s sighting) bool {
		old := pastEvent.MatchString(s.Title) && slices.ContainsFunc(before, func(f roomFinding) bool { return f.Subject == s.Subject })
		reportsClient := strings.HasPrefix(s.Title, "evicted ")
		return s.warns() && s.names(sound) && !old && !reportsClient && !r.mayFlap(s)
	})
	if found {
		r.t.Errorf("at %s health blames a sound part: %+v", s.at.Format(time.TimeOnly), s.roomFinding)
	}
}

// mayFlap reports whether a sighting says that a part keeps failing, which has had a fault lately. Each replica counts the failures that it has seen,
// and health shows the leader's count. So a change of the leader can bring up this finding during the fault of another part.
func (r *machineRoom) mayFlap(s sighting) bool {
	recent := slices.DeleteFunc(r.parts(), func(part string) bool { return s.at.Sub(r.faultEnded[part]) > flapMemory })
	return strings.HasPrefix(s.Title, "keeps failing and coming back") && s.names(recent)
}

// awaitHealthy waits until no host warns of a part's present state, and returns the findings that are left.
func (r *machineRoom) awaitHealthy() (left []roomFinding) {
	r.t.Helper()
	present := func(f roomFinding) bool { return f.warns() && f.names(r.parts()) && !pastEvent.MatchString(f.Title) }
	for _, h := range r.racks {
		err := poll(tortureStall, func() error {
			found, ok := readHealth(r.toolBinary(r.t), h.sock(r.t))
			if !ok || slices.ContainsFunc(found, present) {
				time.Sleep(500 * time.Millisecond)
				return retry("health on %s after the fault: %+v", h.name, found)
			}
			left = append(left, found...)
			return nil
		})
		if err != nil {
			r.logDamage()
		}
		must(r.t, err)
	}
	return left
}

// logDamage tells what the servers know of damaged files, for the report of a failure.
func (r *machineRoom) logDamage() {
	for _, h := range r.servers {
		out, _ := r.lctlOf(r.t, []string{h.name}, "get_param", "osd-strake.*OST*.scrub_status")
		r.t.Log(out)
	}
	r.t.Logf("%+v", r.status())
	out, _ := output(r.mnt, "sh", "-c", `"$0" lfs find . --damaged | xargs -r "$0" lfs getstripe -v`, r.toolBinary(r.t))
	r.t.Log(out)
}
