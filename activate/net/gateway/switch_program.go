package gateway

import (
	"encoding/binary"
	"fmt"

	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"
)

// This file assembles the BPF program that runs for each packet that enters the switch. DESIGN.md has its rules.

// Offsets in struct __sk_buff and struct bpf_sock, and in an Ethernet frame.
const (
	skbProtocol, skbInterface, socketState = 16, 40, 72

	frameIP, frameTransport                 = 14, 14 + ipHeaderBytes
	ipID, ipFragment, ipProtocol, ipCheck   = 4, 6, 9, 10
	fragmentOffsetBits, moreFragmentsBit    = 0x1fff, 0x2000
	checksumOfPseudoHeader, dropPacket      = 0x10, 2
	socketTupleBytes, receiverBytes, addrIP = 12, 16, 4
)

// Offsets in switchRoute, receiver and declaredPort.
const (
	routeCount, routeSpread, routeVirtual, routeGateway        = 0, 4, 8, 12
	routeReceivers                                             = routeGateway + receiverBytes
	receiverPort, receiverFrom, receiverTo, receiverRank       = 0, 4, 8, 12
	receiverDeclaredRank, receiverTranslates                   = 13, 14
	declaredPortCalled, declaredPortLeads, declaredPortKeySize = 0, 8, 8
)

// The program's stack.
const (
	stackHeader      = -24                 // the IP header
	stackPorts       = stackHeader - 4     // the source and the destination port
	stackFlags       = stackPorts - 4      // TCP's flags
	stackKey         = stackFlags - 16     // a switchPath, or the key of another map
	stackTuple       = stackKey - 16       // struct bpf_sock_tuple
	stackChosen      = stackTuple - 16     // the first three words of the best receiver so far
	stackChosenRank  = stackChosen - 8     // the rank that a better receiver must exceed
	stackFirst       = stackChosenRank - 8 // the index of the receiver to ask first
	stackKind        = stackFirst - 8      // one of the kinds of packets below
	stackSocketState = stackKind - 8       // the state of the socket that was found last
	stackSource      = stackHeader + ipSourceOffset
	stackDestination = stackHeader + ipDestinationOffset
)

const kindSegment, kindSYN, kindDatagram = 0, 1, 2

const skbReg, routeReg, turnReg, receiverReg, stackReg = asm.R6, asm.R7, asm.R8, asm.R9, asm.R10

type switchProgram struct {
	*switchMaps
	code   asm.Instructions
	labels int
}

func (m *switchMaps) assemble() asm.Instructions {
	p := &switchProgram{switchMaps: m}
	p.emit(asm.Mov.Reg(skbReg, asm.R1))
	p.chooseOtherEnd()
	p.readHeaders()
	p.findRoute()
	p.askReceivers()
	p.rememberListener()
	p.translateAddresses()
	p.rememberFragment()
	p.label("deliver")
	p.call(asm.FnSkbChangeType, asm.Mov.Imm(asm.R2, unix.PACKET_HOST)) // no interface uses ARP, so the frame's hardware address means nothing
	p.emit(stackWord(asm.R1, stackChosen+receiverPort), asm.Mov.Imm(asm.R2, 0), asm.FnRedirectPeer.Call(), asm.Return())
	p.emit(asm.Mov.Imm(asm.R0, dropPacket).WithSymbol("drop"), asm.Return())
	return p.code
}

// chooseOtherEnd makes the default choice: a container's packet goes to its gateway, and a gateway's packet to its container.
func (p *switchProgram) chooseOtherEnd() {
	p.emit(asm.LoadMem(asm.R2, skbReg, skbInterface, asm.Word), asm.StoreMem(stackReg, stackKey, asm.R2, asm.Word),
		asm.Xor.Imm(asm.R2, gatewayPortBit), asm.StoreMem(stackReg, stackChosen+receiverPort, asm.R2, asm.Word),
		asm.And.Imm(asm.R2, gatewayPortBit), asm.JEq.Imm(asm.R2, 0, "deliver"))
}

