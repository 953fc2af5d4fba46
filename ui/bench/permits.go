package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/layout"
	"github.com/strakefs/strake/fs/virtual"
)

// permitsLeast is the part of the rate without capabilities that has to be left with them.
const permitsLeast = 0.98

// permitOptions are the flags of `strake bench capabilities`.
type permitOptions struct {
	pairing
	dir   string
	check bool
}

func newCapabilities() *cobra.Command {
	var o permitOptions
	cmd := &cobra.Command{
		Use:   "capabilities",
		Short: "Measure what object capabilities cost on small files",
		Long: `Starts strake as one MDS, two OSS and a client (TCP on loopback). One thread writes new files of 4 KiB, and then reads them, with nothing
cached at the client: once in the default layout, where the bytes stay on the MDT, and once with one stripe on an OST. While it works,
mdt.*.capabilities is switched every few milliseconds, in random order, between needed (nothing is signed or checked for this client) and always
(capabilities, tickets and seals are signed, kept and shown, and the OSTs check them).

Prints for each workload the rates, the CPU time of the servers for a file, and the median of the rounds' ratios with 95 % limits. It
holds when every ratio is at least 0.98, and its lower limit at least 0.96. Rounds go on until the limits are narrow or the time is over.`,
		Args: cobra.NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := atLeast1(map[string]int64{"slice": int64(o.slice / time.Millisecond)}); err != nil {
				return err
			}
			if tls, _ := cmd.Flags().GetBool("tls"); tls {
				return errors.New("bench: a client with a certificate always has capabilities, so there is nothing to compare: leave out --tls")
			}
			return o.run(cmd.Context(), cmd.OutOrStdout())
		},
	}
	f := cmd.Flags()
	f.StringVar(&o.dir, "dir", "", "directory on the disk to measure (default: a new one in the temporary directory)")
	o.flags(f, 3)
	f.BoolVar(&o.check, "check", false, "exit status 1 when it does not hold")
	return cmd
}

func (o *permitOptions) run(ctx context.Context, out io.Writer) error {
	var found []*comparison
	machine, err := trial{dir: o.dir, clients: 1, clientFlags: singleRequests()}.run(ctx, func(s *system) error {
		o.servers, o.deadline = s.list[:3], time.Now().Add(o.length())
		var spells []spell
		for _, where := range [...]string{"MDT", "OST"} {
			write, read := &comparison{Name: "write, " + where, Bar: permitsLeast}, &comparison{Name: "read, " + where, Bar: permitsLeast}
			found = append(found, write, read)
			spells = append(spells, spellOf(func() error { return o.spell(ctx, s, where == "OST", write, read) }, write, read))
		}
		return o.settle(ctx, spells...)
	})
	if err != nil {
		return err
	}
	text, holds := fmt.Sprintf("%v\n4 KiB files; ours is with capabilities, the control without\n%s\n", machine, comparisonHead), true
	for _, c := range found {
		text, holds = text+c.String()+"\n", holds && c.Holds
	}
	if _, err = fmt.Fprintf(out, "%sat most 2 %%: %s\n", inColumns(text), holdsText(holds)); err == nil && o.check && !holds {
		err = fmt.Errorf("bench: capabilities: %s", verdictNot)
	}
	return err
}

// spell writes files in a new folder, and reads each once.
func (o *permitOptions) spell(ctx context.Context, s *system, onOST bool, write, read *comparison) error {
	folder, err := os.MkdirTemp(s.mnts[0], "capabilities-")
	if l := layout.Plain(1, 0); err == nil && onOST {
		err = unix.Setxattr(folder, virtual.Layout, l.Append(nil), 0)
	}
	if err != nil {
		return fmt.Errorf("bench: %w", err)
	}
	signing := lever{s.list[0], "mdt.*.capabilities", [2]string{"always", "needed"}}
	files, b := 0, make([]byte, 4096)
	for _, c := range [...]*comparison{write, read} {
		if err := dropLocks(ctx, s.list[3:]); err != nil {
			return err
		}
		err := o.switched(ctx, c, signing, gang{workers: 1, threads: true, step: func(_, n int) error {
			if c == write {
				files++
			} else if n == files {
				return errNoTurns
			}
			return useSmallFile(fmt.Sprintf("%s/f%d", folder, n), b, c == write)
		}})
		if err != nil {
			return err
		}
	}
	return nil
}

// useSmallFile makes a file of b, or reads it into b.
func useSmallFile(name string, b []byte, write bool) error {
	flags, use := unix.O_RDONLY, unix.Read
	if write {
		flags, use = unix.O_WRONLY|unix.O_CREAT|unix.O_EXCL, unix.Write
	}
	fd, err := unix.Open(name, flags|unix.O_CLOEXEC, 0o644)
	if err != nil {
		return fmt.Errorf("bench: %s: %w", name, err)
	}
	n, err := use(fd, b)
	if err = errors.Join(err, unix.Close(fd)); err != nil || n != len(b) {
		return fmt.Errorf("bench: %s: %d of %d bytes: %w", name, n, len(b), cmp.Or(err, io.ErrUnexpectedEOF))
	}
	return nil
}
