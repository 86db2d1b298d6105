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
	sockAddrIP4Offset, sockAddrIP6Offset, addrPort, sockAddrSocketOffset = 4, 8, 24, 64
	optSocket, optValue, optEnd, optLevel, optName, optLen               = 0, 8, 16, 24, 28, 32
)

const callerRuleReg, callerStorageReg, targetRuleReg = asm.R7, asm.R8, asm.R9

// udpReplyWindow is how long a UDP socket with restricted access accepts datagrams from a peer after it has sent one to that peer.
const udpReplyWindow = 3 * time.Minute

type ipFamily int

const (
	ip4 ipFamily = iota
	ip6
)

func (f ipFamily) buildConnectHook(p *bpfBuilder) {
	f.emitIdentifyCaller(p)
	p.emitZeroRuleKey(callerStorageReg, storagePeerOffset)
	p.emitRedirectLookup(labelPass)
	if f == ip6 {
		p.jumpUnlessDualStack(labelPass)
	}
	f.rewriteDestination(p)
	p.copyWords(callerStorageReg, storagePeerOffset, stackReg, stackPeerOffset, keySize)
	p.copyWords(callerStorageReg, storageRequestedOffset, stackReg, stackRequestedOffset, keySize)
}

// buildSendmsgHook is the BPF program for a datagram with an explicit destination. Datagrams to IPv4-mapped addresses go to the IPv4 hook.
func (f ipFamily) buildSendmsgHook(p *bpfBuilder) {
	f.emitIdentifyCaller(p)
	f.readAddress(p, stackPeerOffset)
	p.completeFlowKey()
	// The kernel also calls this hook for a connected dual-stack socket, with the address that the connect hook has already chosen.
	p.jumpUnlessConnectedPeer(callerStorageReg, "unconnected")
	p.emit(asm.Ja.Label("unchanged"))
	p.emitLabel("unconnected")
	p.emitRedirectLookup("unchanged")
	if f == ip4 { // only for IPv4, because the kernel does not let this hook turn IPv6 into IPv4
		p.jumpIf(targetRuleReg, valuePortOffset, asm.Half, asm.JEq, 0, labelReject)
		f.rewriteDestination(p)
		p.emitStoreFlow(p.requestedEndpoints, stackRequestedOffset)
		p.emit(asm.Ja.Label("sent"))
	}
	p.emitLabel("unchanged")
	p.callMapHelper(asm.FnMapDeleteElem, p.requestedEndpoints, stackFlowKeyOffset)
	p.emitLabel("sent")
	p.emitAllowPeerReply()
}

// emitIdentifyCaller emits code that loads the calling service's rule, socket storage and requested address, and tags the socket with its system.
// Other programs' calls pass unchanged. The process's cgroup counts and not the socket's, as a service may have inherited its socket.
func (f ipFamily) emitIdentifyCaller(p *bpfBuilder) {
	p.emit(asm.FnGetCurrentCgroupId.Call())
	p.emitCgroupRuleLookup()
	p.emit(asm.JEq.Imm(asm.R0, 0, labelPass), asm.Mov.Reg(callerRuleReg, asm.R0))
	p.jumpIfAction(callerRuleReg, asm.JEq, actionExempt, labelPass)
	p.emitHelperCallWithCtx(asm.FnGetNetnsCookie)
	p.emit(asm.LoadImm(asm.R1, int64(p.namespace), asm.DWord), asm.JNE.Reg(asm.R0, asm.R1, labelPass),
		asm.LoadMem(asm.R2, ctxReg, sockAddrSocketOffset, asm.DWord))
	p.emitSocketStorageLookup(unix.BPF_SK_STORAGE_GET_F_CREATE, labelReject)
	p.emit(asm.Mov.Reg(callerStorageReg, asm.R0))
	p.copyField(callerStorageReg, storageStampOffset, callerRuleReg, valueStampOffset, asm.Word)
	f.readAddress(p, stackRequestedOffset)
}

