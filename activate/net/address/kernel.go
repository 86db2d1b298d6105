package address

import (
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"math"
	"net/netip"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/link"
	"golang.org/x/sys/unix"
)

// kernel routes connections without a relay. The kernel runs a BPF program when it looks up the socket for a new connection
// (Linux 5.9). The program finds the instance's listening socket in a map. A closed socket leaves the map automatically.
type kernel struct {
	mu      sync.Mutex // guards what follows
	sockets *ebpf.Map  // nil until the first address needs it
	calls   *ebpf.Map  // by port: when the program last routed a connection, in nanoseconds of CLOCK_MONOTONIC; see also widthKey
	link    link.Link
	err     error     // why BPF is unavailable
	retry   time.Time // when to try again
}

const (
	maxLed      = 16384 // sockets in the map
	maxSpread   = 256   // sockets of one address
	laneShift   = 24    // of the lane in the last word of a key
	kernelRetry = time.Minute
)

// key is a connection's destination as the BPF program sees it: IP address, lane, protocol and port. An address has a
// lane for each socket that shares its connections. Earlier releases, whose maps a keeper inherits, have only lane 0.
type key [24]byte

func keyOf(at netip.AddrPort, lane int) (k key) {
	if at.Addr().Is4() {
		copy(k[0:], at.Addr().AsSlice())
	} else {
		copy(k[4:], at.Addr().AsSlice())
	}
	binary.NativeEndian.PutUint32(k[20:], uint32(lane)<<laneShift|callsKey(at.Port()))
	return k
}

// Offsets in struct bpf_sk_lookup. The address of the other family is 0.
const (
	ctxProtocol   = 12
	ctxRemoteIP4  = 16
	ctxRemoteIP6  = 20
	ctxRemotePort = 36
	ctxLocalIP4   = 40
	ctxLocalIP6   = 44
	ctxLocalPort  = 60
)

// program builds the key on its stack, picks the socket that the map has for it, if any, and records the time.
func program(sockets, calls *ebpf.Map) asm.Instructions {
	code := asm.Instructions{asm.Mov.Reg(asm.R6, asm.R1)}
	for i, from := range []int16{ctxLocalIP4, ctxLocalIP6, ctxLocalIP6 + 4, ctxLocalIP6 + 8, ctxLocalIP6 + 12} {
		code = append(code, asm.LoadMem(asm.R2, asm.R6, from, asm.Word), asm.StoreMem(asm.R10, int16(4*i)-24, asm.R2, asm.Word))
	}
	code = append(code,
		asm.LoadMem(asm.R8, asm.R6, ctxProtocol, asm.Word),
		asm.LSh.Imm(asm.R8, 16),
		asm.LoadMem(asm.R3, asm.R6, ctxLocalPort, asm.Word),
		asm.Or.Reg(asm.R8, asm.R3),
	)
	return append(append(code, chooseLane(calls)...),
		asm.Or.Reg(asm.R9, asm.R8).WithSymbol("chosen"),
		asm.StoreMem(asm.R10, -4, asm.R9, asm.Word),
		asm.LoadMapPtr(asm.R1, sockets.FD()),
		asm.Mov.Reg(asm.R2, asm.R10), asm.Add.Imm(asm.R2, -24),
		asm.FnMapLookupElem.Call(),
		asm.JEq.Imm(asm.R0, 0, "pass"),
		asm.Mov.Reg(asm.R7, asm.R0),
		asm.Mov.Reg(asm.R1, asm.R6), asm.Mov.Reg(asm.R2, asm.R7), asm.Mov.Imm(asm.R3, 0),
		asm.FnSkAssign.Call(),
		asm.Mov.Reg(asm.R1, asm.R7), asm.FnSkRelease.Call(),
		asm.StoreMem(asm.R10, -4, asm.R8, asm.Word),
		asm.LoadMapPtr(asm.R1, calls.FD()),
		asm.Mov.Reg(asm.R2, asm.R10), asm.Add.Imm(asm.R2, -4), // the end of the key: protocol and port
		asm.FnMapLookupElem.Call(),
		asm.JEq.Imm(asm.R0, 0, "pass"),
		asm.Mov.Reg(asm.R7, asm.R0),
		asm.FnKtimeGetNs.Call(),
		asm.StoreMem(asm.R7, 0, asm.R0, asm.DWord),
		asm.Mov.Imm(asm.R0, 1).WithSymbol("pass"), asm.Return(), // 1 is SK_PASS: if no socket was assigned, the normal lookup continues
	)
}

