package terminal

import (
	"bufio"
	"errors"
	"io"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// AskSecret reads a line. On a terminal it prompts for it first, and does not show what is typed.
func AskSecret(in io.Reader, out io.Writer, prompt string) (string, error) {
	if f, ok := in.(*os.File); ok {
		if was, err := unix.IoctlGetTermios(int(f.Fd()), unix.TCGETS); err == nil {
			quiet := *was
			quiet.Lflag &^= unix.ECHO
			if err := unix.IoctlSetTermios(int(f.Fd()), unix.TCSETS, &quiet); err != nil {
				return "", err
			}
			// When the terminal is gone there is nothing to put right.
			defer func() { _ = unix.IoctlSetTermios(int(f.Fd()), unix.TCSETS, was) }()
			if _, err := io.WriteString(out, prompt); err != nil {
				return "", err
			}
			defer func() { _, _ = io.WriteString(out, "\n") }()
		}
	}
	line, err := bufio.NewReader(io.LimitReader(in, 4096)).ReadString('\n')
	if err != nil && !errors.Is(err, io.EOF) {
		return "", err
	}
	return strings.TrimRight(line, "\r\n"), nil
}
