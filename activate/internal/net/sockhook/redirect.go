package sockhook

import (
	"net"
	"time"

	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"
)

// The BPF programs in this file run during a service's system calls.

// Offsets in struct bpf_sock_addr and struct bpf_sockopt.
const (
	addrIP4, addrIP6, addrPort, addrSocket                 = 4, 8, 24, 64
	optSocket, optValue, optEnd, optLevel, optName, optLen = 0, 8, 16, 24, 28, 32
)

const callerRule, callerNote, targetRule = asm.R7, asm.R8, asm.R9

// replyWindow is how long a closed UDP socket accepts datagrams from a peer after it has sent one to that peer.
const replyWindow = 3 * time.Minute

type ipFamily int

const (
	ip4 ipFamily = iota
	ip6
)

func (f ipFamily) connect(p *programBuilder) {
	f.identifyCaller(p)
	p.zeroKey(callerNote, notePeer)
	p.findRedirect(labelPass)
	if f == ip6 {
		p.jumpUnlessDualStack(labelPass)
	}
	f.rewriteDestination(p)
	p.copyWords(callerNote, notePeer, stackReg, stackPeer, keySize)
	p.copyWords(callerNote, noteAsked, stackReg, stackAsked, keySize)
}

// sendMsg is the BPF program for a datagram with an explicit destination. Datagrams to IPv4-mapped addresses go to the IPv4 hook.
func (f ipFamily) sendMsg(p *programBuilder) {
	f.identifyCaller(p)
	f.readAddress(p, stackPeer)
	p.completeFlowKey()
	// The kernel also calls this hook for a connected dual-stack socket, with the address that the connect hook has already chosen.
	p.jumpUnlessConnectedPeer(callerNote, "unconnected")
	p.emit(asm.Ja.Label("unchanged"))
	p.label("unconnected")
	p.findRedirect("unchanged")
	if f == ip4 { // only for IPv4, because the kernel does not let this hook turn IPv6 into IPv4
		p.jumpIf(targetRule, valuePort, asm.Half, asm.JEq, 0, labelReject)
		f.rewriteDestination(p)
		p.putFlow(p.asked, stackAsked)
		p.emit(asm.Ja.Label("sent"))
	}
	p.label("unchanged")
	p.callMapHelper(asm.FnMapDeleteElem, p.asked, stackFlow)
	p.label("sent")
	p.expectReply()
}

// identifyCaller emits code that sets callerRule, callerNote and stackAsked, and tags the socket with its system. The call passes unchanged unless
// the caller is a service. The process's cgroup counts and not the socket's, because a service may have got its socket from the keeper.
func (f ipFamily) identifyCaller(p *programBuilder) {
	p.emit(asm.FnGetCurrentCgroupId.Call())
	p.findCgroupRule()
	p.emit(asm.JEq.Imm(asm.R0, 0, labelPass), asm.Mov.Reg(callerRule, asm.R0))
	p.jumpIfAction(callerRule, asm.JEq, actionExempt, labelPass)
	p.callWithCtx(asm.FnGetNetnsCookie)
	p.emit(asm.LoadImm(asm.R1, int64(p.namespace), asm.DWord), asm.JNE.Reg(asm.R0, asm.R1, labelPass),
		asm.LoadMem(asm.R2, ctxReg, addrSocket, asm.DWord))
	p.findNote(unix.BPF_SK_STORAGE_GET_F_CREATE, labelReject)
	p.emit(asm.Mov.Reg(callerNote, asm.R0))
	p.copyField(callerNote, noteStamp, callerRule, valueStamp, asm.Word)
	f.readAddress(p, stackAsked)
}

// findRedirect emits code that sets targetRule to the redirect for stackAsked. Without one, the code rejects the call or jumps to unchanged.
func (p *programBuilder) findRedirect(unchanged string) {
	p.rejectDirectProxyAccess()
	p.copyWords(stackReg, stackKey, stackReg, stackAsked, keySize)
	find := func() {
		p.copyField(stackReg, stackKey+keyStamp, callerRule, valueStamp, asm.Word)
		p.findRule(kindDestination)
		p.emit(asm.JNE.Imm(asm.R0, 0, "routed"))
		p.storeConst(stackReg, stackKey+keyStamp, 0, asm.Word)
		p.findRule(kindDestination)
		p.emit(asm.JNE.Imm(asm.R0, 0, "routed"))
	}
	find()
	p.storeConst(stackReg, stackKey+keyPort, 0, asm.Half)
	find()
	p.emit(asm.Ja.Label(unchanged), asm.Mov.Reg(targetRule, asm.R0).WithSymbol("routed"))
	p.jumpIfAction(targetRule, asm.JEq, actionDeny, labelReject)
	p.jumpIfAction(targetRule, asm.JEq, actionAllow, unchanged)
	p.emit(asm.LoadMem(asm.R2, ctxReg, addrSocket, asm.DWord))
	p.jumpIf(asm.R2, sockDevice, asm.Word, asm.JGT, loopbackDevice, unchanged) // a socket bound to another interface could not reach the proxy on loopback
}

