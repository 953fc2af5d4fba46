package cli

import (
	"context"
	"log/slog"
	"os"
	"strings"
	"time"

	"github.com/strakefs/strake/server/config"
)

// reloader is a Node that follows its configuration while it runs. It is told of one that was refused too.
type reloader interface {
	Reload(r config.Reloaded, refused error)
}

// source is where a node's configuration comes from.
type source struct {
	environ []string
	flags   config.Settings
	running config.Settings // those in force
	level   slog.LevelVar
	hangups chan os.Signal
	changed func(config.Settings) // hears of the settings after a reload; it may be nil
}

// first reads the configuration to start with.
func (s *source) first() (cfg config.Config, err error) {
	if s.running, err = gather(s.environ, s.flags); err != nil {
		return cfg, err
	}
	return s.use()
}

// use makes the configuration of the settings in force.
func (s *source) use() (config.Config, error) {
	cfg, err := config.New(s.running)
	s.level.Set(cfg.LogLevel)
	return cfg, err
}

// follow reloads at each SIGHUP until done is closed. Nobody waits for it: a file that does not answer must not hold up a stop.
func (s *source) follow(node Node, log *slog.Logger, done <-chan struct{}) {
	for {
		select {
		case <-s.hangups:
			s.reload(node, log)
		case <-done:
			return
		}
	}
}

func (s *source) reload(node Node, log *slog.Logger) {
	var r config.Reloaded
	next, err := gather(s.environ, s.flags)
	if err == nil {
		r, err = config.Reload(s.running, next)
	}
	if n, ok := node.(reloader); ok {
		n.Reload(r, err)
	}
	if err != nil {
		log.Error("configuration not reloaded: nothing has changed", "err", err)
		return
	}
	s.running = r.Settings
	if s.changed != nil {
		s.changed(r.Settings)
	}
	s.level.Set(r.Config.LogLevel)
	line := slog.NewRecord(time.Now(), slog.LevelInfo, "configuration reloaded", 0)
	line.Add("applied", strings.Join(r.Applied, ","), "needs_restart", strings.Join(r.Restart, ","))
	if len(r.Restart) > 0 {
		line.Level = slog.LevelWarn
	}
	_ = log.Handler().Handle(context.Background(), line) // Whatever the level is: somebody has asked, and waits for the answer.
}