// chooseLane leaves the shifted lane in R9, given the context in R6 and callsKey in R8. It hashes the client's address and port.
// Lanes cannot take turns: with SYN cookies the kernel looks a connection up twice, and must find the same socket.
func chooseLane(calls *ebpf.Map) asm.Instructions {
	const mixer = 0x45d9f3b // an odd number that scatters bits well
	code := asm.Instructions{
		asm.Mov.Imm(asm.R9, 0),
		asm.Mov.Reg(asm.R2, asm.R8), asm.Or.Imm(asm.R2, 1<<laneShift), // widthKey
		asm.StoreMem(asm.R10, -4, asm.R2, asm.Word),
		asm.LoadMapPtr(asm.R1, calls.FD()),
		asm.Mov.Reg(asm.R2, asm.R10), asm.Add.Imm(asm.R2, -4),
		asm.FnMapLookupElem.Call(),
		asm.JEq.Imm(asm.R0, 0, "chosen"),
	}
	for _, from := range []int16{ctxRemotePort, ctxRemoteIP4, ctxRemoteIP6 + 4, ctxRemoteIP6 + 12} {
		code = append(code,
			asm.LoadMem(asm.R2, asm.R6, from, asm.Word),
			asm.Xor.Reg32(asm.R9, asm.R2), asm.Mul.Imm32(asm.R9, mixer),
			asm.Mov.Reg(asm.R2, asm.R9), asm.RSh.Imm(asm.R2, 16), asm.Xor.Reg32(asm.R9, asm.R2),
		)
	}
	return append(code, asm.LoadMem(asm.R2, asm.R0, 0, asm.DWord), asm.Mod.Reg32(asm.R9, asm.R2), asm.LSh.Imm(asm.R9, laneShift))
}

// open loads the program and attaches it to the network namespace, once. Called with mu held.
func (k *kernel) open() (err error) {
	if k.sockets != nil || time.Now().Before(k.retry) {
		return k.err
	}
	defer func() {
		if err != nil {
			err = explain(err)
			k.err, k.retry = err, time.Now().Add(kernelRetry)
		}
	}()
	sockets, err := ebpf.NewMap(&ebpf.MapSpec{Name: "isonomia", Type: ebpf.SockHash, KeySize: uint32(len(key{})), ValueSize: 8, MaxEntries: maxLed})
	if err != nil {
		return fmt.Errorf("create a BPF map of sockets: %w", err)
	}
	p, calls, err := load(sockets, 0)
	if err != nil {
		sockets.Close()
		return err
	}
	defer p.Close()
	ns, err := os.Open("/proc/self/ns/net")
	if err == nil {
		k.link, err = link.AttachNetNs(int(ns.Fd()), p)
		ns.Close()
	}
	if err != nil {
		calls.Close()
		sockets.Close()
		return fmt.Errorf("attach the BPF program for socket lookup: %w", err)
	}
	k.sockets, k.calls, k.err = sockets, calls, nil
	return nil
}

