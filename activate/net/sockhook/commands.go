package sockhook

import (
	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
)

// StampAll tags all loopback packets from a control group as belonging to system, until the group is removed. It is for groups outside that of the
// keeper (process supervisor), and needs no keeper: the BPF program uses no map, and redirects nothing.
func StampAll(group, system string) error {
	own := systemStampTable{}.stampForSystem(system)
	stampAsOwn := func(p *bpfBuilder) {
		p.jumpIf(ctxReg, skbIfindexOffset, asm.Word, asm.JNE, loopbackInterfaceIndex, labelPass)
		p.storeConst(ctxReg, skbPriorityOffset, int32(own), asm.Word)
	}
	return new(bpfState).attachHooks([]string{group}, bpfHook{ebpf.CGroupSKB, ebpf.AttachCGroupInetEgress, stampAsOwn})
}
