package sockhook

import (
	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
)

// StampAll tags all loopback packets from a control group as belonging to system, until the group is removed. It is for groups outside the keeper's,
// and needs no keeper: the BPF program uses no map, and redirects nothing.
func StampAll(group, system string) error {
	own := stampTable{}.stampFor(system)
	stampAsOwn := func(p *programBuilder) {
		p.jumpIf(ctxReg, packetDevice, asm.Word, asm.JNE, loopbackDevice, labelPass)
		p.storeConst(ctxReg, packetPriority, int32(own), asm.Word)
	}
	return new(bpfState).attach([]string{group}, bpfHook{ebpf.CGroupSKB, ebpf.AttachCGroupInetEgress, stampAsOwn})
}
