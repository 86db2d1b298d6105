package sockhook

import (
	"net"

	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
)

// The programs of this file run for each packet of the sockets of the keeper and its services.

// Offsets in struct __sk_buff and in IP headers, and the sizes of those.
const (
	packetPriority, packetArrivedOn, packetDevice, packetSocket = 32, 36, 40, 168

	ip4Source, ip4Destination, ip4Bytes = 12, 16, 20
	ip6Next, ip6Source, ip6Bytes        = 6, 8, 40
)

const sockMark = 16 // in struct bpf_sock

// Registers of filter.
const receiver, portRule, senderStamp = asm.R7, asm.R8, asm.R9

// peerBegan stands in replies for a flow that an admitted client began. Answers to it open nothing for the next owner of its port.
const peerBegan = 0

// stampPacket tells the filter which system a local packet comes from.
func stampPacket(p *program) {
	p.jump(ctx, packetDevice, asm.Word, asm.JNE, loopbackDevice, pass)
	p.add(asm.LoadMem(asm.R1, ctx, packetSocket, asm.DWord), asm.JEq.Imm(asm.R1, 0, pass),
		asm.FnSkFullsock.Call(), asm.JEq.Imm(asm.R0, 0, pass), asm.Mov.Reg(asm.R2, asm.R0))
	p.findNote(0, pass)
	p.move(ctx, packetPriority, asm.R0, noteStamp, asm.Word)
}

// filter drops the packets that would begin a connection or a flow at a closed port.
func filter(p *program) {
	p.findListener()
	p.readHeaders()
	p.findPortRule()

	p.jump(ctx, packetArrivedOn, asm.Word, asm.JNE, loopbackDevice, "stranger")
	p.add(asm.LoadMem(senderStamp, ctx, packetPriority, asm.Word))
	p.onAction(portRule, asm.JEq, localOnly, pass)
	p.onAction(portRule, asm.JEq, byFront, "front")
	p.add(asm.JLT.Imm(senderStamp, stampBit, "own machine"),
		asm.LoadMem(asm.R1, portRule, valueStamp, asm.Word), asm.JEq.Reg(asm.R1, senderStamp, "admitted"),
		asm.StoreMem(frame, atKey+keyStamp, senderStamp, asm.Word))
	p.findRule(kindPort)
	p.add(asm.JNE.Imm(asm.R0, 0, "admitted"))

	p.label("stranger")
	p.findFlow(reject)
	p.add(asm.JEq.Imm(asm.R0, 0, reject), asm.LoadMem(asm.R9, asm.R0, 0, asm.DWord),
		asm.FnKtimeGetNs.Call(), asm.JLT.Reg(asm.R0, asm.R9, pass), asm.Ja.Label(reject))

	p.label("own machine")
	p.guardStart("admitted")

	p.label("admitted")
	p.findFlow(pass)
	p.add(asm.JNE.Imm(asm.R0, 0, pass))
	p.set(frame, atTime, peerBegan, asm.DWord)
	p.putFlow(p.replies, atTime)
	p.add(asm.Ja.Label(pass))

	p.label("front")
	p.guardFront()
}

// findListener sets receiver. It ends the program unless that is a listener, or a UDP socket that is not connected.
func (p *program) findListener() {
	p.add(asm.LoadMem(asm.R2, ctx, packetSocket, asm.DWord), asm.JEq.Imm(asm.R2, 0, pass))
	p.jump(asm.R2, sockState, asm.Word, asm.JEq, unix.BPF_TCP_ESTABLISHED, pass)
	p.add(asm.Mov.Reg(asm.R1, asm.R2), asm.FnSkFullsock.Call(), asm.JEq.Imm(asm.R0, 0, pass), asm.Mov.Reg(receiver, asm.R0))
	p.jump(receiver, sockState, asm.Word, asm.JEq, unix.BPF_TCP_LISTEN, "listener")
	p.jump(receiver, sockProtocol, asm.Word, asm.JNE, unix.IPPROTO_UDP, pass)
	p.label("listener")
	p.jump(receiver, sockMark, asm.Word, asm.JEq, ExemptMark, pass)
}

