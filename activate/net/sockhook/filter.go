package sockhook

import (
	"encoding/binary"
	"net"

	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
)

// The BPF programs in this file run for each packet on the sockets of the services and of their supervisor, the keeper.

// Field offsets in struct __sk_buff and in the IP headers, and the sizes of those headers.
const (
	skbPriorityOffset, skbIngressIfindexOffset, skbIfindexOffset, skbSocketOffset = 32, 36, 40, 168

	ip4Source, ip4Destination, ip4Bytes = 12, 16, 20
	ip6Next, ip6Source, ip6Bytes        = 6, 8, 40
)

const sockMarkOffset = 16 // the offset of the socket's mark in struct bpf_sock

const receiverReg, portRuleReg, senderStampReg = asm.R7, asm.R8, asm.R9

// flowStartedByPeer marks a UDP flow in the replies map as started by an admitted client. Replies on such a flow grant no access to a later user of
// the client's port.
const flowStartedByPeer = 0

// tagPacketWithSystem is the BPF program that tags a loopback packet with its sender's system, for filterIncomingPacket to check.
func tagPacketWithSystem(p *bpfBuilder) {
	p.jumpIf(ctxReg, skbIfindexOffset, asm.Word, asm.JNE, loopbackInterfaceIndex, labelPass)
	p.emit(asm.LoadMem(asm.R1, ctxReg, skbSocketOffset, asm.DWord), asm.JEq.Imm(asm.R1, 0, labelPass),
		asm.FnSkFullsock.Call(), asm.JEq.Imm(asm.R0, 0, labelPass), asm.Mov.Reg(asm.R2, asm.R0))
	p.emitSocketStorageLookup(0, labelPass)
	p.copyField(ctxReg, skbPriorityOffset, asm.R0, storageStampOffset, asm.Word)
}

// filterIncomingPacket is the BPF program that drops the first packet of a connection or UDP flow whose sender the port does not admit.
func filterIncomingPacket(p *bpfBuilder) {
	p.emitListenerLookup()
	p.emitReadPacketHeaders()
	p.emitRejectFalseCallers()
	p.emitPacketPortRuleLookup()

	p.jumpIf(ctxReg, skbIngressIfindexOffset, asm.Word, asm.JNE, loopbackInterfaceIndex, "stranger")
	p.emit(asm.LoadMem(senderStampReg, ctxReg, skbPriorityOffset, asm.Word))
	p.jumpIfAction(portRuleReg, asm.JEq, actionLocalOnly, labelPass)
	p.jumpIfAction(portRuleReg, asm.JEq, actionCheckProxyRules, "front")
	p.emit(asm.JLT.Imm(senderStampReg, systemStampBit, "own machine"),
		asm.LoadMem(asm.R1, portRuleReg, valueStampOffset, asm.Word), asm.JEq.Reg(asm.R1, senderStampReg, "admitted"),
		asm.StoreMem(stackReg, stackRuleKeyOffset+keyStampOffset, senderStampReg, asm.Word))
	p.emitRuleLookup(ruleKindTablePort)
	p.emit(asm.JNE.Imm(asm.R0, 0, "admitted"))

	p.emitLabel("stranger")
	p.emitUDPFlowLookup(labelReject)
	p.emit(asm.JEq.Imm(asm.R0, 0, labelReject), asm.LoadMem(asm.R9, asm.R0, 0, asm.DWord),
		asm.FnKtimeGetNs.Call(), asm.JLT.Reg(asm.R0, asm.R9, labelPass), asm.Ja.Label(labelReject))

	p.emitLabel("own machine")
	p.emitRejectNonServices("admitted")

	p.emitLabel("admitted")
	p.emitUDPFlowLookup(labelPass)
	p.emit(asm.JNE.Imm(asm.R0, 0, labelPass))
	p.storeConst(stackReg, stackTimeOffset, flowStartedByPeer, asm.DWord)
	p.emitStoreFlow(p.replies, stackTimeOffset)
	p.emit(asm.Ja.Label(labelPass))

	p.emitLabel("front")
	p.checkProxyAccess()
}