// rejectDirectProxyAccess emits code that rejects the call if the program itself addresses the proxy's listener.
func (p *programBuilder) rejectDirectProxyAccess() {
	p.jumpIf(stackReg, stackAsked+keyIP4-4, asm.Word, asm.JNE, ipv4MappedPrefix, "no front")
	p.jumpIf(stackReg, stackAsked+keyIP4, asm.Byte, asm.JNE, unix.IN_LOOPBACKNET, "no front")
	p.zeroKey(stackReg, stackKey)
	p.copyField(stackReg, stackKey+keyPort, stackReg, stackAsked+keyPort, asm.Half)
	p.findRule(kindPort)
	p.emit(asm.JEq.Imm(asm.R0, 0, "no front"))
	p.jumpIfAction(asm.R0, asm.JEq, actionCheckProxyRules, labelReject)
	p.label("no front")
}

// jumpUnlessDualStack emits a jump to label, taken if an IPv6 socket cannot reach IPv4 addresses because of IPV6_V6ONLY or an IPv6 source address.
func (p *programBuilder) jumpUnlessDualStack(label string) {
	p.jumpIf(stackReg, stackAsked+keyIP4-4, asm.Word, asm.JEq, ipv4MappedPrefix, "dual")
	if p.v6Only {
		p.jumpIf(callerNote, noteV6Only, asm.Word, asm.JNE, optionOff, label)
	} else {
		p.jumpIf(callerNote, noteV6Only, asm.Word, asm.JEq, optionOn, label)
	}
	p.emit(asm.LoadMem(asm.R2, ctxReg, addrSocket, asm.DWord))
	p.jumpIf(asm.R2, sockIP6+keyIP4-4, asm.Word, asm.JEq, ipv4MappedPrefix, "dual")
	for i := int16(0); i < net.IPv6len; i += 4 {
		p.jumpIf(asm.R2, sockIP6+i, asm.Word, asm.JNE, 0, label)
	}
	p.label("dual")
}

// Values of the socket note's noteV6Only field; 0 means the machine's default.
const optionOn, optionOff = 1, 2

// readOption emits code that loads the value of a setsockopt(2) call into a register. Calls for other options pass unchanged.
func (p *programBuilder) readOption(level, name int32, to asm.Register) {
	p.storeConst(ctxReg, optLen, 0, asm.Word) // with length 0, the kernel uses the program's own buffer, however long it is
	p.jumpIf(ctxReg, optLevel, asm.Word, asm.JNE, level, labelPass)
	p.jumpIf(ctxReg, optName, asm.Word, asm.JNE, name, labelPass)
	p.emit(asm.LoadMem(asm.R2, ctxReg, optValue, asm.DWord), asm.LoadMem(asm.R3, ctxReg, optEnd, asm.DWord),
		asm.Mov.Reg(asm.R1, asm.R2), asm.Add.Imm(asm.R1, 4), asm.JGT.Reg(asm.R1, asm.R3, labelPass),
		asm.LoadMem(to, asm.R2, 0, asm.Word))
}

// recordV6Only is the BPF program that stores IPV6_V6ONLY when it is set, because the other hooks cannot read that option.
func recordV6Only(p *programBuilder) {
	const on = asm.R7
	p.readOption(unix.IPPROTO_IPV6, unix.IPV6_V6ONLY, on)
	p.emit(asm.LoadMem(asm.R2, ctxReg, optSocket, asm.DWord))
	p.findNote(unix.BPF_SK_STORAGE_GET_F_CREATE, labelPass)
	p.storeConst(asm.R0, noteV6Only, optionOff, asm.Word)
	p.emit(asm.JEq.Imm(on, 0, labelPass))
	p.storeConst(asm.R0, noteV6Only, optionOn, asm.Word)
}

// rewriteDestination emits code that writes targetRule's address into the system call and into stackPeer.
func (f ipFamily) rewriteDestination(p *programBuilder) {
	p.storeMappedIPv4(stackPeer, targetRule, 0)
	p.copyField(stackReg, stackPeer+keyPort, targetRule, valuePort, asm.Half)
	p.jumpIfAction(targetRule, asm.JNE, actionRefuseTCP, "not refused")
	p.emit(asm.LoadMem(asm.R2, ctxReg, addrSocket, asm.DWord))
	p.jumpIf(asm.R2, sockType, asm.Word, asm.JNE, unix.SOCK_STREAM, "not refused")
	p.storeConst(stackReg, stackPeer+keyPort, 0, asm.Half)
	p.label("not refused")
	p.jumpIfAction(targetRule, asm.JNE, actionRedirectToSlot, "no slot")
	p.copyField(stackReg, stackPeer+keyIP4+2, stackReg, stackAsked+keyPort, asm.Half)
	p.label("no slot")
	p.jumpIfAction(targetRule, asm.JNE, actionRedirectDNS, "rewrite")
	p.copyField(stackReg, stackPeer+keyIP4, callerRule, 0, asm.Word)
	p.label("rewrite")
	f.writeAddress(p, stackReg, stackPeer)
}

