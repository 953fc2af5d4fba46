package lfs

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// fileList says where the names of files come from that are not on the command line.
type fileList struct {
	// path is a file with a name a line; "-" is standard input, empty no list.
	path string
	// nul: names end with NUL, and come from standard input if path is empty.
	nul bool
}

// on reports whether there is a list.
func (l *fileList) on() bool { return l.nul || l.path != "" }

// each calls fn with the names of the command line, then with those of the list as they come. Empty ones are passed over.
func (l *fileList) each(args []string, stdin io.Reader, fn func(name string)) error {
	for _, a := range args {
		fn(a)
	}
	if !l.on() {
		return nil
	}
	in := stdin
	if l.path != "" && l.path != "-" {
		f, err := os.Open(l.path)
		if err != nil {
			return fmt.Errorf("%s: %s", safe(l.path), reason(err))
		}
		defer f.Close()
		in = f
	}
	end := byte('\n')
	if l.nul {
		end = 0
	}
	s := bufio.NewScanner(in)
	s.Buffer(nil, unix.PathMax+1)
	s.Split(func(data []byte, last bool) (int, []byte, error) {
		if i := bytes.IndexByte(data, end); i >= 0 {
			return i + 1, data[:i], nil
		}
		if last && len(data) > 0 {
			return len(data), data, nil
		}
		return 0, nil, nil
	})
	for s.Scan() {
		name := s.Text()
		if !l.nul {
			name = nameOnLine(name)
		}
		if name != "" {
			fn(name)
		}
	}
	if errors.Is(s.Err(), bufio.ErrTooLong) {
		return fmt.Errorf("a name in the list is longer than a path can be: do its names end with NUL (-0)?")
	}
	return s.Err()
}

// nameOnLine removes the carriage return and the byte order mark that Windows editors write, unless a file has them in its name.
func nameOnLine(line string) string {
	name := strings.TrimPrefix(strings.TrimSuffix(line, "\r"), "\ufeff")
	if name != line {
		if _, err := os.Lstat(line); err == nil {
			return line
		}
	}
	return name
}
