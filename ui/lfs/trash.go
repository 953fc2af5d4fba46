package lfs

import (
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/strakefs/strake/fs/virtual"
	"github.com/strakefs/strake/ui/internal/jsontext"
	"golang.org/x/sys/unix"
)

var errNoTrash = errors.New("this mount or the MDT runs a version of strake without a trash: upgrade it")

// trashIDBase is the base in which the time of a removal is written as the id of an entry.
const trashIDBase = 36

func newTrash() *cobra.Command {
	c := &cobra.Command{
		Use:   "trash",
		Short: "list, restore and purge removed files",
		Long: `With mdt.*.trash_enabled=1, what is removed or replaced by a rename goes to the trash. It stays charged to its owner, and is purged
after mdt.*.trash_max_age, or earlier when its room is needed. You see and restore what you own; root does so for everybody.`,
	}
	c.RunE = run(0, -1, func(_ *session, args []string) error {
		if len(args) > 0 {
			return usagef("unknown command %s: there are list, restore and empty", safe(args[0]))
		}
		return c.Help()
	})
	c.AddCommand(newTrashList(), newTrashRestore(), newTrashEmpty())
	for _, v := range c.Commands() {
		v.DisableFlagsInUseLine = true
	}
	return c
}

// trashPlace is a path that need not exist: a mount point, and the rest.
type trashPlace struct{ mount, rest string }

// trashPlaceOf resolves the part of a path that exists. A symbolic link at its end is followed only from outside of strake, or with a slash behind it.
func trashPlaceOf(name string) (trashPlace, error) {
	if name == "" {
		return trashPlace{}, unix.ENOENT
	}
	if !filepath.IsAbs(name) {
		wd, err := unix.Getwd()
		if err != nil {
			return trashPlace{}, fmt.Errorf("the current directory is gone: give the whole path: %w", err)
		}
		name = wd + "/" + name
	}
	for dir, rest := name, ""; ; {
		resolved, err := filepath.EvalSymlinks(dir + "/")
		if err == nil && (rest != "" || !isStrakeSymlink(dir)) {
			m, err := mountOf(resolved)
			inside, ok := below(filepath.Join(resolved, rest), m.dir)
			if err == nil && !ok {
				err = errNotStrake
			}
			return trashPlace{m.dir, inside}, err
		}
		at := strings.LastIndexByte(dir, '/')
		if at < 0 {
			return trashPlace{}, err
		}
		rest = dir[at:] + rest
		dir = dir[:at]
	}
}

func isStrakeSymlink(name string) bool {
	info, err := os.Lstat(name)
	if err != nil || info.Mode()&os.ModeSymlink == 0 {
		return false
	}
	_, err = getFID(name)
	return err == nil
}

// ask sends one request about the place. The buffer has the largest size at once, since a change is not carried out twice.
func (p trashPlace) ask(q virtual.TrashRequest) (r virtual.TrashResult, err error) {
	q.Path = []byte(p.rest)
	name := virtual.TrashListName(&q)
	if q.Verb != virtual.TrashList {
		name = virtual.TrashChange + rand.Text()
		var value []byte
		if value, err = json.Marshal(q); err == nil {
			err = again(func() error { return unix.Setxattr(p.mount, name, value, 0) })
		}
	}
	b, n := make([]byte, valueMax), 0
	if err == nil {
		n, err = againInt(func() (int, error) { return unix.Getxattr(p.mount, name, b) })
	}
	if errors.Is(err, unix.EOPNOTSUPP) || errors.Is(err, unix.ENODATA) {
		return r, errNoTrash
	}
	if err == nil {
		err = json.Unmarshal(b[:n], &r)
	}
	if err == nil && r.Problem != "" && r.Failed == 0 {
		err = errors.New(r.Problem)
	}
	return r, err
}

// eachTrashPlace runs do for each path.
func (s *session) eachTrashPlace(paths []string, do func(arg string, p trashPlace) error) {
	s.each(paths, func(arg string) error {
		p, err := trashPlaceOf(arg)
		if err != nil {
			return err
		}
		return do(arg, p)
	})
}