func (p *switchProgram) readHeaders() {
	p.emit(asm.LoadMem(asm.R2, skbReg, skbProtocol, asm.Word), asm.JNE.Imm(asm.R2, networkOrder(unix.ETH_P_IP), "deliver"))
	p.load(stackHeader, frameIP, ipHeaderBytes)
	p.emit(asm.LoadMem(asm.R2, stackReg, stackHeader, asm.Byte), asm.JNE.Imm(asm.R2, plainIPv4, "deliver"))
	p.copyWord(stackChosen+receiverFrom, stackReg, stackSource)
	p.copyWord(stackChosen+receiverTo, stackReg, stackDestination)

	p.emit(asm.LoadMem(asm.R2, stackReg, stackHeader+ipFragment, asm.Half), asm.And.Imm(asm.R2, networkOrder(fragmentOffsetBits)), asm.JEq.Imm(asm.R2, 0, "has ports"))
	p.makeFragmentKey()
	p.lookUp(p.fragments.FD(), "deliver")
	p.copyWord(stackChosen+receiverPort, asm.R0, 0)
	p.emit(asm.Ja.Label("deliver"))

	p.label("has ports")
	p.load(stackPorts, frameTransport, 4)
	p.store(stackKind, kindDatagram)
	p.store(stackChosenRank, int32(rankGateway))
	p.emit(asm.LoadMem(asm.R2, stackReg, stackHeader+ipProtocol, asm.Byte), asm.JEq.Imm(asm.R2, unix.IPPROTO_UDP, "read"), asm.JNE.Imm(asm.R2, unix.IPPROTO_TCP, "deliver"))
	p.load(stackFlags, frameTransport+tcpFlags, 1)
	p.store(stackKind, kindSegment)
	p.store(stackChosenRank, int32(rankRunning))
	p.emit(asm.LoadMem(asm.R2, stackReg, stackFlags, asm.Byte), asm.And.Imm(asm.R2, flagSYN|flagACK), asm.JNE.Imm(asm.R2, flagSYN, "read"))
	p.store(stackKind, kindSYN)
	p.label("read")
}

func (p *switchProgram) findRoute() {
	p.copyWord(stackKey+4, stackReg, stackSource)
	p.copyWord(stackKey+8, stackReg, stackDestination)
	p.lookUp(p.routes.FD(), "chosen")
	p.emit(asm.Mov.Reg(routeReg, asm.R0))

	// Replies could not find a sender that has no socket, or one that is bound to its interface. So its gateway must relay.
	p.jumpIfKind(asm.JEq, kindSegment, "sender is known")
	p.copyWord(stackTuple, stackReg, stackDestination)
	p.copyWord(stackTuple+4, stackReg, stackSource)
	p.emit(stackWord(asm.R2, stackPorts), asm.Mov.Reg(asm.R3, asm.R2), asm.LSh.Imm32(asm.R2, 16), asm.RSh.Imm32(asm.R3, 16), asm.Or.Reg(asm.R2, asm.R3),
		asm.StoreMem(stackReg, stackTuple+8, asm.R2, asm.Word))
	p.findSocket(stackWord(asm.R4, stackKey), "chosen")

	const mixer = 0x45d9f3b // an odd number that scatters bits well
	p.label("sender is known")
	p.copyWord(stackTuple+8, stackReg, stackPorts)
	p.emit(stackWord(asm.R2, stackPorts), asm.Mul.Imm32(asm.R2, mixer), asm.RSh.Imm(asm.R2, 16),
		asm.LoadMem(asm.R3, routeReg, routeSpread, asm.Word), asm.Mod.Reg32(asm.R2, asm.R3), asm.StoreMem(stackReg, stackFirst, asm.R2, asm.DWord))
}

