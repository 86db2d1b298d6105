package sockhook

import (
	"net"
	"slices"

	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/net/handoff"
	"github.com/isonomia-mesh/isonomia/internal/net/routing"
)

// The BPF programs in this file show both ends of a proxied connection the client node's IP address, as a direct connection would.

// ownNodeTag stands for this node's tag in a rule of kindHost.
const ownNodeTag = 0

// addHostRules adds rules with one IPv4 and one IPv6 address per node. An address takes four rules, because a value holds only one 32-bit word.
func (t Table) addHostRules(all ruleSet) {
	owners := map[uint32]int{}
	for id := range t.Hosts {
		owners[routing.NodeTag(id)]++
	}
	for id, addresses := range t.Hosts {
		tag := routing.NodeTag(id)
		if id == t.Node {
			tag = ownNodeTag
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
				all[ruleKey{Kind: kindHost, Stamp: systemStamp(tag), Port: [2]byte{byte(f), byte(at)}}] = ruleValue{Action: actionAllow, Addr: [4]byte(bytes[at:])}
			}
		}
	}
}

// findHost emits code that replaces the address at stackAsked with the tagged node's address of the same family. The program ends if there is none.
func (p *programBuilder) findHost(tag asm.Register) {
	p.zeroKey(stackReg, stackKey)
	p.emit(asm.StoreMem(stackReg, stackKey+keyStamp, tag, asm.Word))
	p.jumpIf(stackReg, stackAsked+keyIP4-4, asm.Word, asm.JEq, ipv4MappedPrefix, "host")
	p.storeConst(stackReg, stackKey+keyPort, int32(ip6), asm.Byte)
	p.label("host")
	for at := int16(0); at < net.IPv6len; at += 4 {
		p.storeConst(stackReg, stackKey+keyPort+1, int32(at), asm.Byte)
		p.findRule(kindHost)
		p.emit(asm.JEq.Imm(asm.R0, 0, labelPass))
		p.copyField(stackReg, stackAsked+at, asm.R0, 0, asm.Word)
	}
}

// recordNodeTag is the BPF program that stores the routing.NodeTag that the proxy sets as SO_PRIORITY. The kernel would refuse the unprivileged proxy
// such a high priority.
func recordNodeTag(p *programBuilder) {
	const tag = asm.R7
	p.readOption(unix.SOL_SOCKET, unix.SO_PRIORITY, tag)
	p.emit(asm.JLT.Imm(tag, routing.NodeTagBit, labelPass), asm.JGE.Imm(tag, stampBit, labelPass),
		asm.FnGetCurrentUidGid.Call(), asm.JNE.Imm32(asm.R0, handoff.UID, labelPass), asm.LoadMem(asm.R2, ctxReg, optSocket, asm.DWord))
	p.findNote(unix.BPF_SK_STORAGE_GET_F_CREATE, labelPass)
	p.emit(asm.StoreMem(asm.R0, noteStamp, tag, asm.Word))
}

// getPeerName is the BPF program for getpeername(2) and accept(2). It stores the address that it shows, because the other end may be closed before
// the next call.
func (f ipFamily) getPeerName(p *programBuilder) {
	const otherEnd, tag = asm.R7, asm.R8
	f.restoreAskedAddressOr(p, "accepted")
	p.emit(asm.Ja.Label(labelPass))
	p.label("accepted")
	f.readAddress(p, stackPeer)
	f.findOtherEnd(p)
	p.emit(asm.Mov.Reg(otherEnd, asm.R0), asm.LoadMem(tag, otherEnd, sockPriority, asm.Word), asm.Mov.Reg(asm.R2, otherEnd))
	p.findNote(0, "tagged")
	p.emit(asm.LoadMem(tag, asm.R0, noteStamp, asm.Word),
		asm.Mov.Reg(asm.R1, otherEnd).WithSymbol("tagged"), asm.FnSkRelease.Call(), asm.JLT.Imm(tag, routing.NodeTagBit, labelPass))
	f.readAddress(p, stackAsked)
	p.findHost(tag)
	f.writeAddress(p, stackReg, stackAsked)
	p.emit(asm.LoadMem(asm.R2, ctxReg, addrSocket, asm.DWord))
	p.findNote(unix.BPF_SK_STORAGE_GET_F_CREATE, labelPass)
	p.copyWords(asm.R0, notePeer, stackReg, stackPeer, keySize)
	p.copyWords(asm.R0, noteAsked, stackReg, stackAsked, keySize)
}

