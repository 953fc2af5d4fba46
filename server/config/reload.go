package config

import (
	"maps"
	"slices"
)

// Reloaded is what a running process makes of new settings.
type Reloaded struct {
	// Settings are those in force from now on, Config what follows from them.
	Settings Settings
	Config   Config
	// Applied are the keys that have changed, Restart those that differ and stay as they are until the next start.
	Applied, Restart []string
}

// Reload takes of next what a process that runs with running can follow. It returns ErrInvalid, and nothing is to change, when next
// would start no process, or when what could be taken does not go with what must stay.
func Reload(running, next Settings) (r Reloaded, err error) {
	if _, err := New(next); err != nil {
		return r, err
	}
	r.Settings = maps.Clone(running)
	for _, k := range keys {
		was, want := running.list(k.Name), next.list(k.Name)
		live := slices.Contains([]string{KeyLogLevel, KeyBackupDir, KeyBackupEvery, KeyBackupKeep}, k.Name) ||
			k.Name == KeyMGS && len(was) > 0 && len(want) > 0 // Who hosts the MGS does not change.
		switch {
		case slices.Equal(was, want):
		case len(want) == 0 && (k.Name == KeyToken || k.Name == KeyTokenFile || k.Name == KeyReplace): // It has done its work.
		case !live:
			r.Restart = append(r.Restart, k.Name)
		default:
			r.Applied = append(r.Applied, k.Name)
			if r.Settings[k.Name] = next[k.Name]; !next.has(k.Name) {
				delete(r.Settings, k.Name)
			}
		}
	}
	r.Config, err = New(r.Settings)
	return r, err
}

// ParseMGS reads addresses of the MGS, with commas between them, by the rules that --mgs has in this configuration. origin is for errors.
func (c Config) ParseMGS(origin, text string) ([]string, error) {
	c.MGS = nil
	err := resolveMGS(&c, Settings{KeyMGS: {Values: []string{text}, Origin: origin}})
	return c.MGS, err
}
