package sockhook

import (
	"encoding/binary"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
)

// All BPF programs keep their context pointer in the same register, and share this stack layout.
const (
	ctxReg   = asm.R6
	stackReg = asm.R10

	stackRuleKeyOffset   = -keySize                         // the key for a lookup in the rules map
	stackFlowKeyOffset   = stackRuleKeyOffset - flowKeySize // the key for the BPF maps replies and requestedEndpoints: a socket's cookie, followed by its peer
	stackPeerOffset      = stackFlowKeyOffset + 8           // the peer's endpoint
	stackRequestedOffset = stackFlowKeyOffset - keySize     // the endpoint that the program asked for
	stackTimeOffset      = stackRequestedOffset - 8         // a timestamp, as stored in the replies map
	stackPortsOffset     = stackTimeOffset - 8              // a packet's source and destination ports
	stackIPHeaderOffset  = stackPortsOffset - ip6Bytes      // a packet's IP header

	// An endpoint is an IP address and a port, laid out like a rule's key whose other fields are 0.
	flowKeySize = 8 + keySize
)

// Field offsets and size of the per-socket storage that the BPF programs attach to a socket.
const (
	storagePeerOffset, storageRequestedOffset                  = 0, keySize // two endpoints: where the socket is really connected, and what the program asked for
	storageStampOffset, storageV6OnlyOffset, socketStorageSize = 2 * keySize, 2*keySize + 4, 2*keySize + 8
)

// Offsets in struct bpf_sock.
const sockDevice, sockType, sockProtocol, sockPriority, sockIP4, sockIP6, sockPort, sockState = 0, 8, 12, 20, 24, 28, 44, 72

const loopbackInterfaceIndex = 1 // the loopback interface has this index in every network namespace

// Jump labels at the end of every BPF program, for allowing and denying the operation.
const labelPass, labelReject = "pass", "reject"

// ipv4MappedPrefix is the third 32-bit word of an IPv4-mapped IPv6 address.
var ipv4MappedPrefix = int32(binary.NativeEndian.Uint32([]byte{0, 0, 0xff, 0xff}))

type bpfBuilder struct {
	*bpfState
	code asm.Instructions
}

func (k *bpfState) assemble(write func(*bpfBuilder)) asm.Instructions {
	p := &bpfBuilder{bpfState: k}
	p.emit(asm.Mov.Reg(ctxReg, asm.R1))
	write(p)
	p.emit(asm.Mov.Imm(asm.R0, 1).WithSymbol(labelPass), asm.Return())
	if len(p.code.ReferenceOffsets()[labelReject]) > 0 { // emit the reject label only if it is used, because the BPF verifier refuses unreachable code
		p.emit(asm.Mov.Imm(asm.R0, 0).WithSymbol(labelReject), asm.Return())
	}
	return p.code
}

func (p *bpfBuilder) emit(code ...asm.Instruction) { p.code = append(p.code, code...) }

func (p *bpfBuilder) emitLabel(name string) { p.emit(asm.Mov.Reg(ctxReg, ctxReg).WithSymbol(name)) }

// copyField emits code that copies one field in memory. It overwrites R1.
func (p *bpfBuilder) copyField(to asm.Register, toOffset int16, from asm.Register, fromOffset int16, size asm.Size) {
	p.emit(asm.LoadMem(asm.R1, from, fromOffset, size), asm.StoreMem(to, toOffset, asm.R1, size))
}

// copyWords emits code that copies a multiple of four bytes.
func (p *bpfBuilder) copyWords(to asm.Register, toOffset int16, from asm.Register, fromOffset, bytes int16) {
	for i := int16(0); i < bytes; i += 4 {
		p.copyField(to, toOffset+i, from, fromOffset+i, asm.Word)
	}
}

// storeConst emits code that stores a constant through R1, because before Linux 6.4 only a register can be stored into a context.
func (p *bpfBuilder) storeConst(to asm.Register, offset int16, n int32, size asm.Size) {
	p.emit(asm.Mov.Imm(asm.R1, n), asm.StoreMem(to, offset, asm.R1, size))
}

func (p *bpfBuilder) emitZeroRuleKey(to asm.Register, offset int16) {
	for i := int16(0); i < keySize; i += 8 {
		p.storeConst(to, offset+i, 0, asm.DWord)
	}
}