// findOtherEnd emits a lookup of the local socket at stackPeer, which is left in R0 and must be released. The program ends unless both ends of the
// TCP connection have the same IP address, as the proxy's connections do.
func (f ipFamily) findOtherEnd(p *programBuilder) {
	const own, ownNamespace = asm.R2, -1
	tuple := func(inSocket, inPeer, bytes int16) { // builds a struct bpf_sock_tuple at stackHeader, and puts its size in R3
		for i := int16(0); i < bytes; i += 4 {
			p.emit(asm.LoadMem(asm.R1, own, inSocket+i, asm.Word), asm.LoadMem(asm.R3, stackReg, stackPeer+inPeer+i, asm.Word), asm.JNE.Reg(asm.R1, asm.R3, labelPass),
				asm.StoreMem(stackReg, stackHeader+i, asm.R1, asm.Word), asm.StoreMem(stackReg, stackHeader+bytes+i, asm.R1, asm.Word))
		}
		p.emit(asm.LoadMem(asm.R1, own, sockPort, asm.Word), asm.HostTo(asm.BE, asm.R1, asm.Half), asm.StoreMem(stackReg, stackHeader+2*bytes, asm.R1, asm.Half))
		p.copyField(stackReg, stackHeader+2*bytes+2, stackReg, stackPeer+keyPort, asm.Half)
		p.emit(asm.Mov.Imm(asm.R3, int32(2*bytes+4)))
	}
	p.emit(asm.LoadMem(own, ctxReg, addrSocket, asm.DWord))
	p.jumpIf(own, sockType, asm.Word, asm.JNE, unix.SOCK_STREAM, labelPass)
	if f == ip6 {
		p.jumpIf(stackReg, stackPeer+keyIP4-4, asm.Word, asm.JEq, ipv4MappedPrefix, "IPv4")
		tuple(sockIP6, 0, net.IPv6len)
		p.emit(asm.Ja.Label("tuple"))
	}
	p.label("IPv4")
	tuple(sockIP4, keyIP4, net.IPv4len)
	p.emit(asm.Mov.Reg(asm.R2, stackReg).WithSymbol("tuple"), asm.Add.Imm(asm.R2, stackHeader), asm.Mov.Imm(asm.R4, ownNamespace), asm.Mov.Imm(asm.R5, 0))
	p.callWithCtx(asm.FnSkLookupTcp)
	p.emit(asm.JEq.Imm(asm.R0, 0, labelPass))
}

// getSockName is the BPF program that makes getsockname(2) show the node's IP address instead of loopback, for a socket that was redirected to the
// proxy. Programs such as Redis Sentinel announce that address to their peers.
func (f ipFamily) getSockName(p *programBuilder) {
	const tag = asm.R7
	p.emit(asm.LoadMem(asm.R2, ctxReg, addrSocket, asm.DWord))
	p.jumpIf(asm.R2, sockIP4, asm.Byte, asm.JNE, unix.IN_LOOPBACKNET, labelPass)
	p.findNote(0, labelPass)
	p.jumpIf(asm.R0, notePeer+keyIP4-4, asm.Word, asm.JNE, ipv4MappedPrefix, labelPass)
	p.jumpIf(asm.R0, notePeer+keyIP4, asm.Byte, asm.JNE, unix.IN_LOOPBACKNET, labelPass)
	p.jumpIf(asm.R0, notePeer+keyIP4+1, asm.Byte, asm.JLT, int32(routing.RouteID(0).Front().As4()[1]), labelPass)
	f.readAddress(p, stackAsked)
	p.copyWords(stackReg, stackAsked, asm.R0, noteAsked, net.IPv6len)
	p.emit(asm.Mov.Imm(tag, ownNodeTag))
	p.findHost(tag)
	f.writeAddress(p, stackReg, stackAsked)
}