// parseTrashID reads the flag --id or --since, which may be empty.
func parseTrashID(text string, paths []string) (int64, error) {
	if text == "" {
		return 0, nil
	}
	ns, err := strconv.ParseInt(text, trashIDBase, 64)
	if err != nil || ns <= 0 || len(paths) != 1 {
		return 0, usagef("an ID is one that lfs trash list has printed, and goes with the one path beside it")
	}
	return ns, nil
}

// trashLister prints entries.
type trashLister struct {
	tops, asJSON bool
	owners       map[uint32]string
}

func newTrashList() *cobra.Command {
	var l trashLister
	c := &cobra.Command{
		Use:   "list [-d] [--json] [PATH...]",
		Short: "list what was removed at or below a path",
		Long: `list prints the entries of the trash by removal, oldest first. A line on standard error names the process. Without a path it lists the
mount that the current directory is on, or else all mounts. A directory that is gone for good is shown as its FID.`,
		Example: "  lfs trash list -d /mnt/strake/home/ann",
	}
	c.Flags().BoolVarP(&l.tops, "directory", "d", false, "list removed directories without their contents")
	c.Flags().BoolVar(&l.asJSON, "json", false, "print one JSON object a line")
	c.RunE = run(0, -1, func(s *session, args []string) error {
		if len(args) == 0 {
			all, err := wantMounts([]string{"."})
			if err != nil {
				all, err = wantMounts(nil)
			}
			if err != nil {
				return err
			}
			for _, m := range all {
				args = append(args, m.dir)
			}
		}
		s.eachTrashPlace(args, func(_ string, p trashPlace) error { return l.list(s, p) })
		return nil
	})
	return c
}

func (l *trashLister) list(s *session, p trashPlace) error {
	var groups removalGroups
	defer func() { l.printGroups(s, p, groups.list) }()
	for q := (virtual.TrashRequest{Tops: l.tops}); ; {
		r, err := p.ask(q)
		if err != nil {
			return err
		}
		for _, e := range r.Entries {
			if _, ok := below("/"+string(e.Path), "/"+p.rest); !ok {
				continue
			}
			if l.asJSON {
				l.print(s, filepath.Join(p.mount, string(e.Path)), &e)
			} else {
				groups.add(e)
			}
		}
		if q.Cursor = r.Cursor; q.Cursor != nil {
			continue
		}
		if !r.Enabled {
			s.say("note: ", errors.New("the trash is off: lctl set_param -P mdt.*.trash_enabled=1 on the MDS turns it on"))
		}
		return nil
	}
}

func (l *trashLister) print(s *session, path string, e *virtual.TrashEntry) {
	id, removed := strconv.FormatInt(e.RemovedNs, trashIDBase), time.Unix(0, e.RemovedNs)
	kind := string("?pc?d?b?f?l?s???"[e.Mode>>12&15])
	if l.asJSON {
		// bufio keeps an error for Flush.
		_ = json.NewEncoder(s.out).Encode(map[string]any{"id": id, "removed": removed, "path": jsontext.String(path), "type": kind, "fid": e.FID,
			"uid": e.UID, "gid": e.GID, "size": e.Size, "link": e.Link,
			"removal": strconv.FormatUint(e.By.Removal, 16), "pid": e.By.PID, "program": e.By.Program, "temporary": e.By.Temporary})
		return
	}
	if l.owners[e.UID] == "" {
		l.owners[e.UID] = safe(nameOf(virtual.QuotaUser, e.UID))
	}
	s.printf(trashRow, id, removed.Format(time.DateTime), kind, l.owners[e.UID], e.Size, safe(path))
}

