package service

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/assets"
	"github.com/strakefs/strake/fs/mounttab"
	"github.com/strakefs/strake/internal/base/atomicfile"
	"github.com/strakefs/strake/server/config"
)

const installLong = `install takes the flags of a node and makes a service of it, which starts now and at every boot. It writes /etc/strake/NAME.yaml,
makes the directories, and enables strake@NAME.service. It returns when the node is up, or says why it is not. A token is taken out of the
file again once the node has joined. With --name alone it uses the file that is there.

Servers run as the user strake in a sandbox; a node with the role client or all runs as root. A node that runs already is left running.`

// installer is one run of install.
type installer struct {
	*instance
	out                    io.Writer
	force, noStart, dryRun bool
	uid, gid               int // of the node
}

// setting collects the values of a key's flag.
type setting struct {
	key config.Key
	all config.Settings
}

func (s setting) String() string { return "" }
func (s setting) Type() string   { return s.key.Arg }
func (s setting) Set(v string) error {
	s.all[s.key.Name] = config.Setting{Values: append(s.all[s.key.Name].Values, v), Origin: "--" + s.key.Name}
	return nil
}

// KeepsAll reports whether the flag may be repeated.
func (s setting) KeepsAll() bool { return s.key.Repeated }

func newInstall() *cobra.Command {
	in, name, settings := &installer{}, "", config.Settings{}
	c := &cobra.Command{
		Use: "install --role=ROLE [flags]", Short: "make a node a service, and start it", Long: installLong,
		Example: `  strake service install --role=mds --data /srv/mdt
  strake service install --role=oss --data /srv/ost0 --mgs mds1 --token TOKEN
  strake service install --role=mds --replica --data /srv/mdt --mgs mds1 --token TOKEN
  strake service install --name oss        # after a change of /etc/strake/oss.yaml`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			binary, err := os.Executable()
			if err != nil {
				return fmt.Errorf("own binary: %w", err)
			}
			if in.instance, err = newInstance(name, binary, settings); err != nil {
				return err
			}
			in.out = c.OutOrStdout()
			return in.run()
		},
	}
	f := c.Flags()
	f.SortFlags = false
	f.StringVar(&name, "name", "", "the `NAME` in strake@NAME.service (default: the role)")
	f.BoolVar(&in.force, "force", false, "replace a configuration file that says something else")
	f.BoolVar(&in.noStart, "no-start", false, "start at the next boot, not now")
	f.BoolVar(&in.dryRun, "dry-run", false, "print configuration and unit, and change nothing")
	for _, k := range config.Keys() {
		if k.Name != config.KeyConfig {
			flag := f.VarPF(setting{k, settings}, k.Name, k.Short, k.Help)
			flag.NoOptDefVal, flag.Hidden = k.Bare, k.Hidden
		}
	}
	return c
}

func (in *installer) run() error {
	if in.dryRun {
		for _, f := range []file{{configOf(in.name), configText(joined(in.settings))}, in.unit(), in.dropIn()} {
			fmt.Fprintf(in.out, "==> %s\n%s\n", f.path, f.text)
		}
		return nil
	}
	defer syscall.Umask(syscall.Umask(0o022)) // the servers' user has to get through the folders made here
	for _, step := range []func() error{in.check, in.makeUser, in.makeFolders, in.writeConfig, in.writeUnit, in.start} {
		if err := step(); err != nil {
			return fmt.Errorf("service install: %w", err)
		}
	}
	return nil
}

func booted() bool { return exists("/run/systemd/system") }

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func (in *installer) check() error {
	if os.Geteuid() != 0 {
		return errors.New("run it as root")
	}
	if !booted() && !in.noStart {
		return errors.New("systemd does not run here; give the same flags to strake itself, or add --no-start to prepare an image")
	}
	path := configOf(in.name)
	old, err := config.ReadFile(path)
	if !in.force && !errors.Is(err, fs.ErrNotExist) && configText(joined(old)) != configText(joined(in.settings)) {
		return fmt.Errorf("%s is there and says something else; --force replaces it, another --name makes a second node", path)
	}
	if in.mounting() {
		return nil
	}
	owner, _ := user.Lookup(account)
	for _, dir := range in.folders() {
		var st syscall.Stat_t
		if !empty(dir) && syscall.Stat(dir, &st) == nil && (owner == nil || owner.Uid != strconv.Itoa(int(st.Uid))) {
			// The advice needs the user.
			return errors.Join(in.makeUser(), fmt.Errorf("%s is not empty, and does not belong to the user %s; if it is this node's, "+
				"stop the node and run chown -R %[2]s: %[1]s", dir, account))
		}
	}
	return nil
}

// empty reports whether a folder is absent, or holds no more than a new disk does.
func empty(dir string) bool {
	names, err := os.ReadDir(dir)
	return errors.Is(err, fs.ErrNotExist) || err == nil && !slices.ContainsFunc(names, func(e fs.DirEntry) bool { return e.Name() != "lost+found" })
}

