package alert

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/internal/admin"
)

// observe lets an observation last, and returns the headlines that it has added to the outbox.
func observe(l *Ledger, o *Observation, lasts time.Duration) (headlines []string) {
	before := len(l.Outbox)
	for end := o.Now.Add(lasts); o.Now.Before(end); o.Now = o.Now.Add(5 * time.Second) {
		l.Observe(o, []string{"a"})
	}
	for _, m := range l.Outbox[before:] {
		headlines = append(headlines, strings.TrimPrefix(m.Headline(), "[] "))
	}
	return headlines
}

func expect(t *testing.T, got []string, want ...string) {
	t.Helper()
	if !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}

func fullOSTs(n int) (found []admin.Finding) {
	for i := range n {
		found = append(found, admin.Warning.Finding(admin.KindTargetSpace, fmt.Sprint("OST", i), "is full", ""))
	}
	return found
}

func TestOneKindIsOneMessageAndCrowdsOutNothing(t *testing.T) {
	l, o := new(Ledger), &Observation{Now: time.Unix(1e9, 0), Findings: fullOSTs(1000)}
	expect(t, observe(l, o, 5*time.Minute), "WARNING: OST0 is full; also OST1, OST2 and 30 more")
	o.Findings[999].Severity = admin.Critical
	o.Findings = append(o.Findings, admin.Warning.Finding(admin.KindBackup, "The backup", "is late", ""))
	expect(t, observe(l, o, time.Minute), "CRITICAL: OST999 is full", "WARNING: The backup is late")
	o.Findings = o.Findings[1000:]
	expect(t, observe(l, o, time.Minute), "ENDED: OST0 is full; also OST1, OST2 and 31 more")
}

func TestWarningsThatFollowAreCollected(t *testing.T) {
	l, o := new(Ledger), &Observation{Now: time.Unix(1e9, 0)}
	var got []string
	for _, n := range []int{1, 2, 3, 3, 3} {
		o.Findings = fullOSTs(n)
		got = append(got, observe(l, o, 20*time.Second)...)
	}
	expect(t, got, "WARNING: OST0 is full", "WARNING: OST1 is full; also OST2")
}

func TestWhatIsUnknownDoesNotEnd(t *testing.T) {
	l, o := new(Ledger), &Observation{Now: time.Unix(1e9, 0), Findings: fullOSTs(2)}
	observe(l, o, time.Minute)
	o.Findings = nil
	o.Unknown = []admin.Unknown{{Subject: "OST0"}, {Kind: admin.KindBackup}}
	expect(t, observe(l, o, time.Hour), "ENDED: OST1 is full")
}

func TestAFullOutboxKeepsEveryKind(t *testing.T) {
	var b Ledger
	b.enqueue([]Addressed{{Message{Kind: admin.KindBackup}, []string{"a"}}})
	for range 2 * outboxMax {
		b.enqueue([]Addressed{{Message{Kind: admin.KindClient}, []string{"a"}}})
	}
	if len(b.Outbox) != outboxMax || b.Outbox[0].Kind != admin.KindBackup {
		t.Errorf("%d messages, the first of the kind %s", len(b.Outbox), b.Outbox[0].Kind)
	}
}

func TestASilenceMutesOnlyItsFindingAndOnlyForItsTime(t *testing.T) {
	l, o := new(Ledger), &Observation{Now: time.Unix(1e9, 0)}
	for _, subject := range []string{"OSS oss1 (h:1)", "OSS oss10 (h:2)"} {
		o.Findings = append(o.Findings, admin.Critical.Finding(admin.KindTargetDown, subject, "is down", ""))
	}
	o.Findings[0].Effects = []admin.Finding{admin.Critical.Finding(admin.KindFilesLost, "A file", "is lost", "")}
	o.Silences = Silences{{Kind: admin.KindTargetDown, Subject: "oss1", Until: o.Now.Add(time.Hour)}}
	expect(t, observe(l, o, time.Hour), "CRITICAL: A file is lost", "CRITICAL: OSS oss10 (h:2) is down")
	expect(t, observe(l, o, time.Hour), "CRITICAL: OSS oss1 (h:1) is down")
	if _, err := o.Silences.Add(Silence{Kind: "target-spcae"}, o.Now); err == nil || !strings.Contains(err.Error(), "target-space?") {
		t.Errorf("a mistyped kind: %v", err)
	}
}

func TestAFailingMessageHoldsUpOnlyItsOwnAlert(t *testing.T) {
	waiting := []Message{{ID: "1", Subject: "a"}, {ID: "2", Subject: "a"}, {ID: "3", Subject: "b"}}
	for failed, want := range map[string]string{"": "1", "1": "3", "3": "1"} {
		if got := nextAfter(failed, waiting).ID; got != want {
			t.Errorf("after %q comes %s, want %s", failed, got, want)
		}
	}
}

func TestASilenceEndsNothing(t *testing.T) {
	l, o := new(Ledger), &Observation{Now: time.Unix(1e9, 0), Findings: fullOSTs(2 * openMax)}
	observe(l, o, time.Minute)
	o.Silences = Silences{{Kind: admin.KindTargetSpace, Until: o.Now.Add(time.Hour)}}
	expect(t, observe(l, o, 5*time.Minute))
}

func TestASilencedDiskDoesNotSilenceItsServer(t *testing.T) {
	f := admin.Finding{Kind: admin.KindTargetDown, Subject: "OSS oss1", Targets: []admin.Affected{{Name: "OST0"}, {Name: "OST1"}}}
	if (Silence{Kind: f.Kind, Subject: "OST0"}).Selects(&f) {
		t.Error("the server is silenced")
	}
}
