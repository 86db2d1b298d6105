package sockhook

import (
	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
)

// StampAll makes all local packets from a control group count as a system's, until the group is removed. It is for groups outside
// the keeper's, and needs no keeper: the program has no map, and redirects nothing.
func StampAll(group, system string) error {
	own := stamps{}.of(system)
	stampAsOwn := func(p *program) {
		p.jump(ctx, packetDevice, asm.Word, asm.JNE, loopbackDevice, pass)
		p.set(ctx, packetPriority, int32(own), asm.Word)
	}
	return new(kernel).attach([]string{group}, hook{ebpf.CGroupSKB, ebpf.AttachCGroupInetEgress, stampAsOwn})
}