// load makes the program, and the map in which it notes calls unless inherited is the descriptor of one.
func load(sockets *ebpf.Map, inherited int) (_ *ebpf.Program, calls *ebpf.Map, err error) {
	if inherited > 0 {
		calls, err = ebpf.NewMapFromFD(inherited)
	} else {
		calls, err = ebpf.NewMap(&ebpf.MapSpec{Name: "isonomia_calls", Type: ebpf.Hash, KeySize: 4, ValueSize: 8, MaxEntries: maxLed})
	}
	if err != nil {
		return nil, nil, fmt.Errorf("create a BPF map for counting connections: %w", err)
	}
	p, err := ebpf.NewProgram(&ebpf.ProgramSpec{Name: "isonomia", Type: ebpf.SkLookup, AttachType: ebpf.AttachSkLookup, License: "GPL",
		Instructions: program(sockets, calls)})
	if err != nil {
		calls.Close()
		return nil, nil, fmt.Errorf("load the BPF program for socket lookup: %w", err)
	}
	return p, calls, nil
}

// callsKey is the end of a key.
func callsKey(port uint16) uint32 { return unix.IPPROTO_TCP<<16 | uint32(port) }

// widthKey is where the map of calls has the number of a port's lanes. Without an entry there is one.
func widthKey(port uint16) uint32 { return 1<<laneShift | callsKey(port) }

// width is called with mu held, and an open map.
func (k *kernel) width(port uint16) int {
	var n uint64
	_ = k.calls.Lookup(widthKey(port), &n)
	return max(1, int(n))
}

// called returns how long ago the kernel last routed a connection for a port; math.MaxInt64 if it never did. ok is
// false if that is unknown.
func (k *kernel) called(port uint16) (ago time.Duration, ok bool) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.sockets == nil {
		return math.MaxInt64, true
	}
	var at uint64
	switch err := k.calls.Lookup(callsKey(port), &at); {
	case errors.Is(err, ebpf.ErrKeyNotExist) || err == nil && at == 0:
		return math.MaxInt64, true
	case err != nil:
		return 0, false
	}
	var now unix.Timespec
	if unix.ClockGettime(unix.CLOCK_MONOTONIC, &now) != nil {
		return 0, false
	}
	return max(0, time.Duration(now.Nano())-time.Duration(at)), true
}

// forget drops what is known of the calls at a port.
func (k *kernel) forget(port uint16) {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.sockets != nil {
		_ = k.calls.Delete(callsKey(port))
		_ = k.calls.Delete(widthKey(port))
	}
}

// explain turns an error of BPF into a message that an operator can act on.
func explain(err error) error {
	switch {
	case errors.Is(err, unix.EPERM):
		return errors.New("no permission to load BPF programs, which would pass connections directly to the service: that requires root, or CAP_BPF and CAP_NET_ADMIN")
	case errors.Is(err, unix.E2BIG):
		return errors.New("the kernel accepts no more BPF programs for this network namespace, so connections cannot be passed directly to the service")
	case errors.Is(err, ebpf.ErrNotSupported), errors.Is(err, unix.EINVAL):
		return fmt.Errorf("the kernel does not support BPF programs for socket lookup, which need Linux 5.9, so connections cannot be passed directly to the service: %w", err)
	}
	return err
}

// lead spreads the connections for each of at over the sockets of targets. A lane is filled before it is used, and emptied
// afterwards, so that no connection comes to a door meanwhile.
func (k *kernel) lead(at []netip.AddrPort, to []route, starts Starts) error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if err := k.open(); err != nil {
		return err
	}
	before := k.width(at[0].Port())
	for lane, r := range to {
		if err := k.fillBoth(at, lane, r, starts.Processes(r.ID)); err != nil {
			k.empty(at, before, len(to))
			return err
		}
	}
	if len(to) != before {
		if err := k.calls.Put(widthKey(at[0].Port()), uint64(len(to))); err != nil {
			k.empty(at, before, len(to))
			return fmt.Errorf("set up load balancing of connections in the kernel: %w", err)
		}
	}
	k.empty(at, len(to), before)
	return nil
}

// empty removes the sockets of the lanes from first to end-1. Called with mu held.
func (k *kernel) empty(at []netip.AddrPort, first, end int) {
	for _, one := range at {
		for lane := first; lane < end; lane++ {
			_ = k.sockets.Delete(keyOf(one, lane))
		}
	}
}