// askReceivers looks for the packet's socket in each receiver, and last in the sender's gateway. A connected socket ends the search.
func (p *switchProgram) askReceivers() {
	p.emit(asm.Mov.Imm(turnReg, 0),
		asm.Mov.Reg(receiverReg, routeReg).WithSymbol("turn"), asm.Add.Imm(receiverReg, routeGateway),
		asm.LoadMem(asm.R3, routeReg, routeCount, asm.Word), asm.JGT.Reg(turnReg, asm.R3, "asked"), asm.JEq.Reg(turnReg, asm.R3, "ask"),
		asm.LoadMem(asm.R2, stackReg, stackFirst, asm.DWord), asm.Add.Reg(asm.R2, turnReg), asm.Mod.Reg32(asm.R2, asm.R3), asm.And.Imm(asm.R2, maxReceivers-1),
		asm.Mul.Imm(asm.R2, receiverBytes), asm.Add.Imm(receiverReg, routeReceivers-routeGateway), asm.Add.Reg(receiverReg, asm.R2))

	p.label("ask")
	p.jumpIfKind(asm.JNE, kindDatagram, "may receive")
	p.emit(asm.LoadMem(asm.R2, receiverReg, receiverTranslates, asm.Byte), asm.JNE.Imm(asm.R2, 0, "next")) // nothing shows which address a UDP socket has asked for
	p.label("may receive")
	p.copyWord(stackTuple, receiverReg, receiverFrom)
	p.copyWord(stackTuple+4, receiverReg, receiverTo)
	p.findSocket(asm.LoadMem(asm.R4, receiverReg, receiverPort, asm.Word), "next")
	p.emit(asm.LoadMem(asm.R2, stackReg, stackSocketState, asm.DWord),
		asm.JEq.Imm(asm.R2, unix.BPF_TCP_LISTEN, "unconnected"), asm.JEq.Imm(asm.R2, unix.BPF_TCP_CLOSE, "unconnected"), asm.JEq.Imm(asm.R2, unix.BPF_TCP_TIME_WAIT, "ended"))
	p.choose()
	p.emit(asm.Ja.Label("chosen"))

	p.emit(asm.Mov.Imm(asm.R3, int32(rankEndedConnection)).WithSymbol("ended"))
	p.jumpIfKind(asm.JNE, kindSYN, "ranked")
	p.label("unconnected")
	p.rankListener()
	p.emit(asm.LoadMem(asm.R2, stackReg, stackChosenRank, asm.DWord).WithSymbol("ranked"), asm.JLE.Reg(asm.R3, asm.R2, "next"),
		asm.StoreMem(stackReg, stackChosenRank, asm.R3, asm.DWord))
	p.choose()
	p.emit(asm.Add.Imm(turnReg, 1).WithSymbol("next"), asm.JLE.Imm(turnReg, maxReceivers, "turn"))
}

// rememberListener records that a service has got a connection at a port, so that its gateways let later connections wait while it restarts.
func (p *switchProgram) rememberListener() {
	p.label("asked")
	p.jumpIfKind(asm.JNE, kindSYN, "chosen")
	p.emit(stackWord(asm.R2, stackChosen+receiverPort), asm.JSet.Imm(asm.R2, gatewayPortBit, "chosen"))
	p.copyWord(stackKey, routeReg, routeVirtual)
	p.emit(asm.LoadMem(asm.R2, stackReg, stackPorts+2, asm.Half), asm.StoreMem(stackReg, stackKey+4, asm.R2, asm.Word))
	p.lookUp(p.listened.FD(), "is new")
	p.emit(asm.Ja.Label("chosen"))
	p.label("is new")
	p.put(p.listened.FD())
	p.label("chosen")
}

