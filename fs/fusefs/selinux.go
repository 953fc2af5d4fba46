package fusefs

import (
	"bytes"
	"os"
)

// xattrSELinux is the attribute that holds a file's SELinux label.
//
// ls -l asks for it of every file, and the kernel caches no reply. After one EOPNOTSUPP it asks no more on that mount. So on a host without SELinux
// a missing label is reported as unsupported, as in Lustre. Labels that other hosts have stored can still be read.
const xattrSELinux = "security.selinux"

// lacksSELinux reports whether the kernel is known to run without SELinux, which registers its file system only when it is enabled.
func lacksSELinux() bool {
	types, err := os.ReadFile("/proc/filesystems")
	return err == nil && !bytes.Contains(types, []byte("selinuxfs"))
}
