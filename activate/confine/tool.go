package confine

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"sync"
	"syscall"

	"golang.org/x/sys/unix"
)

// This file is for helper programs from an image, which the agent starts on a thread that ends with them.

// CoverWithMemory gives the calling thread a private mount namespace, and mounts an empty tmpfs at dir.
func CoverWithMemory(dir string) error {
	if err := unshareMounts(); err != nil {
		return err
	}
	return unix.Mount("tmpfs", dir, "tmpfs", unix.MS_NOSUID|unix.MS_NODEV, "mode=755")
}

// Become is like Make, but moves the calling thread permanently into the new root. Its children cannot gain privileges.
func (r Root) Become(owner *os.File, u User) error {
	ns, err := r.build(owner, u)
	if err != nil {
		return fmt.Errorf("create the root directory of an image: %w", err)
	}
	return errors.Join(ns.Close(), unix.Prctl(unix.PR_SET_NO_NEW_PRIVS, 1, 0, 0, 0))
}

// rootUserNamespaceCache caches the results of AsRoot, by user and group id.
var rootUserNamespaceCache sync.Map

// AsRoot returns a user namespace that maps root to u, for Become. It is cached and stays open, and is nil without user namespaces.
func AsRoot(u User) *os.File {
	key := [2]uint32{u.UID, u.GID}
	known, _ := rootUserNamespaceCache.Load(key)
	if ns, ok := known.(*os.File); ok {
		return ns
	}
	holder := exec.Command("/bin/sh", "-c", "read line") // only a new process can make the namespace
	holder.SysProcAttr = &syscall.SysProcAttr{Cloneflags: unix.CLONE_NEWUSER,
		UidMappings: []syscall.SysProcIDMap{{HostID: int(u.UID), Size: 1}}, GidMappings: []syscall.SysProcIDMap{{HostID: int(u.GID), Size: 1}}}
	input, err := holder.StdinPipe()
	if err != nil || holder.Start() != nil {
		return nil
	}
	defer func() { _, _ = input.Close(), holder.Wait() }()
	ns, err := os.Open(fmt.Sprintf("/proc/%d/ns/user", holder.Process.Pid))
	if err == nil {
		rootUserNamespaceCache.Store(key, ns)
	}
	return ns
}
