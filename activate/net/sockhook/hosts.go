package sockhook

import (
	"net"
	"slices"

	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/net/handoff"
	"github.com/isonomia-mesh/isonomia/activate/net/routing"
)

// The BPF programs in this file show both ends of a proxied connection the client node's IP address, as a direct connection would.

// ownNodeTag stands for this node, instead of its routing.NodeTag, in the rules that store the nodes' IP addresses.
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
				all[ruleKey{Kind: ruleKindNodeAddress, Stamp: systemStamp(tag), Port: [2]byte{byte(f), byte(at)}}] = ruleValue{Action: actionAllow, Addr: [4]byte(bytes[at:])}
			}
		}
	}
}

// emitNodeAddressLookup emits code that replaces the address at stackRequestedOffset with the tagged node's address of the same family. The program ends if there is none.
func (p *bpfBuilder) emitNodeAddressLookup(tag asm.Register) {
	p.emitZeroRuleKey(stackReg, stackRuleKeyOffset)
	p.emit(asm.StoreMem(stackReg, stackRuleKeyOffset+keyStampOffset, tag, asm.Word))
	p.jumpIf(stackReg, stackRequestedOffset+keyIP4Offset-4, asm.Word, asm.JEq, ipv4MappedPrefix, "host")
	p.storeConst(stackReg, stackRuleKeyOffset+keyPortOffset, int32(ip6), asm.Byte)
	p.emitLabel("host")
	for at := int16(0); at < net.IPv6len; at += 4 {
		p.storeConst(stackReg, stackRuleKeyOffset+keyPortOffset+1, int32(at), asm.Byte)
		p.emitRuleLookup(ruleKindNodeAddress)
		p.emit(asm.JEq.Imm(asm.R0, 0, labelPass))
		p.copyField(stackReg, stackRequestedOffset+at, asm.R0, 0, asm.Word)
	}
}

// recordNodeTag is the BPF program that stores the routing.NodeTag that the proxy sets as SO_PRIORITY. The kernel would refuse the unprivileged proxy
// such a high priority.
func recordNodeTag(p *bpfBuilder) {
	const tag = asm.R7
	p.emitReadSockoptValue(unix.SOL_SOCKET, unix.SO_PRIORITY, tag)
	p.emit(asm.JLT.Imm(tag, routing.NodeTagBit, labelPass), asm.JGE.Imm(tag, systemStampBit, labelPass),
		asm.FnGetCurrentUidGid.Call(), asm.JNE.Imm32(asm.R0, handoff.UID, labelPass), asm.LoadMem(asm.R2, ctxReg, optSocket, asm.DWord))
	p.emitSocketStorageLookup(unix.BPF_SK_STORAGE_GET_F_CREATE, labelPass)
	p.emit(asm.StoreMem(asm.R0, storageStampOffset, tag, asm.Word))
}

// buildGetpeernameHook is the BPF program for getpeername(2) and accept(2). It stores the address that it shows, because the other end may be closed before
// the next call.
func (f ipFamily) buildGetpeernameHook(p *bpfBuilder) {
	const otherEnd, tag = asm.R7, asm.R8
	f.showOriginalAddressOrJump(p, "accepted")
	p.emit(asm.Ja.Label(labelPass))
	p.emitLabel("accepted")
	f.readAddress(p, stackPeerOffset)
	f.emitPeerSocketLookup(p)
	p.emit(asm.Mov.Reg(otherEnd, asm.R0), asm.LoadMem(tag, otherEnd, sockPriority, asm.Word), asm.Mov.Reg(asm.R2, otherEnd))
	p.emitSocketStorageLookup(0, "tagged")
	p.emit(asm.LoadMem(tag, asm.R0, storageStampOffset, asm.Word),
		asm.Mov.Reg(asm.R1, otherEnd).WithSymbol("tagged"), asm.FnSkRelease.Call(), asm.JLT.Imm(tag, routing.NodeTagBit, labelPass))
	f.readAddress(p, stackRequestedOffset)
	p.emitNodeAddressLookup(tag)
	f.writeAddress(p, stackReg, stackRequestedOffset)
	p.emit(asm.LoadMem(asm.R2, ctxReg, sockAddrSocketOffset, asm.DWord))
	p.emitSocketStorageLookup(unix.BPF_SK_STORAGE_GET_F_CREATE, labelPass)
	p.copyWords(asm.R0, storagePeerOffset, stackReg, stackPeerOffset, keySize)
	p.copyWords(asm.R0, storageRequestedOffset, stackReg, stackRequestedOffset, keySize)
}

