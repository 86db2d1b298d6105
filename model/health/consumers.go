package health

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func (c Consumer) id() plan.ServiceID { return plan.ServiceID{System: c.System, Service: c.Service} }

func (c Consumer) is(system, service string) bool {
	return c.Work == ServiceWork && c.System == system && c.Service == service
}

func (c Consumer) amount(r Resource) float64 {
	switch r {
	case Memory:
		return float64(c.Memory)
	case Processor:
		return c.CPU
	case Disk:
	}
	return c.Disk
}

// maxLabel bounds what a node calls a consumer, in bytes.
const maxLabel = 150

func (c Consumer) label() string {
	name := c.System + "/" + c.Service
	switch {
	case c.Work == OwnWork:
		name = "Isonomia itself"
	case c.Work == ForeignWork:
		name = "software that runs outside Isonomia"
	case c.Service == "":
		name = "a " + string(c.Work)
	case c.Work != ServiceWork:
		name = fmt.Sprintf("a %s of %s", c.Work, name)
	}
	return PlainText(name, maxLabel)
}

func (p Pressure) largest(r Resource) Consumer {
	if len(p.Consumers) == 0 {
		return Consumer{}
	}
	return slices.MaxFunc(p.Consumers, func(a, b Consumer) int { return cmp.Compare(a.amount(r), b.amount(r)) })
}

func (p Pressure) describeUse(c Consumer, r Resource) string {
	switch r {
	case Memory:
		return diskSize(c.Memory) + " of " + diskSize(p.Memory)
	case Processor:
		return fmt.Sprintf("%.2f of %.3g cores", c.CPU, p.Cores)
	case Disk:
	}
	return diskSize(int64(c.Disk)) + " per second"
}

const (
	cacheShare = 10      // one part in so many of a machine's memory stays for the kernel and for cached files
	maxMemory  = 1 << 48 // keeps sums from overflowing
)

// NodeMemory returns what placement is told of a node, which is believed only about its own services.
// Work that passes, or yields to services, does not count.
func (p Pressure) NodeMemory(s *state.State, node string) plan.NodeMemory {
	size := min(p.Memory, maxMemory)
	n := plan.NodeMemory{Free: size - size/cacheShare, Services: map[plan.ServiceID]int64{}}
	for _, c := range p.Consumers {
		bytes := max(0, min(c.Memory, size))
		if c.Work == ServiceWork && c.id().IsOn(s, node) {
			n.Services[c.id()] = bytes
		}
		if c.Work == ServiceWork || c.Work == OwnWork || c.Work == ForeignWork {
			n.Free = max(0, n.Free-bytes)
		}
	}
	return n
}