// rankListener leaves the rank of the receiver for a new connection in R3. At a declared port that the address leads to, it records the call.
func (p *switchProgram) rankListener() {
	p.copyWord(stackKey+4, receiverReg, receiverPort)
	p.emit(asm.LoadMem(asm.R2, stackReg, stackPorts+2, asm.Half), asm.StoreMem(stackReg, stackKey+8, asm.R2, asm.Word),
		asm.LoadMapPtr(asm.R1, p.declared.FD()), asm.Mov.Reg(asm.R2, stackReg), asm.Add.Imm(asm.R2, stackKey+4), asm.FnMapLookupElem.Call(),
		asm.LoadMem(asm.R3, receiverReg, receiverRank, asm.Byte), asm.JEq.Imm(asm.R0, 0, "ranked"),
		asm.Mov.Imm(asm.R3, int32(rankRunning)), asm.LoadMem(asm.R2, asm.R0, declaredPortLeads, asm.DWord), asm.JEq.Imm(asm.R2, 0, "ranked"),
		asm.StoreMem(stackReg, stackSocketState, asm.R0, asm.DWord), asm.FnKtimeGetNs.Call(),
		asm.LoadMem(asm.R1, stackReg, stackSocketState, asm.DWord), asm.StoreMem(asm.R1, declaredPortCalled, asm.R0, asm.DWord),
		asm.LoadMem(asm.R3, receiverReg, receiverDeclaredRank, asm.Byte))
}

func (p *switchProgram) choose() {
	for _, field := range []int16{receiverPort, receiverFrom, receiverTo} {
		p.copyWord(stackChosen+field, receiverReg, field)
	}
}

// findSocket looks for stackTuple in the namespace whose id namespace puts in R4. It stores the socket's state, or jumps to missing.
func (p *switchProgram) findSocket(namespace asm.Instruction, missing string) {
	udp, found := p.newLabel(), p.newLabel()
	with := func(helper asm.BuiltinFunc) { // the verifier needs separate code for the two helpers, whose results have different types
		p.call(helper, asm.Mov.Reg(asm.R2, stackReg), asm.Add.Imm(asm.R2, stackTuple), asm.Mov.Imm(asm.R3, socketTupleBytes), namespace, asm.Mov.Imm(asm.R5, 0))
		p.emit(asm.JEq.Imm(asm.R0, 0, missing), asm.LoadMem(asm.R2, asm.R0, socketState, asm.Word), asm.StoreMem(stackReg, stackSocketState, asm.R2, asm.DWord),
			asm.Mov.Reg(asm.R1, asm.R0), asm.FnSkRelease.Call())
	}
	p.jumpIfKind(asm.JEq, kindDatagram, udp)
	with(asm.FnSkcLookupTcp)
	p.emit(asm.Ja.Label(found))
	p.label(udp)
	with(asm.FnSkLookupUdp)
	p.label(found)
}

// translateAddresses gives a TCP packet the addresses that the chosen receiver expects.
func (p *switchProgram) translateAddresses() {
	for _, a := range []struct{ chosen, header int16 }{{stackChosen + receiverFrom, ipSourceOffset}, {stackChosen + receiverTo, ipDestinationOffset}} {
		same, before, after := p.newLabel(), stackWord(asm.R3, stackHeader+a.header), stackWord(asm.R4, a.chosen)
		p.emit(before, after, asm.JEq.Reg(asm.R3, asm.R4, same))
		p.call(asm.FnL4CsumReplace, asm.Mov.Imm(asm.R2, frameTransport+tcpCheck), asm.Mov.Imm(asm.R5, checksumOfPseudoHeader|addrIP))
		p.emit(asm.JNE.Imm(asm.R0, 0, "drop"))
		p.call(asm.FnL3CsumReplace, asm.Mov.Imm(asm.R2, frameIP+ipCheck), before, after, asm.Mov.Imm(asm.R5, addrIP))
		p.call(asm.FnSkbStoreBytes, asm.Mov.Imm(asm.R2, frameIP+int32(a.header)), asm.Mov.Reg(asm.R3, stackReg), asm.Add.Imm(asm.R3, int32(a.chosen)),
			asm.Mov.Imm(asm.R4, addrIP), asm.Mov.Imm(asm.R5, 0))
		p.label(same)
	}
}

