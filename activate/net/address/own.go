package address

import (
	"encoding/binary"
	"errors"
	"fmt"
	"os"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/link"
)

// Own maps a port number that is fixed in a program to the port that the program really gets.
type Own struct {
	Says int `json:"says"` // the port that the program passes to bind
	Gets int `json:"gets"` // the port that the kernel binds instead
	// Inside says that the program's own connections to Says on the loopback device also go to Gets.
	Inside bool `json:"inside,omitempty"`
}

// Offsets in struct bpf_sock_addr, and in struct bpf_sock. The first has ports in network byte order, the second in host byte order.
const (
	addrIP4  = 4
	addrIP6  = 8
	addrPort = 24
	sockPort = 44
)

// maxOwn is how many undeclared ports a program may bind.
const maxOwn = 1024

// reversed marks the keys of giver.gets that are real ports, and lead to the requested ones.
const reversed = 1 << 16

// GiveOwn remaps the ports that the processes of a control group bind. The kernel changes the port in bind(2) before it
// checks for conflicts and privileges. So every service can bind port 80, without privileges and without a network
// namespace. The mapping ends with the group.
//
// If all is set, every undeclared port is mapped to a free one, too. Only the program itself reaches it, on the loopback device.
func GiveOwn(group *os.File, ports []Own, all bool) (err error) {
	if len(ports) == 0 && !all {
		return nil
	}
	if group == nil {
		return errors.New("map the program's fixed ports: this needs cgroup v2, and the keeper process cannot create cgroups; see keeper.log in the data directory for the reason")
	}
	g := giver{group: int(group.Fd())}
	defer g.close()
	var inside []Own
	for _, p := range ports {
		if p.Inside {
			inside = append(inside, p)
		}
	}
	if all {
		if err := g.makeMaps(); err != nil {
			return err
		}
		g.attach(ebpf.CGroupSock, ebpf.AttachCGroupInet4PostBind, g.remember())
		g.attach(ebpf.CGroupSock, ebpf.AttachCGroupInet6PostBind, g.remember())
	}
	g.attach(ebpf.CGroupSockAddr, ebpf.AttachCGroupInet4Bind, g.exchange(nil, ports, true))
	g.attach(ebpf.CGroupSockAddr, ebpf.AttachCGroupInet6Bind, g.exchange(nil, ports, true))
	if all || len(inside) > 0 {
		g.attach(ebpf.CGroupSockAddr, ebpf.AttachCGroupInet4Connect, g.exchange(ifLoopback4(addrIP4), inside, false))
		g.attach(ebpf.CGroupSockAddr, ebpf.AttachCGroupInet6Connect, g.exchange(ifLoopback6(), inside, false))
		g.attach(ebpf.CGroupSockAddr, ebpf.AttachCgroupInet4GetSockname, g.restore(inside))
		g.attach(ebpf.CGroupSockAddr, ebpf.AttachCgroupInet6GetSockname, g.restore(inside))
	}
	return g.err
}

// giver attaches BPF programs to a control group, and stops at the first error.
type giver struct {
	group int
	asked *ebpf.Map // by socket, during bind: the requested port
	gets  *ebpf.Map // by requested port: the real one. Both maps are nil if only declared ports are mapped
	err   error
}

func (g *giver) makeMaps() (err error) {
	if g.asked, err = ebpf.NewMap(&ebpf.MapSpec{Name: "isonomia_asked", Type: ebpf.LRUHash, KeySize: 8, ValueSize: 4, MaxEntries: maxOwn}); err == nil {
		g.gets, err = ebpf.NewMap(&ebpf.MapSpec{Name: "isonomia_gets", Type: ebpf.Hash, KeySize: 4, ValueSize: 4, MaxEntries: 2 * maxOwn})
	}
	if err != nil {
		return fmt.Errorf("create a BPF map of port numbers: %w", err)
	}
	return nil
}

// close closes the maps' descriptors; the attached programs keep the maps alive.
func (g *giver) close() {
	for _, m := range []*ebpf.Map{g.asked, g.gets} {
		if m != nil {
			m.Close()
		}
	}
}

