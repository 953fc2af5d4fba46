package owners

import (
	"bufio"
	"context"
	"errors"
	"os"
	"os/exec"
	"os/user"
	"strconv"
	"strings"
	"time"

	"github.com/strakefs/strake/fs/virtual"
)

// projidFile names projects, each line NAME:NUMBER (projid(5)).
const projidFile = "/etc/projid"

// lookupTime bounds what the machine's directory services have for a reply.
const lookupTime = 15 * time.Second

// getent asks the machine's databases of names, whichever services they come from. It gives the lines found, by their fields; false where
// there is no such command.
func getent(ctx context.Context, database string, keys ...string) ([][]string, bool) {
	ctx, cancel := context.WithTimeout(ctx, lookupTime)
	defer cancel()
	out, err := exec.CommandContext(ctx, "getent", append([]string{database}, keys...)...).Output()
	var exit *exec.ExitError
	if err != nil && !errors.As(err, &exit) {
		return nil, false
	}
	return fieldsOf(string(out)), true
}

func fieldsOf(text string) [][]string {
	var all [][]string
	for line := range strings.Lines(text) {
		all = append(all, strings.Split(strings.TrimRight(line, "\r\n"), ":"))
	}
	return all
}

var databases = map[virtual.QuotaKind]string{virtual.QuotaUser: "passwd", virtual.QuotaGroup: "group"}

// Lookup finds the id of a name; false if there is none.
func Lookup(ctx context.Context, kind virtual.QuotaKind, name string) (uint32, bool, error) {
	if kind == virtual.QuotaProject {
		all, err := projects()
		for _, f := range all {
			if id, ok := idOf(f, 1); ok && f[0] == name {
				return id, true, nil
			}
		}
		return 0, false, err
	}
	if name == "" || name[0] == '-' || strings.ContainsAny(name, ":\n\x00") || strings.Trim(name, "0123456789") == "" {
		return 0, false, nil
	}
	if lines, ok := getent(ctx, databases[kind], name); ok {
		for _, f := range lines {
			if id, ok := idOf(f, 2); ok {
				return id, true, nil
			}
		}
		return 0, false, nil
	}
	var text string
	if kind == virtual.QuotaUser {
		if u, err := user.Lookup(name); err == nil {
			text = u.Uid
		}
	} else if g, err := user.LookupGroup(name); err == nil {
		text = g.Gid
	}
	id, ok := idOf([]string{text}, 0)
	return id, ok, nil
}

// idOf reads the id of a line.
func idOf(fields []string, at int) (uint32, bool) {
	if at >= len(fields) {
		return 0, false
	}
	n, err := strconv.ParseUint(fields[at], 10, 32)
	return uint32(n), err == nil && n <= virtual.IDMax
}

func projects() ([][]string, error) {
	f, err := os.Open(projidFile)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	defer f.Close()
	var all [][]string
	lines := bufio.NewScanner(f)
	for lines.Scan() {
		if text := strings.TrimSpace(lines.Text()); text != "" && text[0] != '#' {
			all = append(all, strings.Split(text, ":"))
		}
	}
	return all, lines.Err()
}

// Names finds the names of many ids at once. Those without one are not in it.
func Names(ctx context.Context, kind virtual.QuotaKind, ids []uint32) map[uint32]string {
	names := make(map[uint32]string)
	at := 2
	var lines [][]string
	ok := true
	if kind == virtual.QuotaProject {
		at = 1
		lines, _ = projects() // a number is as good
	} else {
		keys := make([]string, len(ids))
		for i, id := range ids {
			keys[i] = strconv.FormatUint(uint64(id), 10)
		}
		lines, ok = getent(ctx, databases[kind], keys...)
	}
	for _, f := range lines {
		if id, found := idOf(f, at); found && names[id] == "" {
			names[id] = f[0]
		}
	}
	for i := 0; !ok && i < len(ids); i++ {
		text := strconv.FormatUint(uint64(ids[i]), 10)
		if kind == virtual.QuotaUser {
			if u, err := user.LookupId(text); err == nil {
				names[ids[i]] = u.Username
			}
		} else if g, err := user.LookupGroupId(text); err == nil {
			names[ids[i]] = g.Name
		}
	}
	return names
}
