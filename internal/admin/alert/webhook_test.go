package alert

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"
)

func TestAReceiverCanAskForAPause(t *testing.T) {
	tomorrow := time.Now().Add(24 * time.Hour).UTC().Format(http.TimeFormat)
	for header, want := range map[string]time.Duration{"": firstPause, "-3": firstPause, "40": 40 * time.Second, tomorrow: pauseMax} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Retry-After", header)
			w.WriteHeader(http.StatusTooManyRequests)
		}))
		t.Cleanup(server.Close)
		s := sender{log: slog.New(slog.DiscardHandler)}
		now := time.Now()
		s.backOff(&Message{ID: "1"}, call(t.Context(), http.MethodPost, server.URL, nil), now)
		if got := s.retryAt.Sub(now); got != want {
			t.Errorf("Retry-After %q gives a pause of %v, want %v", header, got, want)
		}
	}
}
