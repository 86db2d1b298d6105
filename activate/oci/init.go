package oci

import (
	"debug/elf"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"slices"
	"syscall"
)

// initPath is where a container with init = true has its process 1. The arguments are "--" and the command.
const initPath = "/dev/init"

// findInit returns a static program to mount at initPath. It falls back to this binary if the machine has no smaller init.
func findInit() (string, error) {
	self, _ := os.Executable()
	for _, program := range []string{findProgram("tini-static", "catatonit", "docker-init"), self} {
		if RunsAnywhere(program) {
			return filepath.EvalSymlinks(program)
		}
	}
	return "", errors.New("the setting init needs a statically linked init program: install the package tini")
}

// RunsAnywhere reports whether every user may run a program, and it needs no library.
func RunsAnywhere(program string) bool {
	f, err := elf.Open(program)
	if err != nil {
		return false
	}
	defer f.Close()
	info, err := os.Stat(program)
	return err == nil && info.Mode()&0o001 != 0 && !slices.ContainsFunc(f.Progs, func(p *elf.Prog) bool { return p.Type == elf.PT_INTERP })
}

// Any binary that imports this package, including a test binary, can act as a container's init.
func init() {
	if len(os.Args) > 2 && os.Args[0] == initPath {
		os.Exit(runAsInit(os.Args[2:]))
	}
}

func runAsInit(argv []string) int {
	const cannotRun, pendingSignals = 127, 64
	signals := make(chan os.Signal, pendingSignals)
	signal.Notify(signals)
	child, err := os.StartProcess(argv[0], argv, &os.ProcAttr{Files: []*os.File{os.Stdin, os.Stdout, os.Stderr}})
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		return cannotRun
	}
	go func() {
		for sig := range signals {
			if sig != syscall.SIGCHLD && sig != syscall.SIGURG { // the Go runtime sends SIGURG to itself
				_ = child.Signal(sig)
			}
		}
	}()
	for {
		var status syscall.WaitStatus
		if pid, _ := syscall.Wait4(-1, &status, 0, nil); pid == child.Pid {
			return exitCode(status)
		}
	}
}