func (g *giver) attach(typ ebpf.ProgramType, at ebpf.AttachType, code asm.Instructions) {
	if g.err != nil {
		return
	}
	p, err := ebpf.NewProgram(&ebpf.ProgramSpec{Name: "isonomia_ports", Type: typ, AttachType: at, License: "GPL", Instructions: code})
	if err == nil {
		err = link.RawAttachProgram(link.RawAttachProgramOptions{Target: g.group, Program: p, Attach: at})
		p.Close()
	}
	if err != nil {
		g.err = fmt.Errorf("map the program's fixed ports (this uses a BPF program on bind, which needs root and Linux 5.8): %w", err)
	}
}

// exchange returns a program that replaces a requested port with the real one, from ports or from g.gets. If binds is
// set, an unknown port becomes any free one. begin jumps to "ports" or "out".
func (g *giver) exchange(begin asm.Instructions, ports []Own, binds bool) asm.Instructions {
	code := append(begin, asm.Mov.Reg(asm.R6, asm.R1).WithSymbol("ports"), asm.LoadMem(asm.R2, asm.R6, addrPort, asm.Word))
	for i, p := range ports {
		next := fmt.Sprintf("after%d", i)
		code = append(code,
			asm.JNE.Imm(asm.R2, asNetwork(p.Says), next),
			asm.Mov.Imm(asm.R2, asNetwork(p.Gets)), asm.StoreMem(asm.R6, addrPort, asm.R2, asm.Word), // before Linux 6.4 only a register can be stored there
			asm.Ja.Label("out"),
			asm.Mov.Reg(asm.R2, asm.R2).WithSymbol(next))
	}
	if g.gets != nil {
		code = append(code,
			asm.JEq.Imm(asm.R2, 0, "out"), // any will do
			asm.StoreMem(asm.R10, -4, asm.R2, asm.Word),
			asm.LoadMapPtr(asm.R1, g.gets.FD()), asm.Mov.Reg(asm.R2, asm.R10), asm.Add.Imm(asm.R2, -4),
			asm.FnMapLookupElem.Call(),
			asm.JEq.Imm(asm.R0, 0, "new"),
			asm.LoadMem(asm.R2, asm.R0, 0, asm.Word), asm.StoreMem(asm.R6, addrPort, asm.R2, asm.Word),
			asm.Ja.Label("out"),
			asm.Mov.Reg(asm.R1, asm.R6).WithSymbol("new"))
	}
	if g.gets != nil && binds {
		code = append(code,
			asm.FnGetSocketCookie.Call(), asm.StoreMem(asm.R10, -16, asm.R0, asm.DWord),
			asm.LoadMapPtr(asm.R1, g.asked.FD()), asm.Mov.Reg(asm.R2, asm.R10), asm.Add.Imm(asm.R2, -16),
			asm.Mov.Reg(asm.R3, asm.R10), asm.Add.Imm(asm.R3, -4), asm.Mov.Imm(asm.R4, 0),
			asm.FnMapUpdateElem.Call(),
			asm.Mov.Imm(asm.R2, 0), asm.StoreMem(asm.R6, addrPort, asm.R2, asm.Word))
	}
	return append(code, asm.Mov.Imm(asm.R0, 1).WithSymbol("out"), asm.Return())
}

// restore returns a program that has getsockname(2) show the requested port.
func (g *giver) restore(ports []Own) asm.Instructions {
	code := asm.Instructions{asm.Mov.Reg(asm.R6, asm.R1), asm.LoadMem(asm.R2, asm.R6, addrPort, asm.Word)}
	for _, p := range ports {
		code = append(code, asm.Mov.Imm(asm.R3, asNetwork(p.Says)), asm.JEq.Imm(asm.R2, asNetwork(p.Gets), "found"))
	}
	if g.gets == nil {
		code = append(code, asm.Ja.Label("out"))
	} else {
		code = append(code,
			asm.Or.Imm(asm.R2, reversed), asm.StoreMem(asm.R10, -4, asm.R2, asm.Word),
			asm.LoadMapPtr(asm.R1, g.gets.FD()), asm.Mov.Reg(asm.R2, asm.R10), asm.Add.Imm(asm.R2, -4),
			asm.FnMapLookupElem.Call(),
			asm.JEq.Imm(asm.R0, 0, "out"),
			asm.LoadMem(asm.R3, asm.R0, 0, asm.Word))
	}
	return append(code, asm.StoreMem(asm.R6, addrPort, asm.R3, asm.Word).WithSymbol("found"), asm.Mov.Imm(asm.R0, 1).WithSymbol("out"), asm.Return())
}

