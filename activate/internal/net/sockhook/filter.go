package sockhook

import (
	"net"

	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
)

// The BPF programs in this file run for each packet on the sockets of the keeper and its services.

// Field offsets in struct __sk_buff and in the IP headers, and the sizes of those headers.
const (
	packetPriority, packetArrivedOn, packetDevice, packetSocket = 32, 36, 40, 168

	ip4Source, ip4Destination, ip4Bytes = 12, 16, 20
	ip6Next, ip6Source, ip6Bytes        = 6, 8, 40
)

const sockMark = 16 // offset in struct bpf_sock

const receiverReg, portRule, senderStamp = asm.R7, asm.R8, asm.R9

// flowStartedByPeer marks, in the replies map, a UDP flow that an admitted client started. Replying to it opens nothing for the next owner of the
// client's port.
const flowStartedByPeer = 0

// stampPacket is the BPF program that tags a loopback packet with its sender's system, for filterIncomingPacket to check.
func stampPacket(p *programBuilder) {
	p.jumpIf(ctxReg, packetDevice, asm.Word, asm.JNE, loopbackDevice, labelPass)
	p.emit(asm.LoadMem(asm.R1, ctxReg, packetSocket, asm.DWord), asm.JEq.Imm(asm.R1, 0, labelPass),
		asm.FnSkFullsock.Call(), asm.JEq.Imm(asm.R0, 0, labelPass), asm.Mov.Reg(asm.R2, asm.R0))
	p.findNote(0, labelPass)
	p.copyField(ctxReg, packetPriority, asm.R0, noteStamp, asm.Word)
}

// filterIncomingPacket is the BPF program that drops the packets that would start a connection or UDP flow at a closed port.
func filterIncomingPacket(p *programBuilder) {
	p.findListener()
	p.readHeaders()
	p.findPortRule()

	p.jumpIf(ctxReg, packetArrivedOn, asm.Word, asm.JNE, loopbackDevice, "stranger")
	p.emit(asm.LoadMem(senderStamp, ctxReg, packetPriority, asm.Word))
	p.jumpIfAction(portRule, asm.JEq, actionLocalOnly, labelPass)
	p.jumpIfAction(portRule, asm.JEq, actionCheckProxyRules, "front")
	p.emit(asm.JLT.Imm(senderStamp, stampBit, "own machine"),
		asm.LoadMem(asm.R1, portRule, valueStamp, asm.Word), asm.JEq.Reg(asm.R1, senderStamp, "admitted"),
		asm.StoreMem(stackReg, stackKey+keyStamp, senderStamp, asm.Word))
	p.findRule(kindPort)
	p.emit(asm.JNE.Imm(asm.R0, 0, "admitted"))

	p.label("stranger")
	p.findFlow(labelReject)
	p.emit(asm.JEq.Imm(asm.R0, 0, labelReject), asm.LoadMem(asm.R9, asm.R0, 0, asm.DWord),
		asm.FnKtimeGetNs.Call(), asm.JLT.Reg(asm.R0, asm.R9, labelPass), asm.Ja.Label(labelReject))

	p.label("own machine")
	p.enforceServicesOnly("admitted")

	p.label("admitted")
	p.findFlow(labelPass)
	p.emit(asm.JNE.Imm(asm.R0, 0, labelPass))
	p.storeConst(stackReg, stackTime, flowStartedByPeer, asm.DWord)
	p.putFlow(p.replies, stackTime)
	p.emit(asm.Ja.Label(labelPass))

	p.label("front")
	p.checkProxyAccess()
}

// findListener emits code that puts the receiving socket in receiverReg. The packet passes unless that is a listener or unconnected UDP socket.
func (p *programBuilder) findListener() {
	p.emit(asm.LoadMem(asm.R2, ctxReg, packetSocket, asm.DWord), asm.JEq.Imm(asm.R2, 0, labelPass))
	p.jumpIf(asm.R2, sockState, asm.Word, asm.JEq, unix.BPF_TCP_ESTABLISHED, labelPass)
	p.emit(asm.Mov.Reg(asm.R1, asm.R2), asm.FnSkFullsock.Call(), asm.JEq.Imm(asm.R0, 0, labelPass), asm.Mov.Reg(receiverReg, asm.R0))
	p.jumpIf(receiverReg, sockState, asm.Word, asm.JEq, unix.BPF_TCP_LISTEN, "listener")
	p.jumpIf(receiverReg, sockProtocol, asm.Word, asm.JNE, unix.IPPROTO_UDP, labelPass)
	p.label("listener")
	p.jumpIf(receiverReg, sockMark, asm.Word, asm.JEq, ExemptMark, labelPass)
}

