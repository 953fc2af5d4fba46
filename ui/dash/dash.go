package dash

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"path/filepath"
	"sync"
	"time"

	"github.com/labstack/echo/v4"
	"golang.org/x/sync/semaphore"

	"github.com/strakefs/strake/assets"
	"github.com/strakefs/strake/fs/fid"
	"github.com/strakefs/strake/fs/stats"
	"github.com/strakefs/strake/internal/account"
	"github.com/strakefs/strake/internal/admin"
	"github.com/strakefs/strake/internal/admin/command"
	"github.com/strakefs/strake/internal/base/disks"
	"github.com/strakefs/strake/internal/health"
	"github.com/strakefs/strake/internal/snapshots"
	"github.com/strakefs/strake/ui/history"
	"github.com/strakefs/strake/ui/internal/manage"
	"github.com/strakefs/strake/ui/internal/owners"
)

// closeTimeout is how long Close lets answers finish before it cuts their connections.
const closeTimeout = 2 * time.Second

// Options configure [New]. Registry and Log are required.
type Options struct {
	Registry *stats.Registry
	Log      *slog.Logger
	// Listen is the address, "" for "127.0.0.1:9881", [NoListener] for none: then this process reports and answers others, and has no page. Port 0
	// takes a free one; see Addr. Elsewhere than on loopback TLS is served, and reading needs a login.
	Listen string
	// Hosts are names under which the dashboard may be asked for, beside those of this machine.
	Hosts []string
	// Proxies are the addresses of reverse proxies. Their requests need a login also on loopback, and name their sender in X-Forwarded-For.
	Proxies []netip.Addr
	// CertFile and KeyFile are for TLS, in PEM; without them a certificate is made, and kept in Dir.
	CertFile, KeyFile string
	// Dir is the data folder where the secrets are; "" leaves nobody a way to log in.
	Dir string
	// Self says what this process is, and false while it starts. Nil on one that nobody else is to hear of.
	Self func() (Self, bool)
	// Link is the way to the others; nil when there is none. It needs Self.
	Link Link
	// Cluster returns what is known of the file system, at once: it should answer from
	// memory, and must return when ctx ends. It is called at most twice per Interval, never
	// twice at a time. Nil on a process that knows none: only the host is shown.
	Cluster func(ctx context.Context) (ClusterView, error)
	// Locks returns the resources that several want of the lock servers of this process, at most limit of each, at once:
	// it answers from memory. Nil on a process that has none.
	Locks func(limit int) []LockResource
	// Recovery returns where the targets of this process are in getting their clients back, from memory. Nil on a process that has none.
	Recovery func() []RecoveryTarget
	// Jobs returns what the targets of this process did for each job, from memory. Nil on a process that has none.
	Jobs func() []JobFigures
	// JobReads tells what the mounts of this process have read for each job. nil: it has none.
	JobReads func() []JobReads
	// Quota returns the users, groups and projects that have a limit, at most limit of them, those nearest to it. It may ask targets, and must
	// return when ctx ends. It is never called twice at a time, and only while somebody looks. Nil on a process without the master of quota.
	Quota func(ctx context.Context, limit int) ([]QuotaID, error)
	// Largest returns the users, groups and projects that use the most space, at most limit of each kind. It is called as Quota is, and may be nil.
	Largest func(ctx context.Context, limit int) ([]QuotaID, error)
	// Grace returns the grace times of each kind of id, from memory. It may be nil.
	Grace func(ctx context.Context) ([]Grace, error)
	// SetQuota changes limits; nil as Quota is.
	SetQuota func(ctx context.Context, c QuotaChange) error
	// QuotaOf returns the usage and limits that a change is about, as they are now. It may be nil.
	QuotaOf func(ctx context.Context, c QuotaChange) (QuotaID, error)
	// Commands executes the administrative commands of a process that hosts the MGS. If it is nil, Permanent, Manage,
	// ChangeGroup, Snapshots, Admin.Obey and Admin.ChangePool do.
	Commands *command.Dispatcher
	// Permanent keeps a parameter for good, or removes it when value is empty; nil on a process without the MGS.
	Permanent func(ctx context.Context, name, value string) error
	// Admin changes the cluster; nil on a process without the MGS.
	Admin Admin
	// Manage carries out a request about accounts, alerts or maintenance, and ChangeGroup "transfer" or "remove" for a replica. Both may be nil.
	Manage      func(ctx context.Context, q manage.Request) (manage.Reply, error)
	ChangeGroup func(ctx context.Context, verb, node string) error
	// Snapshots executes a request about snapshots in the name of a user. A change goes on if ctx ends first. It may be nil.
	Snapshots func(ctx context.Context, o snapshots.Order, by string) (snapshots.Status, error)
	// Accounts returns who may log in beside the holder of the secrets in Dir. With fresh it waits, briefly, for the leader to confirm
	// them. It may be nil.
	Accounts func(ctx context.Context, fresh bool) (_ account.Book, confirmed bool)
	// AdminJobs are those of the server in this process, for drains, rebalances and backups. It may be nil.
	AdminJobs *admin.Jobs
	// Browse finds a file or folder, with at most limit entries behind the place after; nil on a process without the metadata target.
	Browse func(ctx context.Context, path string, after uint64, limit int) (*File, error)
	// Paths returns the paths of a file from the file system's root, or an error; it may ask a target, and must return
	// when ctx ends. It is never called twice at a time. After [ErrNoPaths] the process of the MDT is asked. Nil: files are shown by FID.
	Paths func(ctx context.Context, f fid.FID) ([]string, error)
	// HistoryPath keeps the figures of the last days on the process with the MGS; "" keeps them in memory only.
	HistoryPath string
	// EventsPath does the same for the events.
	EventsPath string
	// Offline reports whether a data folder must be left alone: its disk may hang, or be about to be swapped. It may be nil.
	Offline func(dir string) bool
	// Metrics serves /metrics (ui/metrics.Handler); nil leaves the route out.
	Metrics http.Handler
	// Assets is the page's bundle; nil for the one in the binary.
	Assets fs.FS
	// Interval between ticks; 0 for one second.
	Interval time.Duration
}