// expectReply emits code that lets stackPeer reply if the sending socket's port is closed. A packet hook could not do this, because it sees the
// address after NAT.
func (p *programBuilder) expectReply() {
	p.emit(asm.LoadMem(asm.R2, ctxReg, addrSocket, asm.DWord), asm.LoadMem(asm.R2, asm.R2, sockPort, asm.Word), asm.HostTo(asm.BE, asm.R2, asm.Half))
	p.findPort("own port")
	p.emit(asm.Mov.Reg(asm.R0, callerRule))
	p.label("own port")
	p.jumpIfAction(asm.R0, asm.JEq, actionAllow, labelPass)
	p.emit(asm.FnKtimeGetNs.Call(), asm.LoadImm(asm.R1, int64(replyWindow), asm.DWord), asm.Add.Reg(asm.R0, asm.R1),
		asm.StoreMem(stackReg, stackTime, asm.R0, asm.DWord))
	p.callMapHelper(asm.FnMapLookupElem, p.replies, stackFlow)
	p.emit(asm.JEq.Imm(asm.R0, 0, "new flow"),
		asm.LoadMem(asm.R1, asm.R0, 0, asm.DWord), asm.JEq.Imm(asm.R1, flowStartedByPeer, labelPass))
	p.copyField(asm.R0, 0, stackReg, stackTime, asm.DWord)
	p.emit(asm.Ja.Label(labelPass))
	p.label("new flow")
	p.putFlow(p.replies, stackTime)
}

// restoreAskedAddress is the BPF program that makes getpeername and recvmsg show the address that the program asked for, and not the redirected one.
func (f ipFamily) restoreAskedAddress(p *programBuilder) { f.restoreAskedAddressOr(p, labelPass) }

// restoreAskedAddressOr is like restoreAskedAddress, but jumps to noNote if the socket has no per-socket storage.
func (f ipFamily) restoreAskedAddressOr(p *programBuilder, noNote string) {
	p.emit(asm.LoadMem(asm.R2, ctxReg, addrSocket, asm.DWord))
	p.findNote(0, noNote)
	f.readAddress(p, stackPeer)
	p.jumpUnlessConnectedPeer(asm.R0, "unconnected")
	f.writeAddress(p, asm.R0, noteAsked)
	p.emit(asm.Ja.Label(labelPass))
	p.label("unconnected")
	p.completeFlowKey()
	p.callMapHelper(asm.FnMapLookupElem, p.asked, stackFlow)
	p.emit(asm.JEq.Imm(asm.R0, 0, labelPass))
	f.writeAddress(p, asm.R0, 0)
}

// jumpUnlessConnectedPeer emits a jump to label, taken unless stackPeer is the address to which the connect hook redirected this socket.
func (p *programBuilder) jumpUnlessConnectedPeer(note asm.Register, label string) {
	for i := int16(0); i < keySize; i += 8 {
		p.emit(asm.LoadMem(asm.R1, stackReg, stackPeer+i, asm.DWord), asm.LoadMem(asm.R2, note, notePeer+i, asm.DWord), asm.JNE.Reg(asm.R1, asm.R2, label))
	}
}

func (f ipFamily) readAddress(p *programBuilder, at int16) {
	if f == ip4 {
		p.storeMappedIPv4(at, ctxReg, addrIP4)
	} else {
		p.zeroKey(stackReg, at)
		p.copyWords(stackReg, at, ctxReg, addrIP6, net.IPv6len)
	}
	p.emit(asm.LoadMem(asm.R1, ctxReg, addrPort, asm.Word), asm.StoreMem(stackReg, at+keyPort, asm.R1, asm.Half))
}

// writeAddress emits code that copies an endpoint into the system call's address.
func (f ipFamily) writeAddress(p *programBuilder, from asm.Register, offset int16) {
	if f == ip4 {
		p.copyField(ctxReg, addrIP4, from, offset+keyIP4, asm.Word)
	} else {
		p.copyWords(ctxReg, addrIP6, from, offset, net.IPv6len)
	}
	p.emit(asm.LoadMem(asm.R1, from, offset+keyPort, asm.Half), asm.StoreMem(ctxReg, addrPort, asm.R1, asm.Word))
}
