package feature

import (
	"os"
	"unsafe"

	"golang.org/x/sys/unix"
)

// WithBPF runs a repeatable step that loads BPF maps or programs, and makes sure that a transient error is reported as one.
//
// The library cilium/ebpf tests the kernel at its first call and after each failure. If memory is short then, it reports "not supported" instead
// of the real error, and remembers that. So the step runs only while the kernel can create a map, and a lack counts only if it repeats.
func WithBPF(step func() error) (err error) {
	for range 2 {
		if err := createSmallestMap(); IsTransient(err) {
			return err
		}
		if err = step(); !IsLack(err) {
			return err
		}
	}
	if shortage := createSmallestMap(); IsTransient(shortage) {
		return shortage
	}
	return err
}

func createSmallestMap() error {
	attr := struct{ mapType, keySize, valueSize, maxEntries uint32 }{unix.BPF_MAP_TYPE_ARRAY, 4, 4, 1}
	fd, _, errno := unix.Syscall(unix.SYS_BPF, unix.BPF_MAP_CREATE, uintptr(unsafe.Pointer(&attr)), unsafe.Sizeof(attr))
	if errno != 0 {
		return os.NewSyscallError("bpf", errno)
	}
	return unix.Close(int(fd))
}