// NoListener is the [Options].Listen of a process without a page.
const NoListener = "none"

// Server serves the dashboard. Make it with [New], then Start it, then Close it.
type Server struct {
	opts     Options
	feed     *feed
	secrets  *secrets
	owners   owners.Cache
	history  *history.History
	listener net.Listener // nil with NoListener
	loopback bool
	names    []string
	gate     *gate
	cert     *ownCert // nil on loopback
	echo     *echo.Echo
	http     *http.Server
	cancel   context.CancelFunc
	wg       sync.WaitGroup

	stopTelling context.CancelFunc // nil without a Link
	telling     sync.WaitGroup
	profiling   sync.Mutex // held while a profile is taken

	verdicts Verdicts
	usage    usageScans
	largest  *quotas

	changed     chan struct{} // holds a token when a change waits to be written down
	files       disks.Writer  // of history and events
	eventsSaved []eventView   // what the file has; used by keepHistory only
}

// New checks the options. It opens nothing.
func New(opts Options) (*Server, error) {
	if opts.Registry == nil || opts.Log == nil || opts.Link != nil && opts.Self == nil {
		return nil, errors.New("dash: needs a registry and a logger, and with a link a name")
	}
	opts.Listen = cmp.Or(opts.Listen, "127.0.0.1:9881")
	opts.Interval = cmp.Or(opts.Interval, time.Second)
	opts.Commands = opts.dispatcher()
	if opts.Assets == nil {
		opts.Assets = assets.FS()
	}
	s := &Server{opts: opts, secrets: newSecrets(opts.Dir), history: history.New(), changed: make(chan struct{}, 1)}
	s.secrets.offline = s.offline
	s.feed = &feed{
		registry: opts.Registry, poller: newPoller(opts.Cluster, opts.Interval), interval: opts.Interval,
		host:   func() hostView { return readHost(opts.Registry, time.Now()) },
		wanted: &wanted{ask: opts.Locks, keep: opts.Interval / 2}, paths: newResolver(s.findPaths()),
		users:       newUserNames(),
		recoveries:  newRecoveries(opts.Recovery),
		quotas:      newQuotas(opts.Quota),
		cluster:     newCluster(opts.Link),
		subscribers: map[*subscriber]struct{}{},
		dropped:     opts.Registry.Counter("dash.pages_dropped", "Pages dropped because they read the live feed too slowly."),
		forecast:    func(sp *health.Space, now time.Time) *forecastView { return forecast(s.history, sp, now) },
	}
	s.feed.reporter = &reporter{feed: s.feed, self: opts.Self, jobs: opts.Jobs, jobReads: opts.JobReads}
	s.verdicts = Verdicts{feed: s.feed, turn: semaphore.NewWeighted(1)}
	s.usage.browse, s.usage.byPath = opts.Browse, map[string]*usageScan{}
	s.largest = newQuotas(opts.Largest)
	s.register()
	opts.Registry.NotifyChanges(s.changed)
	return s, nil
}

func (s *Server) offline(file string) bool {
	return s.opts.Offline != nil && s.opts.Offline(filepath.Dir(file))
}

// now is the time for sessions.
func (s *Server) now() time.Time { return time.Now() }

// Start opens the listener and serves in the background. It returns an error that says which address could not be opened and why, or which
// file could not be read or made; then nothing is left running.
func (s *Server) Start() error {
	port := 0
	if s.opts.Listen != NoListener {
		listener, err := net.Listen("tcp", s.opts.Listen)
		if err != nil {
			return fmt.Errorf("dash: cannot listen on %s: %w", s.opts.Listen, err)
		}
		s.listener = listener
		addr, ok := listener.Addr().(*net.TCPAddr)
		s.loopback = ok && addr.IP.IsLoopback()
		if ok {
			port = addr.Port
		}
	}
	var err error
	s.names = namesOf(s.opts.Hosts, s.loopback)
	if s.gate, err = newGate(s.secrets, s.loopback, port); err != nil {
		return errors.Join(err, s.closeListener())
	}
	s.gate.accounts = s.opts.Accounts
	s.echo = s.routes()
	ctx, cancel := context.WithCancel(context.Background())
	s.cancel = cancel
	if s.listener != nil {
		if err := s.serve(ctx); err != nil {
			cancel()
			return errors.Join(err, s.closeListener())
		}
	}
	s.wg.Go(func() { s.feed.run(ctx) })
	if s.opts.Link != nil {
		var telling context.Context
		telling, s.stopTelling = context.WithCancel(ctx)
		s.telling.Go(func() { s.tellLoop(telling) })
		s.wg.Go(func() { s.keepHistory(ctx) })
	}
	return nil
}