// fillBoth is fill for a target that may have a socket for each family. Called with mu held.
func (k *kernel) fillBoth(at []netip.AddrPort, lane int, r route, pids iter.Seq[int]) error {
	forTwin := func(one netip.AddrPort) bool {
		return r.twin.cookie != 0 && one.Addr().Is4() == (r.twin.family == unix.AF_INET)
	}
	if others := slices.DeleteFunc(slices.Clone(at), func(one netip.AddrPort) bool { return !forTwin(one) }); len(others) > 0 {
		if err := k.fill(others, lane, r.twin, pids); err != nil {
			return err
		}
	}
	return k.fill(slices.DeleteFunc(slices.Clone(at), forTwin), lane, r.socket, pids)
}

// fill puts the listening socket s, which one of the processes has open, into a lane of each of at. Called with mu held.
func (k *kernel) fill(at []netip.AddrPort, lane int, s socket, pids iter.Seq[int]) error {
	syscall.ForkLock.RLock() // a child would keep the socket open for a moment after the program has closed it
	defer syscall.ForkLock.RUnlock()
	fd, err := take(s, pids)
	if err != nil {
		return err
	}
	defer unix.Close(fd)
	if protocol, _ := unix.GetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_PROTOCOL); protocol == unix.IPPROTO_MPTCP {
		return errors.New("the program listens with multipath TCP, so connections cannot be passed directly to the service")
	}
	if err := k.calls.Update(callsKey(at[0].Port()), uint64(0), ebpf.UpdateNoExist); err != nil && !errors.Is(err, ebpf.ErrKeyExist) {
		return fmt.Errorf("set up the counting of connections in the kernel: %w", err)
	}
	// The instance's accepted connections have the address's port. They must not prevent the keeper from binding that port again.
	_ = unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1)
	for _, one := range at {
		if err := k.sockets.Put(keyOf(one, lane), uint64(fd)); err != nil {
			return fmt.Errorf("add the instance's listening socket to the BPF map: %w", err)
		}
	}
	return nil
}

// leads reports whether connections for at go to all of these sockets.
func (k *kernel) leads(at netip.AddrPort, to []route) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	for lane, r := range to {
		var cookie uint64
		if k.sockets == nil || k.sockets.Lookup(keyOf(at, lane), &cookie) != nil || cookie != r.socket.cookie {
			return false
		}
	}
	return true
}

// drop gives connections for each address back to the socket that listens there.
func (k *kernel) drop(at ...netip.AddrPort) {
	k.mu.Lock()
	defer k.mu.Unlock()
	for _, one := range at {
		if k.sockets != nil {
			k.empty([]netip.AddrPort{one}, 0, k.width(one.Port()))
		}
	}
}

func (k *kernel) close() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.sockets != nil {
		k.link.Close()
		k.calls.Close()
		k.sockets.Close()
		k.sockets = nil
	}
}

// take duplicates a socket from one of the processes.
func take(s socket, pids iter.Seq[int]) (fd int, err error) {
	fd, err = -1, errors.New("none of the instance's processes has the listening socket open, so connections cannot be passed directly to the service")
	for pid := range pids {
		failed := eachSocket(pid, func(theirs int, inode uint32) bool {
			if inode != s.inode {
				return true
			}
			fd, err = duplicate(pid, theirs)
			return false
		})
		if failed != nil {
			err = failed
		}
		if fd >= 0 {
			return fd, nil
		}
	}
	return -1, err
}

// duplicate copies the descriptor theirs of another process into this one.
func duplicate(pid, theirs int) (int, error) {
	p, err := unix.PidfdOpen(pid, 0)
	if err != nil {
		return -1, fmt.Errorf("open process %d: %w", pid, err)
	}
	defer unix.Close(p)
	fd, err := unix.PidfdGetfd(p, theirs, 0)
	if err != nil {
		return -1, fmt.Errorf("duplicate a socket of process %d: %w", pid, err)
	}
	return fd, nil
}
