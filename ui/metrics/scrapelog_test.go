package metrics_test

import (
	"bytes"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"syscall"
	"testing"

	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/ui/metrics"
)

// closedConnection fails each write as a connection does whose peer has left.
type closedConnection struct{ http.ResponseWriter }

func (closedConnection) Write([]byte) (int, error) {
	return 0, &net.OpError{Op: "write", Net: "tcp", Err: syscall.EPIPE}
}

func TestScraperThatLeavesCausesNoWarning(t *testing.T) {
	r := stats.NewRegistry()
	for i := range 20 {
		r.Counter(fmt.Sprint("test.count", i), "A count.").Add(1)
	}
	var logged bytes.Buffer
	handler := metrics.Handler(r, slog.New(slog.NewTextHandler(&logged, nil)))

	handler.ServeHTTP(closedConnection{httptest.NewRecorder()}, httptest.NewRequest(http.MethodGet, "/metrics", nil))

	if logged.Len() > 0 {
		t.Errorf("%d lines were logged:\n%.400s", bytes.Count(logged.Bytes(), []byte("\n")), &logged)
	}
}