// rememberFragment records where the first fragment of a datagram goes, because the others have no ports.
func (p *switchProgram) rememberFragment() {
	p.emit(asm.LoadMem(asm.R2, stackReg, stackHeader+ipFragment, asm.Half), asm.And.Imm(asm.R2, networkOrder(moreFragmentsBit)), asm.JEq.Imm(asm.R2, 0, "deliver"))
	p.makeFragmentKey()
	p.put(p.fragments.FD())
}

// put stores the chosen port under stackKey.
func (p *switchProgram) put(table int) {
	p.emit(asm.LoadMapPtr(asm.R1, table), asm.Mov.Reg(asm.R2, stackReg), asm.Add.Imm(asm.R2, stackKey),
		asm.Mov.Reg(asm.R3, stackReg), asm.Add.Imm(asm.R3, stackChosen+receiverPort), asm.Mov.Imm(asm.R4, 0), asm.FnMapUpdateElem.Call())
}

func (p *switchProgram) makeFragmentKey() {
	p.emit(asm.LoadMem(asm.R2, stackReg, stackHeader+ipID, asm.Half), asm.StoreMem(stackReg, stackKey+4, asm.R2, asm.Word))
	p.copyWord(stackKey+8, stackReg, stackDestination)
}

func (p *switchProgram) emit(code ...asm.Instruction) { p.code = append(p.code, code...) }

func (p *switchProgram) label(name string) { p.emit(asm.Mov.Reg(skbReg, skbReg).WithSymbol(name)) }

func (p *switchProgram) newLabel() string {
	p.labels++
	return fmt.Sprint("label ", p.labels)
}

// call emits a call of a helper whose first argument is the packet.
func (p *switchProgram) call(helper asm.BuiltinFunc, arguments ...asm.Instruction) {
	p.emit(arguments...)
	p.emit(asm.Mov.Reg(asm.R1, skbReg), helper.Call())
}

// load copies a part of the packet to the stack. A packet that is too short keeps the default choice.
func (p *switchProgram) load(to, from, bytes int32) {
	p.call(asm.FnSkbLoadBytes, asm.Mov.Imm(asm.R2, from), asm.Mov.Reg(asm.R3, stackReg), asm.Add.Imm(asm.R3, to), asm.Mov.Imm(asm.R4, bytes))
	p.emit(asm.JNE.Imm(asm.R0, 0, "deliver"))
}

// lookUp leaves the value for stackKey in R0, or jumps to missing.
func (p *switchProgram) lookUp(table int, missing string) {
	p.emit(asm.LoadMapPtr(asm.R1, table), asm.Mov.Reg(asm.R2, stackReg), asm.Add.Imm(asm.R2, stackKey), asm.FnMapLookupElem.Call(), asm.JEq.Imm(asm.R0, 0, missing))
}

func (p *switchProgram) copyWord(to int16, from asm.Register, offset int16) {
	p.emit(asm.LoadMem(asm.R1, from, offset, asm.Word), asm.StoreMem(stackReg, to, asm.R1, asm.Word))
}

func (p *switchProgram) store(at int16, n int32) {
	p.emit(asm.Mov.Imm(asm.R1, n), asm.StoreMem(stackReg, at, asm.R1, asm.DWord))
}

func (p *switchProgram) jumpIfKind(op asm.JumpOp, kind int32, label string) {
	p.emit(asm.LoadMem(asm.R1, stackReg, stackKind, asm.DWord), op.Imm(asm.R1, kind, label))
}

func stackWord(to asm.Register, at int16) asm.Instruction {
	return asm.LoadMem(to, stackReg, at, asm.Word)
}

// networkOrder returns the number that a load of two bytes gives for n in network byte order.
func networkOrder(n uint16) int32 {
	return int32(binary.NativeEndian.Uint16(binary.BigEndian.AppendUint16(nil, n)))
}
