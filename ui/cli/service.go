package cli

import "github.com/strakefs/strake/server/config"

// serviceEnv is set by the shipped units. It lacks the prefix STRAKE_, so that an older binary under a newer unit ignores it.
const serviceEnv = "SERVICE_STRAKE"

// exitConfig is EX_CONFIG of sysexits(3). A unit cannot go by exitUsage: a panic, after which it must restart, has that status too.
const exitConfig = 78

// configError is a configuration that a service cannot start with.
type configError struct{ error }

func (e configError) Unwrap() error { return e.error }
func (configError) ExitCode() int   { return exitConfig }

// asService adapts the result of reading the configuration, if the process runs under a shipped unit.
func asService(environ []string, cfg config.Config, err error) (config.Config, error) {
	if !hasEnv(environ, serviceEnv) {
		return cfg, err
	}
	if err != nil {
		return cfg, configError{err}
	}
	if cfg.MountGuard == config.MountGuardAuto { // Jobs start at boot even if the servers are down.
		cfg.MountGuard = config.MountGuardOn
	}
	return cfg, nil
}