// emitRedirectLookup emits code that puts the requested address's redirect in targetRuleReg, or else rejects the call or jumps to unchanged.
func (p *bpfBuilder) emitRedirectLookup(unchanged string) {
	p.rejectDirectProxyAccess()
	p.rejectOutsideNetworks()
	p.copyWords(stackReg, stackRuleKeyOffset, stackReg, stackRequestedOffset, keySize)
	find := func() {
		p.copyField(stackReg, stackRuleKeyOffset+keyStampOffset, callerRuleReg, valueStampOffset, asm.Word)
		p.emitRuleLookup(ruleKindDestination)
		p.emit(asm.JNE.Imm(asm.R0, 0, "routed"))
		p.storeConst(stackReg, stackRuleKeyOffset+keyStampOffset, 0, asm.Word)
		p.emitRuleLookup(ruleKindDestination)
		p.emit(asm.JNE.Imm(asm.R0, 0, "routed"))
	}
	find()
	p.storeConst(stackReg, stackRuleKeyOffset+keyPortOffset, 0, asm.Half)
	find()
	p.emit(asm.Ja.Label(unchanged), asm.Mov.Reg(targetRuleReg, asm.R0).WithSymbol("routed"))
	p.jumpIfAction(targetRuleReg, asm.JEq, actionDeny, labelReject)
	p.jumpIfAction(targetRuleReg, asm.JEq, actionAllow, unchanged)
	p.emit(asm.LoadMem(asm.R2, ctxReg, sockAddrSocketOffset, asm.DWord))
	p.jumpIf(asm.R2, sockDevice, asm.Word, asm.JGT, loopbackInterfaceIndex, unchanged) // a socket bound to another interface could not reach the proxy on loopback
}

// rejectDirectProxyAccess emits code that rejects the call if the program itself addresses the proxy's listener.
func (p *bpfBuilder) rejectDirectProxyAccess() {
	p.jumpIf(stackReg, stackRequestedOffset+keyIP4Offset-4, asm.Word, asm.JNE, ipv4MappedPrefix, "no front")
	p.jumpIf(stackReg, stackRequestedOffset+keyIP4Offset, asm.Byte, asm.JNE, unix.IN_LOOPBACKNET, "no front")
	p.emitZeroRuleKey(stackReg, stackRuleKeyOffset)
	p.copyField(stackReg, stackRuleKeyOffset+keyPortOffset, stackReg, stackRequestedOffset+keyPortOffset, asm.Half)
	p.emitRuleLookup(ruleKindTablePort)
	p.emit(asm.JEq.Imm(asm.R0, 0, "no front"))
	p.jumpIfAction(asm.R0, asm.JEq, actionCheckProxyRules, labelReject)
	p.emitLabel("no front")
}

// jumpUnlessDualStack emits a jump to label, taken if an IPv6 socket cannot reach IPv4 addresses because of IPV6_V6ONLY or an IPv6 source address.
func (p *bpfBuilder) jumpUnlessDualStack(label string) {
	p.jumpIf(stackReg, stackRequestedOffset+keyIP4Offset-4, asm.Word, asm.JEq, ipv4MappedPrefix, "dual")
	if p.v6Only {
		p.jumpIf(callerStorageReg, storageV6OnlyOffset, asm.Word, asm.JNE, v6OnlyOff, label)
	} else {
		p.jumpIf(callerStorageReg, storageV6OnlyOffset, asm.Word, asm.JEq, v6OnlyOn, label)
	}
	p.emit(asm.LoadMem(asm.R2, ctxReg, sockAddrSocketOffset, asm.DWord))
	p.jumpIf(asm.R2, sockIP6+keyIP4Offset-4, asm.Word, asm.JEq, ipv4MappedPrefix, "dual")
	for i := int16(0); i < net.IPv6len; i += 4 {
		p.jumpIf(asm.R2, sockIP6+i, asm.Word, asm.JNE, 0, label)
	}
	p.emitLabel("dual")
}

// Values for the state of IPV6_V6ONLY in the per-socket storage; 0 means the machine's default.
const v6OnlyOn, v6OnlyOff = 1, 2