func newTrashRestore() *cobra.Command {
	var id, to, since string
	var all bool
	c := &cobra.Command{
		Use:   "restore [--id ID] [--to NEWPATH] [--since ID | --all] PATH...",
		Short: "bring a removed file or tree back",
		Long: `restore brings back what was last removed under a path, and the removed directories above it. A directory comes with its contents.
For a directory that exists, it brings back what was removed from it and below it. It never replaces anything.

It undoes one removal: what one process has removed, or the rm commands of one find or xargs. Other removals stay in the trash, and so do
temporary files, such as the journals and lock files that a program has created and removed itself.`,
		Example: `  lfs trash restore /mnt/strake/project
  lfs trash restore --id dnixcdbvl2f4 --to notes.old notes`,
	}
	c.Flags().StringVar(&id, "id", "", "restore the entry with this `ID` instead of the newest; for a directory that exists, its removal")
	c.Flags().StringVar(&to, "to", "", "restore as `NEWPATH`, which must not exist")
	c.Flags().BoolVar(&all, "all", false, "restore all removals, and temporary files too: an old journal can damage its database")
	c.Flags().StringVar(&since, "since", "", "restore all removals from the entry with this `ID` on, without temporary files")
	c.MarkFlagsMutuallyExclusive("all", "since")
	c.RunE = run(1, -1, func(s *session, args []string) (err error) {
		var q virtual.TrashRequest
		if q.RemovedNs, err = parseTrashID(id, args); err != nil {
			return err
		}
		if to != "" && len(args) > 1 {
			return usagef("--to goes with one path")
		}
		if q.SinceNs, err = parseTrashID(since, args); err != nil {
			return err
		}
		if all {
			q.SinceNs = 1
		}
		s.eachTrashPlace(args, func(arg string, p trashPlace) error {
			if to != "" {
				there, err := trashPlaceOf(to)
				if err != nil || there.mount != p.mount || there.rest == "" {
					return fmt.Errorf("--to %s is no new name on the mount %s", safe(to), safe(p.mount))
				}
				q.To = []byte(there.rest)
			}
			return p.restore(s, arg, q)
		})
		return nil
	})
	return c
}

func (p trashPlace) restore(s *session, arg string, q virtual.TrashRequest) error {
	q.Verb = virtual.TrashPlan
	plan, err := p.ask(q)
	if err != nil {
		return err
	}
	q.Verb = virtual.TrashRestore
	q.TrashSelection = plan.Selection
	r, err := p.ask(q)
	if err != nil {
		return err
	}
	s.printf("%s: %d restored", safe(arg), r.Done)
	if r.Taken > 0 {
		s.printf("; %d left in the trash because the name is in use", r.Taken)
	}
	if plan.Earlier > 0 {
		s.printf("; %d removed earlier or by others, which restore --since brings back", plan.Earlier)
	}
	if plan.Temporary > 0 {
		s.printf("; %d temporary or replaced, left in the trash", plan.Temporary)
	}
	incomplete := plan.Incomplete || r.Incomplete
	if incomplete {
		s.printf("; incomplete")
	}
	s.printf("\n")
	for _, path := range plan.Left {
		s.printf("  left: %s\n", safe(filepath.Join(p.mount, string(path))))
	}
	if more := plan.Earlier + plan.Temporary - uint64(len(plan.Left)); more > 0 {
		s.printf("  left: %d more, which lfs trash list shows\n", more)
	}
	switch {
	case r.Failed > 0:
		return fmt.Errorf("%d not restored, the first being %s", r.Failed, r.Problem)
	case r.Done == 0 && r.Taken > 0:
		return errors.New("all names are in use: restore single entries with --to")
	case incomplete:
		return errors.New("files are missing: the trash had already purged some, for age, quota, room or the removal of an OST")
	case r.Done == 0 && plan.Temporary > 0:
		return errors.New("only temporary or replaced files were removed here: restore them by name, or with --all")
	}
	return nil
}

func newTrashEmpty() *cobra.Command {
	var id string
	c := &cobra.Command{
		Use:   "empty [--id ID] [PATH...]",
		Short: "purge what was removed at or below a path",
		Long: `empty destroys entries of the trash for good: yours, or everybody's if root runs it. The default path is the current directory, and
the mount point stands for the whole trash.`,
		Example: "  lfs trash empty /mnt/strake",
	}
	c.Flags().StringVar(&id, "id", "", "purge only the entry with this `ID`, and its contents")
	c.RunE = run(0, -1, func(s *session, args []string) error {
		removed, err := parseTrashID(id, args)
		if err != nil {
			return err
		}
		if len(args) == 0 {
			args = []string{"."}
		}
		s.eachTrashPlace(args, func(arg string, p trashPlace) error {
			r, err := p.ask(virtual.TrashRequest{Verb: virtual.TrashNow})
			r.Selection.RemovedNs = removed
			if err == nil {
				r, err = p.ask(virtual.TrashRequest{Verb: virtual.TrashEmpty, TrashSelection: r.Selection})
			}
			if err == nil {
				s.printf("%s: %d purged\n", safe(arg), r.Done)
			}
			return err
		})
		return nil
	})
	return c
}