// emitListenerLookup emits code that puts the receiving socket in receiverReg. The packet passes unless that is a listener or unconnected UDP socket.
func (p *bpfBuilder) emitListenerLookup() {
	p.emit(asm.LoadMem(asm.R2, ctxReg, skbSocketOffset, asm.DWord), asm.JEq.Imm(asm.R2, 0, labelPass))
	p.jumpIf(asm.R2, sockState, asm.Word, asm.JEq, unix.BPF_TCP_ESTABLISHED, labelPass)
	p.emit(asm.Mov.Reg(asm.R1, asm.R2), asm.FnSkFullsock.Call(), asm.JEq.Imm(asm.R0, 0, labelPass), asm.Mov.Reg(receiverReg, asm.R0))
	p.jumpIf(receiverReg, sockState, asm.Word, asm.JEq, unix.BPF_TCP_LISTEN, "listener")
	p.jumpIf(receiverReg, sockProtocol, asm.Word, asm.JNE, unix.IPPROTO_UDP, labelPass)
	p.emitLabel("listener")
	p.jumpIf(receiverReg, sockMarkOffset, asm.Word, asm.JEq, ExemptMark, labelPass)
}

// emitReadPacketHeaders emits code that copies the packet's IP header, ports and sender to the stack. If the packet has IPv6 extension headers, the
// receiving socket's port is taken as the destination port.
func (p *bpfBuilder) emitReadPacketHeaders() {
	const firstByteOfIP6, lengthMask = 6 << 4, 0xf
	load := func(to, bytes int32) { // load emits code that copies bytes to the stack, from the packet offset in R2
		p.emit(asm.Mov.Reg(asm.R3, stackReg), asm.Add.Imm(asm.R3, to), asm.Mov.Imm(asm.R4, bytes))
		p.emitHelperCallWithCtx(asm.FnSkbLoadBytes)
		p.emit(asm.JNE.Imm(asm.R0, 0, labelReject))
	}
	p.emit(asm.Mov.Imm(asm.R2, 0))
	load(stackIPHeaderOffset, ip4Bytes)
	p.jumpIf(stackReg, stackIPHeaderOffset, asm.Byte, asm.JGE, firstByteOfIP6, "IPv6")
	p.storeMappedIPv4(stackPeerOffset, stackReg, stackIPHeaderOffset+ip4Source)
	p.emit(asm.LoadMem(asm.R2, stackReg, stackIPHeaderOffset, asm.Byte), asm.And.Imm(asm.R2, lengthMask), asm.Mul.Imm(asm.R2, 4), asm.Ja.Label("ports"))

	p.emit(asm.Mov.Imm(asm.R2, 0).WithSymbol("IPv6"))
	load(stackIPHeaderOffset, ip6Bytes)
	p.emitZeroRuleKey(stackReg, stackPeerOffset)
	p.copyWords(stackReg, stackPeerOffset, stackReg, stackIPHeaderOffset+ip6Source, net.IPv6len)
	p.emit(asm.Mov.Imm(asm.R2, ip6Bytes))
	p.jumpIf(stackReg, stackIPHeaderOffset+ip6Next, asm.Byte, asm.JEq, unix.IPPROTO_TCP, "ports")
	p.jumpIf(stackReg, stackIPHeaderOffset+ip6Next, asm.Byte, asm.JEq, unix.IPPROTO_UDP, "ports")
	p.emit(asm.LoadMem(asm.R1, receiverReg, sockPort, asm.Word), asm.HostTo(asm.BE, asm.R1, asm.Half),
		asm.StoreMem(stackReg, stackPortsOffset+2, asm.R1, asm.Half), asm.Ja.Label("read"))

	p.emitLabel("ports")
	load(stackPortsOffset, 4)
	p.copyField(stackReg, stackPeerOffset+keyPortOffset, stackReg, stackPortsOffset, asm.Half)
	p.emitLabel("read")
}

// emitRejectFalseCallers emits code that keeps the machine's own programs from posing as a container: any of them can bind an address of
// routing.CallerSources, but only a privileged one can set a stamp or a node tag.
func (p *bpfBuilder) emitRejectFalseCallers() {
	prefix := int32(binary.NativeEndian.Uint16(routing.CallerSources.Addr().AsSlice()))
	p.jumpIf(stackReg, stackPeerOffset+keyIP4Offset-4, asm.Word, asm.JNE, ipv4MappedPrefix, "no caller")
	p.jumpIf(stackReg, stackPeerOffset+keyIP4Offset, asm.Half, asm.JNE, prefix, "no caller")
	p.jumpIf(ctxReg, skbPriorityOffset, asm.Word, asm.JLT, routing.NodeTagBit, labelReject)
	p.emitLabel("no caller")
}

