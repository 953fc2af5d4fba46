package lfs

import (
	"errors"

	"github.com/spf13/cobra"
	"golang.org/x/sys/unix"

	"github.com/strakefs/strake/fs/virtual"
)

// Flags of the size that an MDT has of a file, as the field's tool prints them.
const (
	somStrict = 1 // it is right
	somStale  = 2 // it was right once
)

func newGetsom() *cobra.Command {
	var size, blocks, flags bool
	c := &cobra.Command{
		Use:   "getsom [-s | -b | -f] FILE...",
		Short: "show the size of files that the MDT has",
		Long: `getsom shows size, blocks and a flag of each file as its MDT has them. The flag is 1 where they are right, and 2
while somebody writes the file or if a client has died as it wrote it: then everybody who wants the size
asks the OSTs, until the file is written again, or lfs somsync has looked at it.`,
	}
	c.Flags().BoolVarP(&size, "size", "s", false, "the size alone, in bytes")
	c.Flags().BoolVarP(&blocks, "blocks", "b", false, "the blocks of 512 bytes alone")
	c.Flags().BoolVarP(&flags, "flags", "f", false, "the flag alone")
	c.MarkFlagsMutuallyExclusive("size", "blocks", "flags")
	c.RunE = run(1, -1, func(s *session, args []string) error {
		for _, p := range args {
			som, err := getSom(p)
			if err != nil {
				s.fail(p, err)
				continue
			}
			flag := somStale
			if som.Sure {
				flag = somStrict
			}
			switch {
			case size:
				s.printf("%d\n", som.Size)
			case blocks:
				s.printf("%d\n", som.Blocks)
			case flags:
				s.printf("%d\n", flag)
			default:
				s.printf("file: %s size: %d blocks: %d flags: %d\n", safe(p), som.Size, som.Blocks, flag)
			}
		}
		return nil
	})
	return c
}

func getSom(path string) (virtual.SizeOnMDT, error) {
	var som virtual.SizeOnMDT
	err := getJSON(path, virtual.Som, &som)
	return som, err
}

func newSomsync() *cobra.Command {
	c := &cobra.Command{
		Use:   "somsync FILE...",
		Short: "let the MDT know the size of files again",
		Long: `somsync sees to it that the MDT knows the size of each file, where a client has died as it wrote it. A file that
somebody is writing is left to them. The caller must be allowed to write the file, which is not changed.`,
		Example: "  lfs find /mnt/strake -type f -print0 | xargs -0 lfs somsync",
	}
	c.RunE = run(1, -1, func(s *session, args []string) error {
		s.each(args, syncSom)
		return nil
	})
	return c
}

// syncSom opens a file for writing and closes it: whoever closes a file last that was open for writing tells the MDT its size.
func syncSom(path string) error {
	som, err := getSom(path)
	if err != nil || som.Sure {
		return err
	}
	fd, err := againInt(func() (int, error) {
		return unix.Open(path, unix.O_WRONLY|unix.O_NONBLOCK|unix.O_NOFOLLOW|unix.O_CLOEXEC, 0)
	})
	if errors.Is(err, unix.ELOOP) {
		return errors.New("is a symbolic link")
	}
	if err != nil {
		return err
	}
	return unix.Close(fd)
}
