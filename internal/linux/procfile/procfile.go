// Package procfile reads numbers from files in /proc and in cgroups, cheaply enough for constant polling.
package procfile

import (
	"bytes"
	"strconv"
	"time"

	"golang.org/x/sys/unix"
)

// Tick is the unit of processor times in /proc: USER_HZ is 100 on all architectures that Go supports.
const Tick = 10 * time.Millisecond

// Read reads as much of a /proc or cgroup file as fits into buf, or returns nil on an error. It needs three system calls; os.ReadFile needs ten.
func Read(buf []byte, path string) []byte {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil
	}
	defer unix.Close(fd)
	n, err := unix.Read(fd, buf)
	if err != nil {
		return nil
	}
	return buf[:n]
}

// Figure returns NUMBER from the line "NAME NUMBER ..." in the content of a /proc or cgroup file.
func Figure(text []byte, name string) (int64, bool) {
	for line := range bytes.Lines(text) {
		if rest, ok := bytes.CutPrefix(line, []byte(name)); ok && len(rest) > 0 && (rest[0] == ' ' || rest[0] == '\t') {
			digits, _, _ := bytes.Cut(bytes.TrimSpace(rest), []byte(" "))
			n, err := strconv.ParseInt(string(digits), 10, 64)
			return n, err == nil
		}
	}
	return 0, false
}

// Number parses a /proc or cgroup file that contains a single number.
func Number(path string) (int64, bool) {
	var buf [32]byte
	n, err := strconv.ParseInt(string(bytes.TrimSpace(Read(buf[:], path))), 10, 64)
	return n, err == nil
}

// DiskBytes returns the bytes that a process or thread, given by its /proc directory, has read from and written to disks. A process inherits the
// counts of the children that it has waited for.
func DiskBytes(dir string) int64 {
	var buf [256]byte
	text := Read(buf[:], dir+"/io")
	read, _ := Figure(text, "read_bytes:")
	written, _ := Figure(text, "write_bytes:")
	return read + written
}