// emitPacketPortRuleLookup emits code that sets portRuleReg, and leaves the port in stackRuleKeyOffset. The packet passes if the port is open.
func (p *bpfBuilder) emitPacketPortRuleLookup() {
	p.emitHelperCallWithCtx(asm.FnSkbCgroupId)
	p.emitCgroupRuleLookup()
	p.emit(asm.Mov.Reg(portRuleReg, asm.R0), asm.JEq.Imm(asm.R0, 0, "by port"))
	p.jumpIfAction(portRuleReg, asm.JEq, actionExempt, labelPass)
	p.emit(asm.LoadMem(asm.R2, stackReg, stackPortsOffset+2, asm.Half).WithSymbol("by port"))
	p.emitLocalPortLookup("ruled")
	// The port has no rule, so the cgroup's rule applies, unless the packet was sent to a service address that steered it to this socket.
	p.emit(asm.JEq.Imm(portRuleReg, 0, labelPass),
		asm.LoadMem(asm.R1, receiverReg, sockPort, asm.Word), asm.HostTo(asm.BE, asm.R1, asm.Half),
		asm.LoadMem(asm.R2, stackReg, stackPortsOffset+2, asm.Half), asm.JNE.Reg(asm.R1, asm.R2, labelPass),
		asm.Mov.Reg(asm.R0, portRuleReg),
		asm.Mov.Reg(portRuleReg, asm.R0).WithSymbol("ruled"))
	p.jumpIfAction(portRuleReg, asm.JEq, actionAllow, labelPass)
}

// emitUDPFlowLookup emits a lookup of a datagram's flow in the replies map, which leaves the entry in R0, or 0. For other packets it jumps to notUDP.
func (p *bpfBuilder) emitUDPFlowLookup(notUDP string) {
	p.jumpIf(receiverReg, sockProtocol, asm.Word, asm.JNE, unix.IPPROTO_UDP, notUDP)
	p.completeFlowKey()
	p.callMapHelper(asm.FnMapLookupElem, p.replies, stackFlowKeyOffset)
}

// emitRejectNonServices emits code that rejects TCP connections from the machine's own programs to a service that has Start.ServicesOnly.
func (p *bpfBuilder) emitRejectNonServices(admitted string) {
	p.emit(asm.JGE.Imm(senderStampReg, routing.NodeTagBit, admitted))
	p.jumpIf(receiverReg, sockProtocol, asm.Word, asm.JEq, unix.IPPROTO_UDP, admitted) // UDP is admitted, because a local name server must be able to answer
	p.emitHelperCallWithCtx(asm.FnSkbCgroupId)
	p.emitCgroupRuleLookup()
	p.emit(asm.JEq.Imm(asm.R0, 0, admitted))
	p.jumpIf(asm.R0, valuePortOffset, asm.Half, asm.JNE, 0, labelReject)
}

// checkProxyAccess emits code that admits a local packet to the proxy only if its route is public or admits the sender's system.
func (p *bpfBuilder) checkProxyAccess() {
	p.storeMappedIPv4(stackRuleKeyOffset, stackReg, stackIPHeaderOffset+ip4Destination)
	p.jumpIf(portRuleReg, valuePortOffset, asm.Half, asm.JEq, 0, "main front")
	p.storeConst(stackReg, stackRuleKeyOffset+keyIP4Offset+2, 0, asm.Half)
	p.copyField(stackReg, stackRuleKeyOffset+keyPortOffset, portRuleReg, valuePortOffset, asm.Half)
	p.emitLabel("main front")
	p.emitRuleLookup(ruleKindProxyAddress)
	p.emit(asm.JEq.Imm(asm.R0, 0, labelReject))
	p.jumpIfAction(asm.R0, asm.JEq, actionAllow, labelPass)
	p.emit(asm.JLT.Imm(senderStampReg, systemStampBit, labelReject), asm.StoreMem(stackReg, stackRuleKeyOffset+keyStampOffset, senderStampReg, asm.Word))
	p.emitRuleLookup(ruleKindProxyAddress)
	p.emit(asm.JEq.Imm(asm.R0, 0, labelReject))
}
