package sockhook

import (
	"net"
	"time"

	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"
)

// The programs of this file run in a service's system calls.

// Offsets in struct bpf_sock_addr and struct bpf_sockopt.
const (
	addrIP4, addrIP6, addrPort, addrSocket                 = 4, 8, 24, 64
	optSocket, optValue, optEnd, optLevel, optName, optLen = 0, 8, 16, 24, 28, 32
)

// Registers of connect and send.
const callerRule, callerNote, targetRule = asm.R7, asm.R8, asm.R9

// replyWindow is how long a closed UDP socket accepts datagrams from a peer after it has sent one there.
const replyWindow = 3 * time.Minute

// family is that of the addresses which a hook sees.
type family int

const (
	ip4 family = iota
	ip6
)

func (f family) connect(p *program) {
	f.identify(p)
	p.zero(callerNote, notePeer)
	p.route(pass)
	if f == ip6 {
		p.unlessDualStack(pass)
	}
	f.rewrite(p)
	p.moveWords(callerNote, notePeer, frame, atPeer, keySize)
	p.moveWords(callerNote, noteAsked, frame, atAsked, keySize)
}

// send runs for a datagram that has its own destination. Those for IPv4-mapped addresses come to the hook of IPv4.
func (f family) send(p *program) {
	f.identify(p)
	f.read(p, atPeer)
	p.completeFlow()
	// The kernel also sends those of a connected dual-stack socket this way, with the address that connect has chosen.
	p.unlessConnectedPeer(callerNote, "unconnected")
	p.add(asm.Ja.Label("unchanged"))
	p.label("unconnected")
	p.route("unchanged")
	if f == ip4 { // the kernel does not let this hook turn IPv6 into IPv4
		p.jump(targetRule, valuePort, asm.Half, asm.JEq, 0, reject)
		f.rewrite(p)
		p.putFlow(p.asked, atAsked)
		p.add(asm.Ja.Label("sent"))
	}
	p.label("unchanged")
	p.onMap(asm.FnMapDeleteElem, p.asked, atFlow)
	p.label("sent")
	p.expectReply()
}

// identify sets callerRule, callerNote and atAsked, and stamps the socket. It ends the program unless the caller is a service.
// The process counts, not the socket's cgroup: a service may have got its socket from the keeper.
func (f family) identify(p *program) {
	p.add(asm.FnGetCurrentCgroupId.Call())
	p.findStart()
	p.add(asm.JEq.Imm(asm.R0, 0, pass), asm.Mov.Reg(callerRule, asm.R0))
	p.onAction(callerRule, asm.JEq, exempt, pass)
	p.ask(asm.FnGetNetnsCookie)
	p.add(asm.LoadImm(asm.R1, int64(p.namespace), asm.DWord), asm.JNE.Reg(asm.R0, asm.R1, pass),
		asm.LoadMem(asm.R2, ctx, addrSocket, asm.DWord))
	p.findNote(unix.BPF_SK_STORAGE_GET_F_CREATE, reject)
	p.add(asm.Mov.Reg(callerNote, asm.R0))
	p.move(callerNote, noteStamp, callerRule, valueStamp, asm.Word)
	f.read(p, atAsked)
}

// route sets targetRule to the redirect for atAsked. Otherwise it rejects the call, or goes to unchanged.
func (p *program) route(unchanged string) {
	p.rejectFront()
	p.moveWords(frame, atKey, frame, atAsked, keySize)
	find := func() {
		p.move(frame, atKey+keyStamp, callerRule, valueStamp, asm.Word)
		p.findRule(kindDestination)
		p.add(asm.JNE.Imm(asm.R0, 0, "routed"))
		p.set(frame, atKey+keyStamp, 0, asm.Word)
		p.findRule(kindDestination)
		p.add(asm.JNE.Imm(asm.R0, 0, "routed"))
	}
	find()
	p.set(frame, atKey+keyPort, 0, asm.Half)
	find()
	p.add(asm.Ja.Label(unchanged), asm.Mov.Reg(targetRule, asm.R0).WithSymbol("routed"))
	p.onAction(targetRule, asm.JEq, deny, reject)
	p.onAction(targetRule, asm.JEq, allow, unchanged)
	p.add(asm.LoadMem(asm.R2, ctx, addrSocket, asm.DWord))
	p.jump(asm.R2, sockDevice, asm.Word, asm.JGT, loopbackDevice, unchanged) // it could not reach the front
}