// makeUser makes the servers' user and its places, as the package does.
func (in *installer) makeUser() error {
	if in.mounting() {
		return nil
	}
	for _, kind := range []string{"sysusers", "tmpfiles"} {
		if name := kind + ".d/strake.conf"; !exists("/usr/lib/"+name) && !exists("/etc/"+name) {
			if err := write(file{"/etc/" + name, assets.System(kind + ".conf")}, 0o644, 0); err != nil {
				return err
			}
		}
	}
	if _, err := tool("systemd-sysusers", "strake.conf"); err != nil {
		return err
	}
	if booted() {
		if _, err := tool("systemd-tmpfiles", "--create", "strake.conf"); err != nil {
			return err
		}
	}
	// id(1) knows the users of a directory service too.
	for flag, id := range map[string]*int{"-u": &in.uid, "-g": &in.gid} {
		text, err := tool("id", flag, account)
		if err == nil {
			*id, err = strconv.Atoi(text)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (in *installer) makeFolders() error {
	for _, dir := range slices.DeleteFunc(in.folders(), func(dir string) bool { return !empty(dir) }) {
		if err := os.MkdirAll(dir, 0o755); err != nil {
			return err
		}
		if st := new(syscall.Stat_t); in.uid != 0 && syscall.Stat(dir, st) == nil && int(st.Uid) == in.uid {
			continue // prepared by hand, perhaps on NFS where root may not
		}
		if err := errors.Join(os.Chown(dir, in.uid, in.gid), os.Chmod(dir, 0o700)); err != nil {
			return err
		}
	}
	for _, m := range in.cfg.Mounts {
		if _, mounted := mounttab.At(m.Dir); !mounted {
			if err := os.MkdirAll(m.Dir, 0o755); err != nil {
				return err
			}
		}
	}
	return nil
}

func (in *installer) writeConfig() error {
	path := configOf(in.name)
	if in.own {
		return errors.Join(os.Chown(path, 0, in.gid), os.Chmod(path, 0o640))
	}
	return write(file{path, configText(in.settings)}, 0o640, in.gid)
}

// writeUnit writes a unit only where the package's would not do, so that an upgrade of the package is one of the unit.
func (in *installer) writeUnit() error {
	unit := in.unit()
	var have []byte
	for _, path := range []string{unit.path, "/usr/lib/systemd/system/" + unitOf(in.name), "/usr/lib/systemd/system/" + unitOf("")} {
		if have, _ = os.ReadFile(path); have != nil {
			break
		}
	}
	if string(have) != unit.text {
		if err := write(unit, 0o644, 0); err != nil {
			return err
		}
	}
	if err := write(in.dropIn(), 0o644, 0); err != nil {
		return err
	}
	_, err := tool("systemctl", "reenable", unitOf(in.name)) // which reloads
	return err
}

func (in *installer) start() error {
	unit, path := unitOf(in.name), configOf(in.name)
	if in.noStart {
		fmt.Fprintf(in.out, "%s starts at the next boot, with %s\n", unit, path)
		return nil
	}
	if _, err := tool("systemctl", "is-active", unit); err == nil {
		fmt.Fprintf(in.out, "%s runs already; changes count after systemctl restart %[1]s\n", unit)
		return nil
	}
	_, _ = tool("systemctl", "reset-failed", unit) // Forgets earlier starts, which count against the limit. It fails if there were none.
	since := fmt.Sprintf("@%d", time.Now().Unix())
	if _, err := tool("systemctl", "restart", unit); err != nil {
		why := lastWords(unit, since)
		_, err = tool("systemctl", "stop", unit)
		return errors.Join(fmt.Errorf("%s did not start: %s", unit, why), err)
	}
	fmt.Fprintf(in.out, "%s runs, and starts at every boot\n  configuration  %s\n  log            journalctl -u %[1]s\n", unit, path)
	if in.cfg.Replica {
		fmt.Fprintln(in.out, "  it becomes a voter when it has caught up: see lctl replica_status")
	} else if in.cfg.HostMGS && in.cfg.Listen != "" && in.cfg.Insecure == config.InsecureOff {
		fmt.Fprintln(in.out, "  to let a node join: strake token create --role oss (or client, or mds for a replica)")
	}
	in.settings = joined(in.settings)
	return in.writeConfig()
}

// write replaces a file whole. It is root's, and the group's with that id.
func write(f file, mode fs.FileMode, gid int) error {
	if err := os.MkdirAll(filepath.Dir(f.path), 0o755); err != nil {
		return err
	}
	return atomicfile.Replace(f.path, func(tmp *os.File) error {
		_, err := tmp.WriteString(f.text)
		return errors.Join(err, tmp.Chown(0, gid), tmp.Chmod(mode))
	})
}
