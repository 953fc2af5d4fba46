package dash

import (
	"context"
	"encoding/json"
	"errors"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/labstack/echo/v4"

	"github.com/strakefs/strake/fs/fid"
)

// Limits of the search for paths.
const (
	// pathTimeout bounds one search: the metadata target may be what does not answer.
	pathTimeout = 2 * time.Second
	// pathAge is how long what was found is shown before it is searched again, missAge the same for what was not found.
	pathAge = 15 * time.Second
	missAge = 3 * time.Second
	// maxPathQueue is how many searches may wait; at the bound the next look at the page asks again.
	maxPathQueue = 64
	// maxPathsKept is how many answers are kept; past it the oldest go.
	maxPathsKept = 1024
	// maxPathsShown is how many paths of one file are shown: one with hard links has several.
	maxPathsShown = 4
)

// resolver finds the paths of files for the page, in a goroutine of its own: a page never waits for a target.
type resolver struct {
	ask   func(context.Context, fid.FID) ([]string, error)
	queue chan fid.FID

	mu    sync.Mutex
	known map[fid.FID]knownPaths // guarded by mu
}

type knownPaths struct {
	paths []string
	asked time.Time
}

func newResolver(ask func(context.Context, fid.FID) ([]string, error)) *resolver {
	return &resolver{ask: ask, queue: make(chan fid.FID, maxPathQueue), known: map[fid.FID]knownPaths{}}
}

// of returns the paths that are known, none at first, and has them searched when that was long ago.
func (r *resolver) of(f fid.FID) []string {
	if r.ask == nil {
		return nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	k, ok := r.known[f]
	if now := time.Now(); !ok || now.Sub(k.asked) > pathAge || len(k.paths) == 0 && now.Sub(k.asked) > missAge {
		select {
		case r.queue <- f:
			r.rememberLocked(f, knownPaths{k.paths, now})
		default:
		}
	}
	return k.paths
}

// rememberLocked keeps an answer and forgets the oldest past the bound.
func (r *resolver) rememberLocked(f fid.FID, k knownPaths) {
	if _, ok := r.known[f]; !ok && len(r.known) >= maxPathsKept {
		oldest, first := f, true
		for g, have := range r.known {
			if first || have.asked.Before(r.known[oldest].asked) {
				oldest, first = g, false
			}
		}
		delete(r.known, oldest)
	}
	r.known[f] = k
}

// run searches until ctx ends.
func (r *resolver) run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case f := <-r.queue:
			r.search(ctx, f)
		}
	}
}

func (r *resolver) search(ctx context.Context, f fid.FID) {
	ctx, cancel := context.WithTimeout(ctx, pathTimeout)
	defer cancel()
	paths, err := r.ask(ctx, f)
	if err != nil {
		paths = nil // gone, or not to be had now: the FID is shown, and it is searched again later
	}
	paths = slices.Clone(paths[:min(len(paths), maxPathsShown)])
	for i := range paths {
		paths[i] = printable("/" + strings.TrimPrefix(paths[i], "/"))
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.rememberLocked(f, knownPaths{paths, time.Now()})
}

// ErrNoPaths is what [Options].Paths returns in a process that cannot look paths up.
var ErrNoPaths = errors.New("this process has neither an MDT nor a mount")

// pathsView is the JSON of /api/v1/locks/paths.
type pathsView struct {
	Paths []string `json:"paths"`
}

// findPaths returns what looks paths up: here, or while a page is open at the process of the MDT.
func (s *Server) findPaths() func(context.Context, fid.FID) ([]string, error) {
	if s.opts.Paths == nil {
		return nil
	}
	return func(ctx context.Context, f fid.FID) ([]string, error) {
		paths, err := s.opts.Paths(ctx, f)
		if !errors.Is(err, ErrNoPaths) || s.opts.Link == nil || !s.feed.cluster.current(time.Now()) {
			return paths, err
		}
		a, err := s.put(ctx, s.feed.cluster.home(), question{Method: http.MethodGet, URL: "/api/v1/locks/paths?fid=" + url.QueryEscape(f.String())})
		if err != nil {
			return nil, err
		}
		var v pathsView
		err = json.Unmarshal(a.Body, &v)
		return v.Paths, err
	}
}

// getPaths tells no more than /api/v1/locks and /api/v1/targets do: who is not logged in must not list the file system by counting FIDs.
func (s *Server) getPaths(c echo.Context) error {
	s.hear(c)
	v := pathsView{Paths: []string{}}
	for _, r := range s.feed.allLocks(time.Now()).Resources {
		if r.FID == c.QueryParam("fid") && len(r.Paths) > 0 {
			v.Paths = r.Paths
		}
	}
	for _, t := range s.feed.allTargets(time.Now()).Targets {
		for i := 0; t.Scrub != nil && i < len(t.Scrub.Damaged); i++ {
			if d := &t.Scrub.Damaged[i]; d.FID == c.QueryParam("fid") && d.Path != "" {
				v.Paths = []string{d.Path}
			}
		}
	}
	return fresh(c, v)
}
