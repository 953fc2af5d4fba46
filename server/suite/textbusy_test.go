package suite

import (
	"os"
	"os/exec"
	"testing"

	"golang.org/x/sys/unix"
)

func TestProgramOfAnotherMountIsBusy(t *testing.T) {
	t.Parallel()
	coherent(t, func(t *testing.T, m *mounts) {
		m.real(t)
		dirs := m.folders(t)
		here, there := dirs[0]+"/sleep", dirs[1]+"/sleep"
		sleep, err := exec.LookPath("sleep")
		must(t, err)
		run(t, "", "cp", sleep, there) // Written by another process: children that other tests start would inherit a descriptor of this one.
		program := exec.Command(here, "600")
		must(t, program.Start())
		defer program.Process.Kill()
		is(t, "open for writing", opensWith(unix.O_WRONLY)("", there), unix.ETXTBSY)
		is(t, "truncate", os.Truncate(there, 0), unix.ETXTBSY)
		run(t, "", there, "0")
		must(t, program.Process.Kill())
		_ = program.Wait()

		// Neither side waits for the other's close to be reported.
		shell(t, "", "for i in 1 2 3 4 5; do cp "+sleep+" "+there+"; "+here+" 0; done")

		must(t, withFd(there, unix.O_WRONLY, func(int) error {
			is(t, "execve of a file that is open for writing", exec.Command(here, "0").Run(), unix.ETXTBSY)
			return nil
		}))
	})
}

func TestProgramStaysBusyOverARestartOfTheMDS(t *testing.T) {
	t.Parallel()
	m := newMounts(t, 2)
	dirs := m.folders(t)
	shell(t, dirs[0], `cp "$(command -v sleep)" sleep`)
	program := exec.Command(dirs[0]+"/sleep", "600")
	must(t, program.Start())
	defer program.Wait()
	defer program.Process.Kill()
	m.crash(t, "mds")
	is(t, "open for writing", opensWith(unix.O_WRONLY)("", dirs[1]+"/sleep"), unix.ETXTBSY)
}