// emitReadSockoptValue emits code that loads the value of a setsockopt(2) call into a register. Calls for other options pass unchanged.
func (p *bpfBuilder) emitReadSockoptValue(level, name int32, to asm.Register) {
	p.storeConst(ctxReg, optLen, 0, asm.Word) // with length 0, the kernel uses the program's own buffer, however long it is
	p.jumpIf(ctxReg, optLevel, asm.Word, asm.JNE, level, labelPass)
	p.jumpIf(ctxReg, optName, asm.Word, asm.JNE, name, labelPass)
	p.emit(asm.LoadMem(asm.R2, ctxReg, optValue, asm.DWord), asm.LoadMem(asm.R3, ctxReg, optEnd, asm.DWord),
		asm.Mov.Reg(asm.R1, asm.R2), asm.Add.Imm(asm.R1, 4), asm.JGT.Reg(asm.R1, asm.R3, labelPass),
		asm.LoadMem(to, asm.R2, 0, asm.Word))
}

// recordV6Only is the BPF program that stores IPV6_V6ONLY when it is set, because the other hooks cannot read that option.
func recordV6Only(p *bpfBuilder) {
	const on = asm.R7
	p.emitReadSockoptValue(unix.IPPROTO_IPV6, unix.IPV6_V6ONLY, on)
	p.emit(asm.LoadMem(asm.R2, ctxReg, optSocket, asm.DWord))
	p.emitSocketStorageLookup(unix.BPF_SK_STORAGE_GET_F_CREATE, labelPass)
	p.storeConst(asm.R0, storageV6OnlyOffset, v6OnlyOff, asm.Word)
	p.emit(asm.JEq.Imm(on, 0, labelPass))
	p.storeConst(asm.R0, storageV6OnlyOffset, v6OnlyOn, asm.Word)
}

// rewriteDestination emits code that writes targetRuleReg's address into the system call and into stackPeerOffset.
func (f ipFamily) rewriteDestination(p *bpfBuilder) {
	p.storeMappedIPv4(stackPeerOffset, targetRuleReg, 0)
	p.copyField(stackReg, stackPeerOffset+keyPortOffset, targetRuleReg, valuePortOffset, asm.Half)
	p.jumpIfAction(targetRuleReg, asm.JNE, actionRefuseTCP, "not refused")
	p.emit(asm.LoadMem(asm.R2, ctxReg, sockAddrSocketOffset, asm.DWord))
	p.jumpIf(asm.R2, sockType, asm.Word, asm.JNE, unix.SOCK_STREAM, "not refused")
	p.storeConst(stackReg, stackPeerOffset+keyPortOffset, 0, asm.Half)
	p.emitLabel("not refused")
	p.jumpIfAction(targetRuleReg, asm.JNE, actionRedirectPortInAddr, "no slot")
	p.copyField(stackReg, stackPeerOffset+keyIP4Offset+2, stackReg, stackRequestedOffset+keyPortOffset, asm.Half)
	p.emitLabel("no slot")
	p.jumpIfAction(targetRuleReg, asm.JNE, actionRedirectDNS, "rewrite")
	p.copyField(stackReg, stackPeerOffset+keyIP4Offset, callerRuleReg, 0, asm.Word)
	p.emitLabel("rewrite")
	f.writeAddress(p, stackReg, stackPeerOffset)
}

