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

// userAttributes begins the PAX records of the extended attributes that grant no rights.
const userAttributes = "SCHILY.xattr.user."

// setAttributes gives a file or a directory its extended attributes, as far as the file system takes them.
func setAttributes(in *os.Root, name string, records map[string]string) {
	for record, value := range records {
		attribute, isUsers := strings.CutPrefix(record, userAttributes)
		if !isUsers {
			continue
		}
		if f, err := in.Open(name); err == nil {
			_ = syscall.Setxattr(fmt.Sprint("/proc/self/fd/", f.Fd()), "user."+strings.ReplaceAll(attribute, "%3D", "="), []byte(value), 0)
			_ = f.Close()
		}
	}
}
