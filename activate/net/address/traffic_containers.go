package address

import (
	"sync/atomic"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"
)

// portInNamespace is a local port in a network namespace.
type portInNamespace struct{ Namespace, Port uint64 }

// namespaceCookie returns the number by which BPF programs know the network namespace of the calling thread, or 0.
func namespaceCookie() uint64 {
	fd, err := unix.Socket(unix.AF_UNIX, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0
	}
	defer unix.Close(fd)
	cookie, _ := unix.GetsockoptUint64(fd, unix.SOL_SOCKET, unix.SO_NETNS_COOKIE)
	return cookie
}

var machineCookie atomic.Uint64

// machineNamespace returns the cookie of the machine's network namespace. It does not remember a failure.
func machineNamespace() uint64 {
	if machineCookie.Load() == 0 {
		machineCookie.Store(namespaceCookie())
	}
	return machineCookie.Load()
}

// translatePort replaces the local port in R7 by the one under which the connection counts, given the context in R6. In a container, it leaves out
// undeclared ports, and the connections from the container itself, such as health checks.
func translatePort(ports *ebpf.Map) asm.Instructions {
	const key = -40
	return asm.Instructions{
		asm.Mov.Reg(asm.R1, asm.R6), asm.FnGetNetnsCookie.Call(), asm.Mov.Reg(asm.R8, asm.R0),
		asm.StoreMem(asm.R10, key, asm.R8, asm.DWord), asm.StoreMem(asm.R10, key+8, asm.R7, asm.DWord),
		asm.LoadMapPtr(asm.R1, ports.FD()), asm.Mov.Reg(asm.R2, asm.R10), asm.Add.Imm(asm.R2, key), asm.FnMapLookupElem.Call(),
		asm.JNE.Imm(asm.R0, 0, "listed"),
		asm.LoadImm(asm.R2, int64(machineNamespace()), asm.DWord), asm.JEq.Reg(asm.R8, asm.R2, "translated"), asm.Ja.Label("out"),
		asm.LoadMem(asm.R7, asm.R0, 0, asm.Word).WithSymbol("listed"),
		asm.LoadMem(asm.R2, asm.R6, opsRemote, asm.Word), asm.LoadMem(asm.R3, asm.R6, opsLocal, asm.Word), asm.JEq.Reg(asm.R2, asm.R3, "out"),
	}
}

// countAs counts the connections at a port as those of an address's port, or not at all if that is 0.
func (c *traffic) countAs(at portInNamespace, port uint16) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended != nil {
		_ = c.ports.Put(at, uint32(port)) // if the map is full, only a statistic is wrong
	}
}

func (c *traffic) countAsUsual(at portInNamespace) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended != nil {
		_ = c.ports.Delete(at)
	}
}