// emitPeerSocketLookup emits a lookup of the local socket at stackPeerOffset, which is left in R0 and must be released. The program ends unless both ends of the
// TCP connection have the same IP address, as the proxy's connections do.
func (f ipFamily) emitPeerSocketLookup(p *bpfBuilder) {
	const own, ownNamespace = asm.R2, -1
	tuple := func(inSocket, inPeer, bytes int16) { // builds a struct bpf_sock_tuple at stackIPHeaderOffset, and puts its size in R3
		for i := int16(0); i < bytes; i += 4 {
			p.emit(asm.LoadMem(asm.R1, own, inSocket+i, asm.Word), asm.LoadMem(asm.R3, stackReg, stackPeerOffset+inPeer+i, asm.Word), asm.JNE.Reg(asm.R1, asm.R3, labelPass),
				asm.StoreMem(stackReg, stackIPHeaderOffset+i, asm.R1, asm.Word), asm.StoreMem(stackReg, stackIPHeaderOffset+bytes+i, asm.R1, asm.Word))
		}
		p.emit(asm.LoadMem(asm.R1, own, sockPort, asm.Word), asm.HostTo(asm.BE, asm.R1, asm.Half), asm.StoreMem(stackReg, stackIPHeaderOffset+2*bytes, asm.R1, asm.Half))
		p.copyField(stackReg, stackIPHeaderOffset+2*bytes+2, stackReg, stackPeerOffset+keyPortOffset, asm.Half)
		p.emit(asm.Mov.Imm(asm.R3, int32(2*bytes+4)))
	}
	p.emit(asm.LoadMem(own, ctxReg, sockAddrSocketOffset, asm.DWord))
	p.jumpIf(own, sockType, asm.Word, asm.JNE, unix.SOCK_STREAM, labelPass)
	if f == ip6 {
		p.jumpIf(stackReg, stackPeerOffset+keyIP4Offset-4, asm.Word, asm.JEq, ipv4MappedPrefix, "IPv4")
		tuple(sockIP6, 0, net.IPv6len)
		p.emit(asm.Ja.Label("tuple"))
	}
	p.emitLabel("IPv4")
	tuple(sockIP4, keyIP4Offset, net.IPv4len)
	p.emit(asm.Mov.Reg(asm.R2, stackReg).WithSymbol("tuple"), asm.Add.Imm(asm.R2, stackIPHeaderOffset), asm.Mov.Imm(asm.R4, ownNamespace), asm.Mov.Imm(asm.R5, 0))
	p.emitHelperCallWithCtx(asm.FnSkLookupTcp)
	p.emit(asm.JEq.Imm(asm.R0, 0, labelPass))
}

// buildGetsocknameHook is the BPF program that makes getsockname(2) show the node's IP address instead of loopback, for a socket that was redirected to the
// proxy. Programs such as Redis Sentinel announce that address to their peers.
func (f ipFamily) buildGetsocknameHook(p *bpfBuilder) {
	const tag = asm.R7
	p.emit(asm.LoadMem(asm.R2, ctxReg, sockAddrSocketOffset, asm.DWord))
	p.jumpIf(asm.R2, sockIP4, asm.Byte, asm.JNE, unix.IN_LOOPBACKNET, labelPass)
	p.emitSocketStorageLookup(0, labelPass)
	p.jumpIf(asm.R0, storagePeerOffset+keyIP4Offset-4, asm.Word, asm.JNE, ipv4MappedPrefix, labelPass)
	p.jumpIf(asm.R0, storagePeerOffset+keyIP4Offset, asm.Byte, asm.JNE, unix.IN_LOOPBACKNET, labelPass)
	p.jumpIf(asm.R0, storagePeerOffset+keyIP4Offset+1, asm.Byte, asm.JLT, int32(routing.RouteID(0).Front().As4()[1]), labelPass)
	f.readAddress(p, stackRequestedOffset)
	p.copyWords(stackReg, stackRequestedOffset, asm.R0, storageRequestedOffset, net.IPv6len)
	p.emit(asm.Mov.Imm(tag, ownNodeTag))
	p.emitNodeAddressLookup(tag)
	f.writeAddress(p, stackReg, stackRequestedOffset)
}