func (p *bpfBuilder) jumpIf(from asm.Register, offset int16, size asm.Size, op asm.JumpOp, n int32, label string) {
	p.emit(asm.LoadMem(asm.R1, from, offset, size), op.Imm32(asm.R1, n, label))
}

// jumpIfAction emits a jump to label, taken if a rule's action compares to a as op says.
func (p *bpfBuilder) jumpIfAction(rule asm.Register, op asm.JumpOp, a ruleAction, label string) {
	p.jumpIf(rule, valueActionOffset, asm.Half, op, int32(a), label)
}

func (p *bpfBuilder) emitHelperCallWithCtx(helper asm.BuiltinFunc) {
	p.emit(asm.Mov.Reg(asm.R1, ctxReg), helper.Call())
}

func (p *bpfBuilder) callMapHelper(helper asm.BuiltinFunc, m *ebpf.Map, key int32) {
	p.emit(asm.LoadMapPtr(asm.R1, m.FD()), asm.Mov.Reg(asm.R2, stackReg), asm.Add.Imm(asm.R2, key), helper.Call())
}

// emitStoreFlow emits code that stores a value from the stack in the map m, under the flow key at stackFlowKeyOffset.
func (p *bpfBuilder) emitStoreFlow(m *ebpf.Map, value int32) {
	p.emit(asm.Mov.Reg(asm.R3, stackReg), asm.Add.Imm(asm.R3, value), asm.Mov.Imm(asm.R4, 0))
	p.callMapHelper(asm.FnMapUpdateElem, m, stackFlowKeyOffset)
}

// completeFlowKey emits code that writes the socket's cookie in front of stackPeerOffset, which completes the key at stackFlowKeyOffset.
func (p *bpfBuilder) completeFlowKey() {
	p.emitHelperCallWithCtx(asm.FnGetSocketCookie)
	p.emit(asm.StoreMem(stackReg, stackFlowKeyOffset, asm.R0, asm.DWord))
}

// emitRuleLookup emits a lookup of the key at stackRuleKeyOffset in the rules map. It leaves the rule in R0, or 0 if there is none.
func (p *bpfBuilder) emitRuleLookup(k ruleKind) {
	p.storeConst(stackReg, stackRuleKeyOffset+keyKindOffset, int32(k), asm.Half)
	p.callMapHelper(asm.FnMapLookupElem, p.rules, stackRuleKeyOffset)
}

// emitCgroupRuleLookup emits a lookup of the rule for the cgroup whose id is in R0. It leaves the rule in R0, or 0.
func (p *bpfBuilder) emitCgroupRuleLookup() {
	p.emitZeroRuleKey(stackReg, stackRuleKeyOffset)
	p.emit(asm.StoreMem(stackReg, stackRuleKeyOffset, asm.R0, asm.DWord))
	p.emitRuleLookup(ruleKindCgroup)
}

// emitLocalPortLookup emits a lookup of the local port in R2. If the port has a rule, the code jumps to found with the rule in R0.
func (p *bpfBuilder) emitLocalPortLookup(found string) {
	p.emitZeroRuleKey(stackReg, stackRuleKeyOffset)
	p.emit(asm.StoreMem(stackReg, stackRuleKeyOffset+keyPortOffset, asm.R2, asm.Half))
	for _, k := range []ruleKind{ruleKindTablePort, ruleKindCgroupPort} {
		p.emitRuleLookup(k)
		p.emit(asm.JNE.Imm(asm.R0, 0, found))
	}
}

// emitSocketStorageLookup emits a lookup of the per-socket storage of the socket in R2. It leaves a pointer in R0, or jumps to missing.
func (p *bpfBuilder) emitSocketStorageLookup(flags int32, missing string) {
	p.emit(asm.LoadMapPtr(asm.R1, p.socketStorage.FD()), asm.Mov.Imm(asm.R3, 0), asm.Mov.Imm(asm.R4, flags), asm.FnSkStorageGet.Call(),
		asm.JEq.Imm(asm.R0, 0, missing))
}

// storeMappedIPv4 emits code that writes an endpoint to the stack, with an IPv4-mapped address and port 0.
func (p *bpfBuilder) storeMappedIPv4(at int16, from asm.Register, offset int16) {
	p.emitZeroRuleKey(stackReg, at)
	p.storeConst(stackReg, at+keyIP4Offset-4, ipv4MappedPrefix, asm.Word)
	p.copyField(stackReg, at+keyIP4Offset, from, offset, asm.Word)
}