// emitAllowPeerReply emits code that lets a datagram's recipient reply, although the sending socket's port has restricted access. A packet hook could
// not do this, because it sees the address after NAT.
func (p *bpfBuilder) emitAllowPeerReply() {
	p.emit(asm.LoadMem(asm.R2, ctxReg, sockAddrSocketOffset, asm.DWord), asm.LoadMem(asm.R2, asm.R2, sockPort, asm.Word), asm.HostTo(asm.BE, asm.R2, asm.Half))
	p.emitLocalPortLookup("own port")
	p.emit(asm.Mov.Reg(asm.R0, callerRuleReg))
	p.emitLabel("own port")
	p.jumpIfAction(asm.R0, asm.JEq, actionAllow, labelPass)
	p.emit(asm.FnKtimeGetNs.Call(), asm.LoadImm(asm.R1, int64(udpReplyWindow), asm.DWord), asm.Add.Reg(asm.R0, asm.R1),
		asm.StoreMem(stackReg, stackTimeOffset, asm.R0, asm.DWord))
	p.callMapHelper(asm.FnMapLookupElem, p.replies, stackFlowKeyOffset)
	p.emit(asm.JEq.Imm(asm.R0, 0, "new flow"),
		asm.LoadMem(asm.R1, asm.R0, 0, asm.DWord), asm.JEq.Imm(asm.R1, flowStartedByPeer, labelPass))
	p.copyField(asm.R0, 0, stackReg, stackTimeOffset, asm.DWord)
	p.emit(asm.Ja.Label(labelPass))
	p.emitLabel("new flow")
	p.emitStoreFlow(p.replies, stackTimeOffset)
}

// showOriginalAddress is the BPF program that makes getpeername and recvmsg show the address that the program asked for, and not the redirected one.
func (f ipFamily) showOriginalAddress(p *bpfBuilder) { f.showOriginalAddressOrJump(p, labelPass) }

// showOriginalAddressOrJump is like showOriginalAddress, but jumps to noNote if the socket has no per-socket storage.
func (f ipFamily) showOriginalAddressOrJump(p *bpfBuilder, noNote string) {
	p.emit(asm.LoadMem(asm.R2, ctxReg, sockAddrSocketOffset, asm.DWord))
	p.emitSocketStorageLookup(0, noNote)
	f.readAddress(p, stackPeerOffset)
	p.jumpUnlessConnectedPeer(asm.R0, "unconnected")
	f.writeAddress(p, asm.R0, storageRequestedOffset)
	p.emit(asm.Ja.Label(labelPass))
	p.emitLabel("unconnected")
	p.completeFlowKey()
	p.callMapHelper(asm.FnMapLookupElem, p.requestedEndpoints, stackFlowKeyOffset)
	p.emit(asm.JEq.Imm(asm.R0, 0, labelPass))
	f.writeAddress(p, asm.R0, 0)
}

// jumpUnlessConnectedPeer emits a jump to label, taken unless stackPeerOffset is the address to which the connect hook redirected this socket.
func (p *bpfBuilder) jumpUnlessConnectedPeer(note asm.Register, label string) {
	for i := int16(0); i < keySize; i += 8 {
		p.emit(asm.LoadMem(asm.R1, stackReg, stackPeerOffset+i, asm.DWord), asm.LoadMem(asm.R2, note, storagePeerOffset+i, asm.DWord), asm.JNE.Reg(asm.R1, asm.R2, label))
	}
}

func (f ipFamily) readAddress(p *bpfBuilder, at int16) {
	if f == ip4 {
		p.storeMappedIPv4(at, ctxReg, sockAddrIP4Offset)
	} else {
		p.emitZeroRuleKey(stackReg, at)
		p.copyWords(stackReg, at, ctxReg, sockAddrIP6Offset, net.IPv6len)
	}
	p.emit(asm.LoadMem(asm.R1, ctxReg, addrPort, asm.Word), asm.StoreMem(stackReg, at+keyPortOffset, asm.R1, asm.Half))
}

// writeAddress emits code that copies an endpoint into the system call's address.
func (f ipFamily) writeAddress(p *bpfBuilder, from asm.Register, offset int16) {
	if f == ip4 {
		p.copyField(ctxReg, sockAddrIP4Offset, from, offset+keyIP4Offset, asm.Word)
	} else {
		p.copyWords(ctxReg, sockAddrIP6Offset, from, offset, net.IPv6len)
	}
	p.emit(asm.LoadMem(asm.R1, from, offset+keyPortOffset, asm.Half), asm.StoreMem(ctxReg, addrPort, asm.R1, asm.Word))
}