// readHeaders fills atHeader, atPorts and atPeer. Behind IPv6 extension headers the socket's own port counts as the destination.
func (p *program) readHeaders() {
	const firstByteOfIP6, lengthMask = 6 << 4, 0xf
	load := func(to, bytes int32) { // from the offset in R2
		p.add(asm.Mov.Reg(asm.R3, frame), asm.Add.Imm(asm.R3, to), asm.Mov.Imm(asm.R4, bytes))
		p.ask(asm.FnSkbLoadBytes)
		p.add(asm.JNE.Imm(asm.R0, 0, reject))
	}
	p.add(asm.Mov.Imm(asm.R2, 0))
	load(atHeader, ip4Bytes)
	p.jump(frame, atHeader, asm.Byte, asm.JGE, firstByteOfIP6, "IPv6")
	p.mapIP4(atPeer, frame, atHeader+ip4Source)
	p.add(asm.LoadMem(asm.R2, frame, atHeader, asm.Byte), asm.And.Imm(asm.R2, lengthMask), asm.Mul.Imm(asm.R2, 4), asm.Ja.Label("ports"))

	p.add(asm.Mov.Imm(asm.R2, 0).WithSymbol("IPv6"))
	load(atHeader, ip6Bytes)
	p.zero(frame, atPeer)
	p.moveWords(frame, atPeer, frame, atHeader+ip6Source, net.IPv6len)
	p.add(asm.Mov.Imm(asm.R2, ip6Bytes))
	p.jump(frame, atHeader+ip6Next, asm.Byte, asm.JEq, unix.IPPROTO_TCP, "ports")
	p.jump(frame, atHeader+ip6Next, asm.Byte, asm.JEq, unix.IPPROTO_UDP, "ports")
	p.add(asm.LoadMem(asm.R1, receiver, sockPort, asm.Word), asm.HostTo(asm.BE, asm.R1, asm.Half),
		asm.StoreMem(frame, atPorts+2, asm.R1, asm.Half), asm.Ja.Label("read"))

	p.label("ports")
	load(atPorts, 4)
	p.move(frame, atPeer+keyPort, frame, atPorts, asm.Half)
	p.label("read")
}

// findPortRule sets portRule, and leaves the port in atKey. It ends the program if the port is open.
func (p *program) findPortRule() {
	p.ask(asm.FnSkbCgroupId)
	p.findStart()
	p.add(asm.Mov.Reg(portRule, asm.R0), asm.JEq.Imm(asm.R0, 0, "by port"))
	p.onAction(portRule, asm.JEq, exempt, pass)
	p.add(asm.LoadMem(asm.R2, frame, atPorts+2, asm.Half).WithSymbol("by port"))
	p.findPort("ruled")
	// The start's rule decides, unless the packet was for an address, which has steered it to this socket.
	p.add(asm.JEq.Imm(portRule, 0, pass),
		asm.LoadMem(asm.R1, receiver, sockPort, asm.Word), asm.HostTo(asm.BE, asm.R1, asm.Half),
		asm.LoadMem(asm.R2, frame, atPorts+2, asm.Half), asm.JNE.Reg(asm.R1, asm.R2, pass),
		asm.Mov.Reg(asm.R0, portRule),
		asm.Mov.Reg(portRule, asm.R0).WithSymbol("ruled"))
	p.onAction(portRule, asm.JEq, allow, pass)
}

// findFlow leaves a datagram's entry of replies in R0, or 0. For other packets it goes to notUDP.
func (p *program) findFlow(notUDP string) {
	p.jump(receiver, sockProtocol, asm.Word, asm.JNE, unix.IPPROTO_UDP, notUDP)
	p.completeFlow()
	p.onMap(asm.FnMapLookupElem, p.replies, atFlow)
}

// guardStart rejects a connection from one of the machine's own programs to a start with ServicesOnly.
func (p *program) guardStart(admitted string) {
	p.add(asm.JGE.Imm(senderStamp, routing.NodeTagBit, admitted))
	p.jump(receiver, sockProtocol, asm.Word, asm.JEq, unix.IPPROTO_UDP, admitted) // a local name server must be able to answer
	p.ask(asm.FnSkbCgroupId)
	p.findStart()
	p.add(asm.JEq.Imm(asm.R0, 0, admitted))
	p.jump(asm.R0, valuePort, asm.Half, asm.JNE, 0, reject)
}

// guardFront admits a local packet if its route is public or admits the sender's system.
func (p *program) guardFront() {
	p.mapIP4(atKey, frame, atHeader+ip4Destination)
	p.jump(portRule, valuePort, asm.Half, asm.JEq, 0, "main front")
	p.set(frame, atKey+keyIP4+2, 0, asm.Half)
	p.move(frame, atKey+keyPort, portRule, valuePort, asm.Half)
	p.label("main front")
	p.findRule(kindFront)
	p.add(asm.JEq.Imm(asm.R0, 0, reject))
	p.onAction(asm.R0, asm.JEq, allow, pass)
	p.add(asm.JLT.Imm(senderStamp, stampBit, reject), asm.StoreMem(frame, atKey+keyStamp, senderStamp, asm.Word))
	p.findRule(kindFront)
	p.add(asm.JEq.Imm(asm.R0, 0, reject))
}