// rejectFront rejects the call if the program itself names the front.
func (p *program) rejectFront() {
	p.jump(frame, atAsked+keyIP4-4, asm.Word, asm.JNE, mappedPrefix, "no front")
	p.jump(frame, atAsked+keyIP4, asm.Byte, asm.JNE, unix.IN_LOOPBACKNET, "no front")
	p.zero(frame, atKey)
	p.move(frame, atKey+keyPort, frame, atAsked+keyPort, asm.Half)
	p.findRule(kindPort)
	p.add(asm.JEq.Imm(asm.R0, 0, "no front"))
	p.onAction(asm.R0, asm.JEq, byFront, reject)
	p.label("no front")
}

// unlessDualStack goes to a label if an IPv6 socket cannot reach IPv4 addresses: it has IPV6_V6ONLY, or an IPv6 source address.
func (p *program) unlessDualStack(label string) {
	p.jump(frame, atAsked+keyIP4-4, asm.Word, asm.JEq, mappedPrefix, "dual")
	if p.v6Only {
		p.jump(callerNote, noteV6Only, asm.Word, asm.JNE, optionOff, label)
	} else {
		p.jump(callerNote, noteV6Only, asm.Word, asm.JEq, optionOn, label)
	}
	p.add(asm.LoadMem(asm.R2, ctx, addrSocket, asm.DWord))
	p.jump(asm.R2, sockIP6+keyIP4-4, asm.Word, asm.JEq, mappedPrefix, "dual")
	for i := int16(0); i < net.IPv6len; i += 4 {
		p.jump(asm.R2, sockIP6+i, asm.Word, asm.JNE, 0, label)
	}
	p.label("dual")
}

// Values of noteV6Only; 0 is the machine's default.
const optionOn, optionOff = 1, 2

// readOption loads the value in a call of setsockopt(2). It ends the program for other options.
func (p *program) readOption(level, name int32, to asm.Register) {
	p.set(ctx, optLen, 0, asm.Word) // the kernel then takes the program's own buffer, however long it is
	p.jump(ctx, optLevel, asm.Word, asm.JNE, level, pass)
	p.jump(ctx, optName, asm.Word, asm.JNE, name, pass)
	p.add(asm.LoadMem(asm.R2, ctx, optValue, asm.DWord), asm.LoadMem(asm.R3, ctx, optEnd, asm.DWord),
		asm.Mov.Reg(asm.R1, asm.R2), asm.Add.Imm(asm.R1, 4), asm.JGT.Reg(asm.R1, asm.R3, pass),
		asm.LoadMem(to, asm.R2, 0, asm.Word))
}

// watchV6Only notes IPV6_V6ONLY when it is set, because other hooks cannot read it.
func watchV6Only(p *program) {
	const on = asm.R7
	p.readOption(unix.IPPROTO_IPV6, unix.IPV6_V6ONLY, on)
	p.add(asm.LoadMem(asm.R2, ctx, optSocket, asm.DWord))
	p.findNote(unix.BPF_SK_STORAGE_GET_F_CREATE, pass)
	p.set(asm.R0, noteV6Only, optionOff, asm.Word)
	p.add(asm.JEq.Imm(on, 0, pass))
	p.set(asm.R0, noteV6Only, optionOn, asm.Word)
}

// rewrite puts the address of targetRule into the call, and into atPeer.
func (f family) rewrite(p *program) {
	p.mapIP4(atPeer, targetRule, 0)
	p.move(frame, atPeer+keyPort, targetRule, valuePort, asm.Half)
	p.onAction(targetRule, asm.JNE, refuseTCP, "not refused")
	p.add(asm.LoadMem(asm.R2, ctx, addrSocket, asm.DWord))
	p.jump(asm.R2, sockType, asm.Word, asm.JNE, unix.SOCK_STREAM, "not refused")
	p.set(frame, atPeer+keyPort, 0, asm.Half)
	p.label("not refused")
	p.onAction(targetRule, asm.JNE, toSlot, "no slot")
	p.move(frame, atPeer+keyIP4+2, frame, atAsked+keyPort, asm.Half)
	p.label("no slot")
	p.onAction(targetRule, asm.JNE, resolve, "rewrite")
	p.move(frame, atPeer+keyIP4, callerRule, 0, asm.Word)
	p.label("rewrite")
	f.write(p, frame, atPeer)
}