// remember returns a program that records which port a socket got for the requested one.
func (g *giver) remember() asm.Instructions {
	return asm.Instructions{
		asm.Mov.Reg(asm.R6, asm.R1),
		asm.FnGetSocketCookie.Call(), asm.StoreMem(asm.R10, -8, asm.R0, asm.DWord),
		asm.LoadMapPtr(asm.R1, g.asked.FD()), asm.Mov.Reg(asm.R2, asm.R10), asm.Add.Imm(asm.R2, -8),
		asm.FnMapLookupElem.Call(),
		asm.JEq.Imm(asm.R0, 0, "out"),
		asm.LoadMem(asm.R2, asm.R0, 0, asm.Word), asm.StoreMem(asm.R10, -12, asm.R2, asm.Word),
		asm.LoadMem(asm.R2, asm.R6, sockPort, asm.Word), asm.HostTo(asm.BE, asm.R2, asm.Half), asm.StoreMem(asm.R10, -16, asm.R2, asm.Word),
		asm.LoadMapPtr(asm.R1, g.gets.FD()), asm.Mov.Reg(asm.R2, asm.R10), asm.Add.Imm(asm.R2, -12),
		asm.Mov.Reg(asm.R3, asm.R10), asm.Add.Imm(asm.R3, -16), asm.Mov.Imm(asm.R4, 0),
		asm.FnMapUpdateElem.Call(),
		asm.LoadMem(asm.R2, asm.R10, -16, asm.Word), asm.Or.Imm(asm.R2, reversed), asm.StoreMem(asm.R10, -16, asm.R2, asm.Word),
		asm.LoadMapPtr(asm.R1, g.gets.FD()), asm.Mov.Reg(asm.R2, asm.R10), asm.Add.Imm(asm.R2, -16),
		asm.Mov.Reg(asm.R3, asm.R10), asm.Add.Imm(asm.R3, -12), asm.Mov.Imm(asm.R4, 0),
		asm.FnMapUpdateElem.Call(),
		asm.LoadMapPtr(asm.R1, g.asked.FD()), asm.Mov.Reg(asm.R2, asm.R10), asm.Add.Imm(asm.R2, -8),
		asm.FnMapDeleteElem.Call(),
		asm.Mov.Imm(asm.R0, 1).WithSymbol("out"), asm.Return(),
	}
}

// asNetwork returns a port in network byte order.
func asNetwork(port int) int32 {
	return int32(binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, uint16(port))))
}

func word(b ...byte) int32 { return int32(binary.NativeEndian.Uint32(b)) }

// ifLoopback4 ends the program unless the address at that offset is 0.0.0.0 or in 127.0.0.0/8. 127.0.0.11 is the name server's, also
// for a program that binds port 53 itself.
func ifLoopback4(offset int16) asm.Instructions {
	return asm.Instructions{
		asm.LoadMem(asm.R2, asm.R1, offset, asm.Word).WithSymbol("IPv4"), asm.JEq.Imm(asm.R2, 0, "ports"), asm.JEq.Imm(asm.R2, word(127, 0, 0, 11), "out"),
		asm.LoadMem(asm.R2, asm.R1, offset, asm.Byte), asm.JNE.Imm(asm.R2, 127, "out"),
	}
}

// ifLoopback6 ends the program unless the address is :: or ::1, or an IPv4-mapped one that passes ifLoopback4.
func ifLoopback6() asm.Instructions {
	return append(asm.Instructions{
		asm.LoadMem(asm.R2, asm.R1, addrIP6, asm.Word), asm.JNE.Imm(asm.R2, 0, "out"),
		asm.LoadMem(asm.R2, asm.R1, addrIP6+4, asm.Word), asm.JNE.Imm(asm.R2, 0, "out"),
		asm.LoadMem(asm.R2, asm.R1, addrIP6+8, asm.Word), asm.JEq.Imm32(asm.R2, word(0, 0, 0xff, 0xff), "IPv4"),
		asm.JNE.Imm(asm.R2, 0, "out"),
		asm.LoadMem(asm.R2, asm.R1, addrIP6+12, asm.Word), asm.JEq.Imm(asm.R2, word(0, 0, 0, 1), "ports"), asm.JEq.Imm(asm.R2, 0, "ports"),
		asm.Ja.Label("out"),
	}, ifLoopback4(addrIP6+12)...)
}
