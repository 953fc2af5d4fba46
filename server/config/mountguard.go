package config

// MountGuard is the value of --mount-guard.
type MountGuard uint8

const (
	// MountGuardAuto decides at the stop, by its cause and by whether the mount is in use.
	MountGuardAuto MountGuard = iota
	// MountGuardOn blocks the mount points from the start of the process until they are unmounted.
	MountGuardOn
	// MountGuardOff unmounts at every orderly stop.
	MountGuardOff
)

func resolveMountGuard(c *Config, s Settings) error {
	switch mode := s.mode(KeyMountGuard); mode {
	case "", "auto":
		c.MountGuard = MountGuardAuto
	case "on", "true":
		c.MountGuard = MountGuardOn
	case "off", "false":
		c.MountGuard = MountGuardOff
	default:
		return invalidf("%s: unknown mode %q; want auto, on or off", s.origin(KeyMountGuard), mode)
	}
	return nil
}
