package sockhook

import (
	"net"
	"slices"

	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/net/handoff"
	"github.com/isonomia-mesh/isonomia/internal/net/routing"
)

// The programs of this file show both ends of a connection between nodes the client's host, as a direct connection would.

// ownHost stands in a rule of kindHost for the tag of this node.
const ownHost = 0

// addHosts adds one address of each family for each node. A value has room for one word of an address.
func (t Table) addHosts(all rules) {
	owners := map[uint32]int{}
	for id := range t.Hosts {
		owners[routing.NodeTag(id)]++
	}
	for id, addresses := range t.Hosts {
		tag := routing.NodeTag(id)
		if id == t.Node {
			tag = ownHost
		}
		if owners[tag] > 1 {
			continue
		}
		for _, address := range slices.Backward(addresses) {
			f, bytes := ip6, address.As16()
			if address.Is4() {
				f = ip4
			}
			for at := 0; at < net.IPv6len; at += 4 {
				all[key{Kind: kindHost, Stamp: stamp(tag), Port: [2]byte{byte(f), byte(at)}}] = value{Action: allow, Addr: [4]byte(bytes[at:])}
			}
		}
	}
}

// findHost replaces the address of atAsked with that of a node in the same family. It ends the program if there is none.
func (p *program) findHost(tag asm.Register) {
	p.zero(frame, atKey)
	p.add(asm.StoreMem(frame, atKey+keyStamp, tag, asm.Word))
	p.jump(frame, atAsked+keyIP4-4, asm.Word, asm.JEq, mappedPrefix, "host")
	p.set(frame, atKey+keyPort, int32(ip6), asm.Byte)
	p.label("host")
	for at := int16(0); at < net.IPv6len; at += 4 {
		p.set(frame, atKey+keyPort+1, int32(at), asm.Byte)
		p.findRule(kindHost)
		p.add(asm.JEq.Imm(asm.R0, 0, pass))
		p.move(frame, atAsked+at, asm.R0, 0, asm.Word)
	}
}

// noteTag notes the routing.NodeTag that the proxy asks for. The kernel itself refuses it so high a priority.
func noteTag(p *program) {
	const tag = asm.R7
	p.readOption(unix.SOL_SOCKET, unix.SO_PRIORITY, tag)
	p.add(asm.JLT.Imm(tag, routing.NodeTagBit, pass), asm.JGE.Imm(tag, stampBit, pass),
		asm.FnGetCurrentUidGid.Call(), asm.JNE.Imm32(asm.R0, handoff.UID, pass), asm.LoadMem(asm.R2, ctx, optSocket, asm.DWord))
	p.findNote(unix.BPF_SK_STORAGE_GET_F_CREATE, pass)
	p.add(asm.StoreMem(asm.R0, noteStamp, tag, asm.Word))
}

// peerName runs in getpeername(2) and accept(2). It notes what it shows, because the other end may be closed first.
func (f family) peerName(p *program) {
	const otherEnd, tag = asm.R7, asm.R8
	f.restoreOr(p, "accepted")
	p.add(asm.Ja.Label(pass))
	p.label("accepted")
	f.read(p, atPeer)
	f.findOtherEnd(p)
	p.add(asm.Mov.Reg(otherEnd, asm.R0), asm.LoadMem(tag, otherEnd, sockPriority, asm.Word), asm.Mov.Reg(asm.R2, otherEnd))
	p.findNote(0, "tagged")
	p.add(asm.LoadMem(tag, asm.R0, noteStamp, asm.Word),
		asm.Mov.Reg(asm.R1, otherEnd).WithSymbol("tagged"), asm.FnSkRelease.Call(), asm.JLT.Imm(tag, routing.NodeTagBit, pass))
	f.read(p, atAsked)
	p.findHost(tag)
	f.write(p, frame, atAsked)
	p.add(asm.LoadMem(asm.R2, ctx, addrSocket, asm.DWord))
	p.findNote(unix.BPF_SK_STORAGE_GET_F_CREATE, pass)
	p.moveWords(asm.R0, notePeer, frame, atPeer, keySize)
	p.moveWords(asm.R0, noteAsked, frame, atAsked, keySize)
}

// findOtherEnd leaves the socket at atPeer in R0, to be released. It ends the program unless both ends of the TCP connection
// have the same address, as those of the proxy do.
func (f family) findOtherEnd(p *program) {
	const own, ownNamespace = asm.R2, -1
	tuple := func(inSocket, inPeer, bytes int16) { // a struct bpf_sock_tuple in atHeader, and its size in R3
		for i := int16(0); i < bytes; i += 4 {
			p.add(asm.LoadMem(asm.R1, own, inSocket+i, asm.Word), asm.LoadMem(asm.R3, frame, atPeer+inPeer+i, asm.Word), asm.JNE.Reg(asm.R1, asm.R3, pass),
				asm.StoreMem(frame, atHeader+i, asm.R1, asm.Word), asm.StoreMem(frame, atHeader+bytes+i, asm.R1, asm.Word))
		}
		p.add(asm.LoadMem(asm.R1, own, sockPort, asm.Word), asm.HostTo(asm.BE, asm.R1, asm.Half), asm.StoreMem(frame, atHeader+2*bytes, asm.R1, asm.Half))
		p.move(frame, atHeader+2*bytes+2, frame, atPeer+keyPort, asm.Half)
		p.add(asm.Mov.Imm(asm.R3, int32(2*bytes+4)))
	}
	p.add(asm.LoadMem(own, ctx, addrSocket, asm.DWord))
	p.jump(own, sockType, asm.Word, asm.JNE, unix.SOCK_STREAM, pass)
	if f == ip6 {
		p.jump(frame, atPeer+keyIP4-4, asm.Word, asm.JEq, mappedPrefix, "IPv4")
		tuple(sockIP6, 0, net.IPv6len)
		p.add(asm.Ja.Label("tuple"))
	}
	p.label("IPv4")
	tuple(sockIP4, keyIP4, net.IPv4len)
	p.add(asm.Mov.Reg(asm.R2, frame).WithSymbol("tuple"), asm.Add.Imm(asm.R2, atHeader), asm.Mov.Imm(asm.R4, ownNamespace), asm.Mov.Imm(asm.R5, 0))
	p.ask(asm.FnSkLookupTcp)
	p.add(asm.JEq.Imm(asm.R0, 0, pass))
}

// ownName has getsockname(2) show the node's host instead of the loopback address, for a socket that was led to the front.
// Programs such as Redis Sentinel announce that address to their peers.
func (f family) ownName(p *program) {
	const tag = asm.R7
	p.add(asm.LoadMem(asm.R2, ctx, addrSocket, asm.DWord))
	p.jump(asm.R2, sockIP4, asm.Byte, asm.JNE, unix.IN_LOOPBACKNET, pass)
	p.findNote(0, pass)
	p.jump(asm.R0, notePeer+keyIP4-4, asm.Word, asm.JNE, mappedPrefix, pass)
	p.jump(asm.R0, notePeer+keyIP4, asm.Byte, asm.JNE, unix.IN_LOOPBACKNET, pass)
	p.jump(asm.R0, notePeer+keyIP4+1, asm.Byte, asm.JLT, int32(routing.RouteID(0).Front().As4()[1]), pass)
	f.read(p, atAsked)
	p.moveWords(frame, atAsked, asm.R0, noteAsked, net.IPv6len)
	p.add(asm.Mov.Imm(tag, ownHost))
	p.findHost(tag)
	f.write(p, frame, atAsked)
}