func (s *Server) closeListener() error {
	if s.listener == nil {
		return nil
	}
	return s.listener.Close()
}

// serve answers browsers.
func (s *Server) serve(ctx context.Context) error {
	s.http = &http.Server{
		Handler:           s.echo,
		BaseContext:       func(net.Listener) context.Context { return ctx },
		ReadHeaderTimeout: 5 * time.Second,
		ReadTimeout:       10 * time.Second,
		WriteTimeout:      askTimeout + 20*time.Second, // longer than another process may take; the live feed sets its own for each write
		IdleTimeout:       time.Minute,
		MaxHeaderBytes:    16 << 10,
		ErrorLog:          slog.NewLogLogger(s.opts.Log.Handler(), slog.LevelDebug),
	}
	if !s.loopback {
		var err error
		if s.cert, err = certificate(s.opts.CertFile, s.opts.KeyFile, s.opts.Dir, certNames(s.names)); err != nil {
			return err
		}
		if len(s.cert.keyPEM) > 0 {
			s.opts.Log.Info("the dashboard has made its certificate; compare it when the browser asks", "sha256", fingerprint(&s.cert.Certificate))
		}
		files := certFiles{cert: s.opts.CertFile, key: s.opts.KeyFile, dir: s.secrets.dir, names: s.names, log: s.opts.Log}
		served := &servedCert{load: files.reload, now: time.Now, log: s.opts.Log, current: s.cert, checkedAt: time.Now()}
		s.feed.reporter.cert.Store(served)
		s.http.TLSConfig = &tls.Config{GetCertificate: served.get, MinVersion: tls.VersionTLS13}
	}
	s.wg.Go(func() {
		serve := func() error { return s.http.Serve(s.listener) }
		if !s.loopback {
			serve = func() error { return s.http.ServeTLS(s.listener, "", "") }
		}
		if err := serve(); !errors.Is(err, http.ErrServerClosed) {
			s.opts.Log.Error("dashboard stopped", "err", err)
		}
	})
	return nil
}

// SetDir replaces Options.Dir, whose disk has failed. Call it before Ready.
func (s *Server) SetDir(dir string) { s.secrets.path.Store(&dir) }

// Ready is called once the data folder is there: it makes the token with which people log in, if there is none, says where it is, and reads the
// events and the figures of the last days.
func (s *Server) Ready() {
	if s.listener != nil {
		s.makeToken()
		s.secrets.stamp() // That reads them, while the disk works.
	}
	keepCert(s.cert, s.secrets.dir(), s.opts.Log)
	s.loadEvents()
	if s.opts.HistoryPath != "" {
		h, err := history.Open(s.opts.HistoryPath)
		if err != nil {
			s.opts.Log.Warn("the figures of the last days are lost", "err", err)
		}
		s.history.Take(h)
	}
}

func (s *Server) makeToken() {
	made, err := s.secrets.create()
	switch {
	case err != nil:
		s.opts.Log.Warn("nobody can log in to the dashboard: its token cannot be made", "err", err)
	case made:
		s.opts.Log.Info("the dashboard's token for changes has been made", "file", s.secrets.hint())
	}
}

// URL is where the page is; empty without one. Precondition: Start succeeded.
func (s *Server) URL() string {
	switch {
	case s.listener == nil:
		return ""
	case s.loopback:
		return "http://" + s.listener.Addr().String() + "/"
	}
	return "https://" + s.listener.Addr().String() + "/"
}

// Addr returns the address that is listened on. Precondition: Start succeeded, and there is one.
func (s *Server) Addr() net.Addr { return s.listener.Addr() }

// Close stops serving: the live feeds end at once, other answers get two seconds, and every
// goroutine has ended when it returns. Without a Start it does nothing.
func (s *Server) Close() error {
	if s.cancel == nil {
		return nil
	}
	s.cancel()
	var err error
	if s.http != nil {
		ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
		defer cancel()
		if err = s.http.Shutdown(ctx); errors.Is(err, context.DeadlineExceeded) {
			err = s.http.Close()
		}
	}
	s.usage.close()
	s.telling.Wait()
	s.wg.Wait()
	for _, path := range []string{"dash", "health", "health_check", "health_findings", "processes"} {
		s.opts.Registry.Unregister(path)
	}
	if err != nil {
		return fmt.Errorf("dash: close: %w", err)
	}
	return nil
}
