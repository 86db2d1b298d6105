package pack

import (
	"fmt"
	"os"
	"strings"
	"syscall"
)

func makePipe(in *os.Root, name string) error {
	dir, err := in.Open(".")
	if err != nil {
		return err
	}
	defer dir.Close()
	return syscall.Mknodat(int(dir.Fd()), name, syscall.S_IFIFO|0o600, 0)
}

const userXattrPrefix = "SCHILY.xattr.user."

// setAttributes sets the user extended attributes of a file or directory, ignoring those that the file system rejects.
func setAttributes(in *os.Root, name string, records map[string]string) {
	for record, value := range records {
		attribute, isUsers := strings.CutPrefix(record, userXattrPrefix)
		if !isUsers {
			continue
		}
		if f, err := in.Open(name); err == nil {
			_ = syscall.Setxattr(fmt.Sprint("/proc/self/fd/", f.Fd()), "user."+strings.ReplaceAll(attribute, "%3D", "="), []byte(value), 0)
			_ = f.Close()
		}
	}
}