// expectReply lets atPeer answer, if the sending socket is closed. A hook on packets would see the address after the firewall's NAT.
func (p *program) expectReply() {
	p.add(asm.LoadMem(asm.R2, ctx, addrSocket, asm.DWord), asm.LoadMem(asm.R2, asm.R2, sockPort, asm.Word), asm.HostTo(asm.BE, asm.R2, asm.Half))
	p.findPort("own port")
	p.add(asm.Mov.Reg(asm.R0, callerRule))
	p.label("own port")
	p.onAction(asm.R0, asm.JEq, allow, pass)
	p.add(asm.FnKtimeGetNs.Call(), asm.LoadImm(asm.R1, int64(replyWindow), asm.DWord), asm.Add.Reg(asm.R0, asm.R1),
		asm.StoreMem(frame, atTime, asm.R0, asm.DWord))
	p.onMap(asm.FnMapLookupElem, p.replies, atFlow)
	p.add(asm.JEq.Imm(asm.R0, 0, "new flow"),
		asm.LoadMem(asm.R1, asm.R0, 0, asm.DWord), asm.JEq.Imm(asm.R1, peerBegan, pass))
	p.move(asm.R0, 0, frame, atTime, asm.DWord)
	p.add(asm.Ja.Label(pass))
	p.label("new flow")
	p.putFlow(p.replies, atTime)
}

// restore has getpeername and recvmsg show the address that the program asked for.
func (f family) restore(p *program) { f.restoreOr(p, pass) }

// restoreOr goes to a label if the socket has no note.
func (f family) restoreOr(p *program, noNote string) {
	p.add(asm.LoadMem(asm.R2, ctx, addrSocket, asm.DWord))
	p.findNote(0, noNote)
	f.read(p, atPeer)
	p.unlessConnectedPeer(asm.R0, "unconnected")
	f.write(p, asm.R0, noteAsked)
	p.add(asm.Ja.Label(pass))
	p.label("unconnected")
	p.completeFlow()
	p.onMap(asm.FnMapLookupElem, p.asked, atFlow)
	p.add(asm.JEq.Imm(asm.R0, 0, pass))
	f.write(p, asm.R0, 0)
}

// unlessConnectedPeer goes to a label unless atPeer is where connect has led the socket with this note.
func (p *program) unlessConnectedPeer(note asm.Register, label string) {
	for i := int16(0); i < keySize; i += 8 {
		p.add(asm.LoadMem(asm.R1, frame, atPeer+i, asm.DWord), asm.LoadMem(asm.R2, note, notePeer+i, asm.DWord), asm.JNE.Reg(asm.R1, asm.R2, label))
	}
}

// read copies the call's address to an endpoint on the stack.
func (f family) read(p *program, at int16) {
	if f == ip4 {
		p.mapIP4(at, ctx, addrIP4)
	} else {
		p.zero(frame, at)
		p.moveWords(frame, at, ctx, addrIP6, net.IPv6len)
	}
	p.add(asm.LoadMem(asm.R1, ctx, addrPort, asm.Word), asm.StoreMem(frame, at+keyPort, asm.R1, asm.Half))
}

// write copies an endpoint to the call's address.
func (f family) write(p *program, from asm.Register, offset int16) {
	if f == ip4 {
		p.move(ctx, addrIP4, from, offset+keyIP4, asm.Word)
	} else {
		p.moveWords(ctx, addrIP6, from, offset, net.IPv6len)
	}
	p.add(asm.LoadMem(asm.R1, from, offset+keyPort, asm.Half), asm.StoreMem(ctx, addrPort, asm.R1, asm.Word))
}
