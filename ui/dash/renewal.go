package dash

import (
	"crypto/tls"
	"log/slog"
	"sync"
	"time"

	"github.com/strakefs/strake/internal/health"
)

// certCheckEvery is how often a dashboard looks for a renewed certificate.
const certCheckEvery = 10 * time.Second

// servedCert is the certificate of a running dashboard. It is safe for concurrent use.
type servedCert struct {
	// load reads the given files, or renews and keeps the dashboard's own certificate when that is due.
	load func(current *ownCert) (*ownCert, error)
	now  func() time.Time
	log  *slog.Logger

	mu        sync.Mutex
	current   *ownCert  // guarded by mu
	checkedAt time.Time // guarded by mu
	loading   bool      // guarded by mu
	failure   string    // the last one that was logged; guarded by mu
}

// get implements tls.Config.GetCertificate. While one handshake loads the files, the others go on, since their disk may hang.
func (s *servedCert) get(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	if current, due := s.beginLoad(); due {
		s.endLoad(s.load(current))
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	return &s.current.Certificate, nil
}

// overdue tells health of a certificate that is about to expire. It starts a load, since without visitors nothing else would.
func (s *servedCert) overdue(now time.Time) []health.Expiry {
	s.mu.Lock()
	leaf := s.current.Leaf
	s.mu.Unlock()
	overdue := health.Overdue(leaf.NotBefore, leaf.NotAfter, true, now)
	if len(overdue) == 0 {
		return nil
	}
	if current, due := s.beginLoad(); due {
		go func() { s.endLoad(s.load(current)) }() // Nobody waits for it, since its disk may hang.
	}
	return overdue
}

func (s *servedCert) beginLoad() (current *ownCert, due bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.loading || s.now().Sub(s.checkedAt) < certCheckEvery {
		return nil, false
	}
	s.loading = true
	return s.current, true
}

// endLoad keeps the old certificate after an error, as between the writes of a certificate and its key.
func (s *servedCert) endLoad(next *ownCert, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.loading = false
	s.checkedAt = s.now()
	if err != nil {
		if err.Error() != s.failure {
			s.log.Warn("the dashboard goes on with its old certificate", "err", err)
		}
		s.failure = err.Error()
		return
	}
	if sum := fingerprint(&next.Certificate); sum != fingerprint(&s.current.Certificate) {
		s.log.Info("the dashboard has a new certificate", "sha256", sum)
	}
	s.current = next
	s.failure = ""
}

// certFiles is where a dashboard's certificate comes from.
type certFiles struct {
	// cert and key are those of Options. If they are empty, the dashboard has a certificate of its own for names, and keeps it in dir.
	cert, key string
	dir       func() string
	names     []string
	log       *slog.Logger
}

// reload is servedCert.load. The dashboard's own certificate is replaced only when it is about to expire, because browsers must be told of each.
func (f certFiles) reload(current *ownCert) (*ownCert, error) {
	if f.cert == "" && time.Until(current.Leaf.NotAfter) > certRenew {
		return current, nil
	}
	next, err := certificate(f.cert, f.key, f.dir(), certNames(f.names))
	if err != nil {
		return nil, err
	}
	keepCert(next, f.dir(), f.log)
	return next, nil
}

func keepCert(c *ownCert, dir string, log *slog.Logger) {
	if err := c.keep(dir); err != nil {
		log.Warn("the dashboard's certificate is not kept: the next start makes another one", "err", err)
	}
}
