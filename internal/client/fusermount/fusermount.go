package fusermount

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"strings"

	"golang.org/x/sys/unix"
)

const program = "fusermount3"

// Mount mounts at dir and returns the connection, a descriptor of /dev/fuse that the caller owns. The mount is always nosuid and nodev.
func Mount(dir, source string, options []string) (int, error) {
	pair, err := unix.Socketpair(unix.AF_UNIX, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return -1, fmt.Errorf("socket for %s: %w", program, err)
	}
	defer unix.Close(pair[0])
	theirs := os.NewFile(uintptr(pair[1]), "socket")
	defer theirs.Close()
	name := "fsname=" + strings.NewReplacer(`\`, `\\`, ",", `\,`).Replace(source)
	cmd := exec.Command(program, "-o", strings.Join(append([]string{name}, options...), ","), "--", dir)
	cmd.Env = []string{"_FUSE_COMMFD=3"}
	cmd.ExtraFiles = []*os.File{theirs}
	if err := run(cmd); err != nil {
		return -1, err
	}
	return receive(pair[0])
}

// receive takes the descriptor that the program has left in a socket.
func receive(socket int) (int, error) {
	control := make([]byte, unix.CmsgSpace(4))
	_, n, _, _, err := unix.Recvmsg(socket, make([]byte, 1), control, unix.MSG_CMSG_CLOEXEC|unix.MSG_DONTWAIT)
	if err != nil {
		return -1, fmt.Errorf("%s passed no connection: %w", program, err)
	}
	if messages, _ := unix.ParseSocketControlMessage(control[:n]); len(messages) == 1 {
		if fds, _ := unix.ParseUnixRights(&messages[0]); len(fds) == 1 {
			return fds[0], nil
		}
	}
	return -1, errors.New(program + " passed no connection")
}

// Try returns the error that Mount would. It mounts on a temporary subdirectory, so that nobody who waits for the mount at dir takes the
// trial for it.
func Try(dir string) error {
	var st unix.Stat_t
	if unix.Stat(dir, &st) == nil && st.Mode&unix.S_ISVTX != 0 && int(st.Uid) != os.Getuid() {
		return errors.New("it is another user's sticky directory; choose a directory of your own")
	}
	trial, err := os.MkdirTemp(dir, ".trial-")
	if err != nil {
		return fmt.Errorf("%w; run as root, or choose a directory that you may write to", errors.Unwrap(err))
	}
	defer os.Remove(trial)
	fd, err := Mount(trial, "trial", nil)
	if err != nil {
		return err
	}
	return errors.Join(unix.Close(fd), Detach(trial))
}

// Detach unmounts lazily, as umount -l does: by the system call if the process may, and else through the program.
func Detach(dir string) error {
	if err := unix.Unmount(dir, unix.MNT_DETACH|unix.UMOUNT_NOFOLLOW); !errors.Is(err, os.ErrPermission) {
		return err
	}
	return run(exec.Command(program, "-u", "-z", "--", dir))
}

// AllowsOther reports whether the host lets ordinary users mount with allow_other.
func AllowsOther() bool {
	text, _ := os.ReadFile("/etc/fuse.conf")
	for line := range strings.Lines(string(text)) {
		// The program ignores a last line without a newline.
		if setting, _, _ := strings.Cut(line, "#"); strings.TrimSpace(setting) == "user_allow_other" && strings.HasSuffix(line, "\n") {
			return true
		}
	}
	return false
}

func run(cmd *exec.Cmd) error {
	out, err := cmd.CombinedOutput()
	switch {
	case errors.Is(err, exec.ErrNotFound):
		return fmt.Errorf("%w; install the package fuse3, or run as root with CAP_SYS_ADMIN", err)
	case err != nil:
		return fmt.Errorf("%s (%w); fix that, or run as root with CAP_SYS_ADMIN", strings.Join(strings.Fields(string(out)), " "), err)
	}
	return nil
}
