package manage

import (
	"context"
	"strings"
	"testing"
	"time"

	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/admin/alert"
)

type memoryDocuments map[string][]byte

func (d memoryDocuments) Read(name string) ([]byte, error) { return d[name], nil }

func (d memoryDocuments) Write(_ context.Context, name string, text []byte) error {
	d[name] = text
	return nil
}

func TestTheDocumentOfOlderReleasesGetsNothingNew(t *testing.T) {
	const old = `{"destinations":[{"name":"hook","webhook":"http://h/"}]}`
	stored := memoryDocuments{settingsDocument: []byte(old)}
	for _, q := range []Request{
		Adding(alert.Destination{Name: "chat", Webhook: "http://h/", Extensions: alert.Extensions{Format: "teams"}}),
		{Verb: AddSilence, Silence: alert.Silence{Kind: admin.KindBackup}, For: time.Hour},
	} {
		s, err := readSettings(stored)
		if err == nil {
			_, _, err = s.change(&q)
		}
		if err == nil {
			err = writeSettings(t.Context(), stored, s)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	s, err := readSettings(stored)
	if err != nil || string(stored[settingsDocument]) != old || len(s.destinations()) != 2 || len(s.Silences) != 1 {
		t.Fatalf("%v: %s", err, stored)
	}
	relayed := Request{Verb: addExtended, Destination: alert.Destination{Name: "cut", Webhook: "http://h/"}}
	if _, _, err := s.change(&relayed); err == nil || !strings.Contains(err.Error(), "too old") {
		t.Errorf("a request that an older follower has cut: %v", err)
	}
}
