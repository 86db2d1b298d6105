package qemu

import (
	"bytes"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
)

// The file modes of initramfs entries, as in stat(2).
const (
	modeExecutable = 0o100755
	modeDirectory  = 0o040755
)

// Initramfs builds the initial file system that a Linux kernel unpacks at boot (cpio, newc format). Names have no leading slash.
type Initramfs struct {
	archive bytes.Buffer
	names   []string
}

// Dirs adds empty directories.
func (i *Initramfs) Dirs(names ...string) {
	for _, name := range names {
		i.addEntry(name, modeDirectory, nil)
	}
}

// File adds an executable file.
func (i *Initramfs) File(name, content string) { i.addEntry(name, modeExecutable, []byte(content)) }

// Copy adds a file of this machine, or the files of a directory.
func (i *Initramfs) Copy(t testing.TB, from, name string) {
	t.Helper()
	failOnError(t, filepath.WalkDir(from, func(file string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		content, err := os.ReadFile(file)
		i.addEntry(name+strings.TrimPrefix(file, from), modeExecutable, content)
		return err
	}))
}

// Program adds a program of this machine with the libraries that it needs.
func (i *Initramfs) Program(t testing.TB, from, name string) {
	t.Helper()
	i.Copy(t, from, name)
	said, _ := exec.Command("ldd", from).Output() // ldd fails for a static program, which needs no libraries
	for _, library := range regexp.MustCompile(`/\S+`).FindAllString(string(said), -1) {
		i.Copy(t, library, strings.TrimPrefix(library, "/"))
	}
}

// Finish writes the archive, and returns its path.
func (i *Initramfs) Finish(t testing.TB) string {
	t.Helper()
	i.addEntry("TRAILER!!!", 0, nil)
	file := filepath.Join(t.TempDir(), "initrd")
	failOnError(t, os.WriteFile(file, i.archive.Bytes(), 0o600))
	return file
}

func (i *Initramfs) addEntry(name string, mode uint32, data []byte) {
	if name == "." || slices.Contains(i.names, name) {
		return
	}
	i.Dirs(path.Dir(name))
	i.names = append(i.names, name)
	fmt.Fprintf(&i.archive, "070701%08x%08x%08x%08x%08x%08x%08x%08x%08x%08x%08x%08x%08x", len(i.names), mode, 0, 0, 1, 0, len(data), 0, 0, 0, 0, len(name)+1, 0)
	i.writePadded([]byte(name + "\x00"))
	i.writePadded(data)
}

func (i *Initramfs) writePadded(data []byte) {
	i.archive.Write(data)
	i.archive.Write(make([]byte, (4-i.archive.Len()%4)%4))
}