// readHeaders emits code that fills stackHeader, stackPorts and stackPeer. With IPv6 extension headers, the socket's port is the destination.
func (p *programBuilder) readHeaders() {
	const firstByteOfIP6, lengthMask = 6 << 4, 0xf
	load := func(to, bytes int32) { // loads from the packet offset in R2
		p.emit(asm.Mov.Reg(asm.R3, stackReg), asm.Add.Imm(asm.R3, to), asm.Mov.Imm(asm.R4, bytes))
		p.callWithCtx(asm.FnSkbLoadBytes)
		p.emit(asm.JNE.Imm(asm.R0, 0, labelReject))
	}
	p.emit(asm.Mov.Imm(asm.R2, 0))
	load(stackHeader, ip4Bytes)
	p.jumpIf(stackReg, stackHeader, asm.Byte, asm.JGE, firstByteOfIP6, "IPv6")
	p.storeMappedIPv4(stackPeer, stackReg, stackHeader+ip4Source)
	p.emit(asm.LoadMem(asm.R2, stackReg, stackHeader, asm.Byte), asm.And.Imm(asm.R2, lengthMask), asm.Mul.Imm(asm.R2, 4), asm.Ja.Label("ports"))

	p.emit(asm.Mov.Imm(asm.R2, 0).WithSymbol("IPv6"))
	load(stackHeader, ip6Bytes)
	p.zeroKey(stackReg, stackPeer)
	p.copyWords(stackReg, stackPeer, stackReg, stackHeader+ip6Source, net.IPv6len)
	p.emit(asm.Mov.Imm(asm.R2, ip6Bytes))
	p.jumpIf(stackReg, stackHeader+ip6Next, asm.Byte, asm.JEq, unix.IPPROTO_TCP, "ports")
	p.jumpIf(stackReg, stackHeader+ip6Next, asm.Byte, asm.JEq, unix.IPPROTO_UDP, "ports")
	p.emit(asm.LoadMem(asm.R1, receiverReg, sockPort, asm.Word), asm.HostTo(asm.BE, asm.R1, asm.Half),
		asm.StoreMem(stackReg, stackPorts+2, asm.R1, asm.Half), asm.Ja.Label("read"))

	p.label("ports")
	load(stackPorts, 4)
	p.copyField(stackReg, stackPeer+keyPort, stackReg, stackPorts, asm.Half)
	p.label("read")
}

// findPortRule emits code that sets portRule, and leaves the port in stackKey. The packet passes if the port is open.
func (p *programBuilder) findPortRule() {
	p.callWithCtx(asm.FnSkbCgroupId)
	p.findCgroupRule()
	p.emit(asm.Mov.Reg(portRule, asm.R0), asm.JEq.Imm(asm.R0, 0, "by port"))
	p.jumpIfAction(portRule, asm.JEq, actionExempt, labelPass)
	p.emit(asm.LoadMem(asm.R2, stackReg, stackPorts+2, asm.Half).WithSymbol("by port"))
	p.findPort("ruled")
	// The port has no rule, so the cgroup's rule decides, unless the packet was sent to a service address that steered it to this socket.
	p.emit(asm.JEq.Imm(portRule, 0, labelPass),
		asm.LoadMem(asm.R1, receiverReg, sockPort, asm.Word), asm.HostTo(asm.BE, asm.R1, asm.Half),
		asm.LoadMem(asm.R2, stackReg, stackPorts+2, asm.Half), asm.JNE.Reg(asm.R1, asm.R2, labelPass),
		asm.Mov.Reg(asm.R0, portRule),
		asm.Mov.Reg(portRule, asm.R0).WithSymbol("ruled"))
	p.jumpIfAction(portRule, asm.JEq, actionAllow, labelPass)
}

// findFlow emits a lookup of a datagram's flow in the replies map, which leaves the entry in R0, or 0. For other packets it jumps to notUDP.
func (p *programBuilder) findFlow(notUDP string) {
	p.jumpIf(receiverReg, sockProtocol, asm.Word, asm.JNE, unix.IPPROTO_UDP, notUDP)
	p.completeFlowKey()
	p.callMapHelper(asm.FnMapLookupElem, p.replies, stackFlow)
}

// enforceServicesOnly emits code that rejects a TCP connection from one of the machine's own programs to a Start with ServicesOnly.
func (p *programBuilder) enforceServicesOnly(admitted string) {
	p.emit(asm.JGE.Imm(senderStamp, routing.NodeTagBit, admitted))
	p.jumpIf(receiverReg, sockProtocol, asm.Word, asm.JEq, unix.IPPROTO_UDP, admitted) // UDP is admitted, because a local name server must be able to answer
	p.callWithCtx(asm.FnSkbCgroupId)
	p.findCgroupRule()
	p.emit(asm.JEq.Imm(asm.R0, 0, admitted))
	p.jumpIf(asm.R0, valuePort, asm.Half, asm.JNE, 0, labelReject)
}

// checkProxyAccess emits code that admits a local packet to the proxy only if its route is public or admits the sender's system.
func (p *programBuilder) checkProxyAccess() {
	p.storeMappedIPv4(stackKey, stackReg, stackHeader+ip4Destination)
	p.jumpIf(portRule, valuePort, asm.Half, asm.JEq, 0, "main front")
	p.storeConst(stackReg, stackKey+keyIP4+2, 0, asm.Half)
	p.copyField(stackReg, stackKey+keyPort, portRule, valuePort, asm.Half)
	p.label("main front")
	p.findRule(kindFront)
	p.emit(asm.JEq.Imm(asm.R0, 0, labelReject))
	p.jumpIfAction(asm.R0, asm.JEq, actionAllow, labelPass)
	p.emit(asm.JLT.Imm(senderStamp, stampBit, labelReject), asm.StoreMem(stackReg, stackKey+keyStamp, senderStamp, asm.Word))
	p.findRule(kindFront)
	p.emit(asm.JEq.Imm(asm.R0, 0, labelReject))
}
