package pack

import (
	"os"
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
