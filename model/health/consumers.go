package health

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func (c Consumer) serviceID() plan.ServiceID {
	return plan.ServiceID{System: c.System, Service: c.Service}
}

func (c Consumer) isService(system, service string) bool {
	return c.Work == ServiceWork && c.System == system && c.Service == service
}

func (c Consumer) usageOf(r Resource) float64 {
	switch r {
	case Memory:
		return float64(c.Memory)
	case Processor:
		return c.CPU
	case Disk:
	}
	return c.Disk
}

const maxConsumerNameBytes = 150

func (c Consumer) displayName() string {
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
	return PlainText(name, maxConsumerNameBytes)
}

func (p Pressure) largestConsumer(r Resource) Consumer {
	if len(p.Consumers) == 0 {
		return Consumer{}
	}
	return slices.MaxFunc(p.Consumers, func(a, b Consumer) int { return cmp.Compare(a.usageOf(r), b.usageOf(r)) })
}

func (p Pressure) describeResourceUse(c Consumer, r Resource) string {
	switch r {
	case Memory:
		return formatDiskSize(c.Memory) + " of " + formatDiskSize(p.Memory)
	case Processor:
		return fmt.Sprintf("%.2f of %.3g cores", c.CPU, p.Cores)
	case Disk:
	}
	return formatDiskSize(int64(c.Disk)) + " per second"
}

const (
	kernelMemoryReserveDivisor = 10      // 1/10 of a machine's memory is reserved for the kernel and the page cache
	maxMemoryBytes             = 1 << 48 // caps a node's reported memory, so that sums cannot overflow
)

// NodeMemory converts a node's memory report into input for placement. The node is trusted only about services that run on it. Temporary background
// tasks, such as builds, do not reduce the free memory.
func (p Pressure) NodeMemory(s *state.State, node string) plan.NodeMemory {
	size := min(p.Memory, maxMemoryBytes)
	n := plan.NodeMemory{Free: size - size/kernelMemoryReserveDivisor, Services: map[plan.ServiceID]int64{}}
	for _, c := range p.Consumers {
		bytes := max(0, min(c.Memory, size))
		if c.Work == ServiceWork && c.serviceID().IsOn(s, node) {
			n.Services[c.serviceID()] = bytes
		}
		if c.Work == ServiceWork || c.Work == OwnWork || c.Work == ForeignWork {
			n.Free = max(0, n.Free-bytes)
		}
	}
	return n
}
