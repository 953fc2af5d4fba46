package lfs

import (
	"math"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/strakefs/strake/fs/virtual"
)

// ladviseFlags are ladvise's flags as they were given.
type ladviseFlags struct{ advice, start, end, length string }

func newLadvise() *cobra.Command {
	var f ladviseFlags
	c := &cobra.Command{
		Use:   "ladvise -a willread|dontneed [-s START] [-e END | -l LENGTH] FILE...",
		Short: "tell the OSTs what of files will be read soon, or not again",
		Long: `ladvise is posix_fadvise(2) for the servers: willread lets the OSTs read the bytes from their disks into memory
before many clients want them, dontneed lets what is on their disks go from memory. Both are wishes.`,
		Example: "  lfs ladvise -a willread -s 0 -e 10g /mnt/strake/input",
	}
	c.Flags().StringVarP(&f.advice, "advice", "a", "", "willread or dontneed")
	c.Flags().StringVarP(&f.start, "start", "s", "0", "the first byte")
	c.Flags().StringVarP(&f.end, "end", "e", "", "the first byte behind; else the file's end")
	c.Flags().StringVarP(&f.length, "length", "l", "", "how many bytes")
	const locks = "clients take and give back their locks by themselves"
	refuseFlags(c, []refusal{
		{"mode", "m", true, locks}, {"unset", "u", false, locks}, {"background", "b", false, "put & behind the command"},
	})
	c.RunE = run(1, -1, func(s *session, args []string) error {
		q, err := f.parse()
		if err != nil {
			return err
		}
		s.each(args, func(p string) error {
			err := regular(p)
			if err == nil {
				_, err = get(p, q.Name())
			}
			return err
		})
		return nil
	})
	return c
}

func (f *ladviseFlags) parse() (virtual.AdviceQuery, error) {
	q := virtual.AdviceQuery{End: math.MaxUint64}
	switch f.advice {
	case "willread":
	case "dontneed":
		q.Drop = true
	case "lockahead", "locknoexpand", "unset_locknoexpand":
		return q, usagef("-a %s is not supported by this version: clients take and give back their locks by themselves", f.advice)
	case "":
		return q, usagef("-a says what to tell: willread or dontneed")
	default:
		return q, usagef("%s is no advice: willread or dontneed", strconv.Quote(f.advice))
	}
	var err error
	if q.Start, err = parseSize(f.start); err != nil {
		return q, err
	}
	switch {
	case f.end != "" && f.length != "":
		return q, usagef("-e and -l exclude each other")
	case f.end != "":
		q.End, err = parseSize(f.end)
	case f.length != "":
		var n uint64
		n, err = parseSize(f.length)
		q.End = q.Start + min(n, math.MaxUint64-q.Start)
	}
	if err == nil && q.End <= q.Start {
		err = usagef("the range from %d to %d holds no byte", q.Start, q.End)
	}
	return q, err
}
