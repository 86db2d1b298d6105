package pack

import (
	"os"
	"path"
	"syscall"
)

func makePipe(root *os.Root, name string) error {
	dir, err := root.Open(path.Dir(name))
	if err != nil {
		return err
	}
	defer dir.Close()
	return syscall.Mknodat(int(dir.Fd()), path.Base(name), syscall.S_IFIFO|0o600, 0)
}
