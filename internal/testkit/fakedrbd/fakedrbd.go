//go:build linux

// Package fakedrbd stands in for DRBD on a kernel that has only loop devices and XFS. The test's process plays the kernels of all machines. A device
// is its loop device, and a resynchronisation takes no time. Data is copied when a pair disconnects or its primary is demoted, and writes are blocked
// by freezing the XFS. It uses no network, so it does not notice a partition.
package fakedrbd

import (
	"bufio"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// RootVariable is the environment variable that tells package drbd where a fake Machine's directory is.
const RootVariable = "ISONOMIA_TEST_DRBD_ROOT"

// fakeToolScript stands in for drbdsetup and drbdmeta. It sends its arguments to the test process, which replies with an empty line or an error.
const fakeToolScript = `#!/bin/sh
root=${0%/usr/sbin/*}
mkfifo "$root/run/$$" && exec 9<>"$root/run/$$" || exit
echo $$ "$@" >"$root/requests"
read -r error <&9
[ -z "$error" ] || { echo "$error" >&2; exit 11; }
`

// World holds the machines whose fake DRBD devices can connect to each other.
type World struct {
	t       testing.TB
	serving sync.WaitGroup

	mu       sync.Mutex // guards all machines and devices
	machines []*Machine
}

// Machine simulates the DRBD driver of one machine's kernel.
type Machine struct {
	world    *World
	root     string
	requests *os.File
	outside  func(path string) string
	devices  map[string]*device // keyed by the device's minor number
}

// New returns a World without machines. It skips the test (or fails it, on CI) if this machine cannot run the fake DRBD.
func New(t testing.TB) *World {
	t.Helper()
	if _, err := exec.LookPath("mkfs.xfs"); err != nil {
		testkit.Missing(t, "no fake of DRBD: %v", err)
	}
	if err := unix.Access("/dev/loop-control", unix.W_OK); err != nil {
		testkit.Missing(t, "no fake of DRBD: /dev/loop-control: %v", err)
	}
	fd, err := unix.Fsopen("xfs", unix.FSOPEN_CLOEXEC)
	if err != nil {
		testkit.Missing(t, "no fake of DRBD: mount XFS: %v", err)
	}
	unix.Close(fd)
	w := &World{t: t}
	t.Cleanup(w.close)
	return w
}

func (w *World) close() {
	for _, m := range w.machines {
		m.requests.Close()
	}
	w.serving.Wait()
	for _, m := range w.machines {
		m.CutPower(func() {})
	}
}

// Add creates a fake machine in the directory root. outside maps a path of that machine to the path at which this process sees the file.
func (w *World) Add(root string, outside func(path string) string) *Machine {
	w.t.Helper()
	m := &Machine{world: w, root: root, outside: outside, devices: map[string]*device{}}
	requests, err := m.installFakeTools()
	if err != nil {
		w.t.Fatalf("make a fake of DRBD: %v", err)
	}
	w.updateAndReconcile(func() { w.machines = append(w.machines, m) })
	m.requests = requests
	w.serving.Go(func() {
		for lines := bufio.NewScanner(requests); lines.Scan(); {
			words := strings.Fields(lines.Text())
			m.handleToolRequest(words[0], words[1:])
		}
	})
	return m
}

func (m *Machine) installFakeTools() (requests *os.File, err error) {
	for _, dir := range []string{"usr/sbin", "proc", "dev", "run"} {
		if err := os.MkdirAll(filepath.Join(m.root, dir), 0o755); err != nil {
			return nil, err
		}
	}
	for _, name := range []string{"drbdsetup", "drbdmeta"} {
		if err := os.WriteFile(filepath.Join(m.root, "usr/sbin", name), []byte(fakeToolScript), 0o755); err != nil {
			return nil, err
		}
	}
	if err := unix.Mkfifo(m.root+"/requests", 0o600); err != nil {
		return nil, err
	}
	return os.OpenFile(m.root+"/requests", os.O_RDWR, 0)
}

func (m *Machine) handleToolRequest(caller string, args []string) {
	var refusal string
	pipe := filepath.Join(m.root, "run", caller)
	m.world.updateAndReconcile(func() {
		if _, err := os.Stat(pipe); err != nil {
			return // the tool's reply pipe is gone, so the request was sent before a simulated power cut
		}
		if err := m.runCommand(args); err != nil {
			refusal = err.Error()
		}
	})
	if reply, err := os.OpenFile(pipe, os.O_RDWR, 0); err == nil {
		os.Remove(pipe)
		fmt.Fprintln(reply, refusal)
		reply.Close()
	}
}

// CutPower simulates a power cut of the machine's devices. It calls kill to end the machine's processes, once none of them waits for a device.
func (m *Machine) CutPower(kill func()) {
	m.world.updateAndReconcile(func() {
		for _, d := range m.devices {
			d.disconnectPeer()
			d.simulateCrash()
		}
		kill()
		for _, d := range m.devices {
			d.remove()
		}
		left, _ := filepath.Glob(m.root + "/run/*")
		for _, path := range left {
			m.world.failOnError(os.RemoveAll(path))
		}
	})
}

// updateAndReconcile runs f, connects the devices that are waiting for each other, and writes the result to each machine's /proc/drbd.
func (w *World) updateAndReconcile(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
	waiting := map[string]*device{} // keyed by the shared secret of a device pair
	for _, m := range w.machines {
		for _, d := range m.devices {
			if d.secret == "" || d.peer != nil {
				continue
			}
			if other := waiting[d.secret]; other != nil && other.peer == nil {
				pairDevices(d, other)
			}
			waiting[d.secret] = d
		}
	}
	for _, m := range w.machines {
		text := "version: 8.4.11 (fake)\n"
		for _, d := range m.devices {
			text += d.String()
		}
		w.failOnError(os.WriteFile(m.root+"/proc/next", []byte(text), 0o644))
		w.failOnError(os.Rename(m.root+"/proc/next", m.root+"/proc/drbd"))
	}
}

func (w *World) failOnError(err error) {
	if err != nil && !errors.Is(err, os.ErrNotExist) { // a test may have deleted a machine's directory
		w.t.Errorf("the fake of DRBD: %v", err)
	}
}
