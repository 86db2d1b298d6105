package sockhook

import (
	"encoding/binary"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
)

// All programs keep their context in one register, and lay out their stack in one way.
const (
	ctx   = asm.R6
	frame = asm.R10

	atKey    = -keySize           // the key of a rule
	atFlow   = atKey - flowSize   // the key of replies and asked: a socket's cookie, and its peer
	atPeer   = atFlow + 8         // an endpoint
	atAsked  = atFlow - keySize   // an endpoint
	atTime   = atAsked - 8        // a value of replies
	atPorts  = atTime - 8         // a packet's source and destination port
	atHeader = atPorts - ip6Bytes // its IP header

	// An endpoint is an address and a port, laid out as a key whose other fields are 0.
	flowSize = 8 + keySize
)

// Offsets in the note that a socket carries, and its size.
const (
	notePeer, noteAsked             = 0, keySize // endpoints: where it is connected, and what the program asked for
	noteStamp, noteV6Only, noteSize = 2 * keySize, 2*keySize + 4, 2*keySize + 8
)

// Offsets in struct bpf_sock.
const sockDevice, sockType, sockProtocol, sockPriority, sockIP4, sockIP6, sockPort, sockState = 0, 8, 12, 20, 24, 28, 44, 72

const loopbackDevice = 1 // its index in every network namespace

// Labels at the end of every program.
const pass, reject = "pass", "reject"

// mappedPrefix is the third word of an IPv4-mapped address.
var mappedPrefix = int32(binary.NativeEndian.Uint32([]byte{0, 0, 0xff, 0xff}))

// program is BPF code that is being written.
type program struct {
	*kernel
	code asm.Instructions
}

func (k *kernel) assemble(write func(*program)) asm.Instructions {
	p := &program{kernel: k}
	p.add(asm.Mov.Reg(ctx, asm.R1))
	write(p)
	p.add(asm.Mov.Imm(asm.R0, 1).WithSymbol(pass), asm.Return())
	if len(p.code.ReferenceOffsets()[reject]) > 0 { // the verifier refuses unreachable code
		p.add(asm.Mov.Imm(asm.R0, 0).WithSymbol(reject), asm.Return())
	}
	return p.code
}

func (p *program) add(code ...asm.Instruction) { p.code = append(p.code, code...) }

func (p *program) label(name string) { p.add(asm.Mov.Reg(ctx, ctx).WithSymbol(name)) }

// move copies one field, through R1.
func (p *program) move(to asm.Register, toOffset int16, from asm.Register, fromOffset int16, size asm.Size) {
	p.add(asm.LoadMem(asm.R1, from, fromOffset, size), asm.StoreMem(to, toOffset, asm.R1, size))
}

// moveWords copies a multiple of four bytes.
func (p *program) moveWords(to asm.Register, toOffset int16, from asm.Register, fromOffset, bytes int16) {
	for i := int16(0); i < bytes; i += 4 {
		p.move(to, toOffset+i, from, fromOffset+i, asm.Word)
	}
}

// set stores a constant. Before Linux 6.4 only a register can be stored in a context.
func (p *program) set(to asm.Register, offset int16, n int32, size asm.Size) {
	p.add(asm.Mov.Imm(asm.R1, n), asm.StoreMem(to, offset, asm.R1, size))
}

// zero clears a key or an endpoint.
func (p *program) zero(to asm.Register, offset int16) {
	for i := int16(0); i < keySize; i += 8 {
		p.set(to, offset+i, 0, asm.DWord)
	}
}

// jump goes to a label if a field compares so with n.
func (p *program) jump(from asm.Register, offset int16, size asm.Size, op asm.JumpOp, n int32, label string) {
	p.add(asm.LoadMem(asm.R1, from, offset, size), op.Imm32(asm.R1, n, label))
}

// onAction is jump for the action of a rule.
func (p *program) onAction(rule asm.Register, op asm.JumpOp, a action, label string) {
	p.jump(rule, valueAction, asm.Half, op, int32(a), label)
}

// ask calls a helper with the context.
func (p *program) ask(helper asm.BuiltinFunc) { p.add(asm.Mov.Reg(asm.R1, ctx), helper.Call()) }

// onMap calls a helper with a map and a key on the stack.
func (p *program) onMap(helper asm.BuiltinFunc, m *ebpf.Map, key int32) {
	p.add(asm.LoadMapPtr(asm.R1, m.FD()), asm.Mov.Reg(asm.R2, frame), asm.Add.Imm(asm.R2, key), helper.Call())
}

// putFlow stores a value from the stack under atFlow.
func (p *program) putFlow(m *ebpf.Map, value int32) {
	p.add(asm.Mov.Reg(asm.R3, frame), asm.Add.Imm(asm.R3, value), asm.Mov.Imm(asm.R4, 0))
	p.onMap(asm.FnMapUpdateElem, m, atFlow)
}

// completeFlow puts the socket's cookie in front of atPeer.
func (p *program) completeFlow() {
	p.ask(asm.FnGetSocketCookie)
	p.add(asm.StoreMem(frame, atFlow, asm.R0, asm.DWord))
}

// findRule leaves the rule for atKey in R0, or 0.
func (p *program) findRule(k kind) {
	p.set(frame, atKey+keyKind, int32(k), asm.Half)
	p.onMap(asm.FnMapLookupElem, p.rules, atKey)
}

// findStart is findRule for the cgroup whose id is in R0.
func (p *program) findStart() {
	p.zero(frame, atKey)
	p.add(asm.StoreMem(frame, atKey, asm.R0, asm.DWord))
	p.findRule(kindStart)
}

// findPort goes to found, with the rule in R0, if the local port in R2 has one.
func (p *program) findPort(found string) {
	p.zero(frame, atKey)
	p.add(asm.StoreMem(frame, atKey+keyPort, asm.R2, asm.Half))
	for _, k := range []kind{kindPort, kindStartPort} {
		p.findRule(k)
		p.add(asm.JNE.Imm(asm.R0, 0, found))
	}
}

// findNote leaves the note of the socket in R2 in R0, or goes to missing.
func (p *program) findNote(flags int32, missing string) {
	p.add(asm.LoadMapPtr(asm.R1, p.notes.FD()), asm.Mov.Imm(asm.R3, 0), asm.Mov.Imm(asm.R4, flags), asm.FnSkStorageGet.Call(),
		asm.JEq.Imm(asm.R0, 0, missing))
}

// mapIP4 writes an endpoint with an IPv4 address and port 0 to the stack.
func (p *program) mapIP4(at int16, from asm.Register, offset int16) {
	p.zero(frame, at)
	p.set(frame, at+keyIP4-4, mappedPrefix, asm.Word)
	p.move(frame, at+keyIP4, from, offset, asm.Word)
}
