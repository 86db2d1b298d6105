package health

import "time"

// PressureSpan is how far a Pressure looks back.
const PressureSpan = 10 * time.Minute

// Pressure is what a node says about its last minutes. In a container, the machine is that container.
// It has ages and no times, because the nodes' clocks may differ.
type Pressure struct {
	Cores  float64 `json:"cores,omitempty"`  // of the machine; a fraction under a quota
	Memory int64   `json:"memory,omitempty"` // of the machine, in bytes
	// Stalls follow each other without a gap, the newest first.
	Stalls    []Stalls   `json:"stalls,omitempty"`
	Consumers []Consumer `json:"consumers,omitempty"`
	Kills     []Kill     `json:"kills,omitempty"` // the newest first
}

// Stalls has the shares of a span, from 0 to 1, in which work has waited. What the kernel does not count is 0.
type Stalls struct {
	Span   time.Duration `json:"span"`
	CPU    float64       `json:"cpu,omitempty"`    // some task waited for a processor, or for the machine's quota
	Memory float64       `json:"memory,omitempty"` // all tasks waited for memory
	Disk   float64       `json:"disk,omitempty"`   // all tasks waited for a disk
	Steal  float64       `json:"steal,omitempty"`  // the host gave the processors to other guests
}

// Work is a kind of consumer.
type Work string

// Kinds of work.
const (
	ServiceWork      Work = "service"
	BuildWork        Work = "build"
	VerificationWork Work = "verification"
	DrillWork        Work = "drill"
	OwnWork          Work = "isonomia" // agent, keeper and proxy
	ForeignWork      Work = "other"    // the rest of the machine
)

// Consumer is something that uses a machine. Rates are averages of the last minute.
type Consumer struct {
	Work    Work    `json:"work"`
	System  string  `json:"system,omitempty"`
	Service string  `json:"service,omitempty"`
	CPU     float64 `json:"cpu,omitempty"`    // processors
	Memory  int64   `json:"memory,omitempty"` // bytes, with those in swap
	Disk    float64 `json:"disk,omitempty"`   // bytes read and written in a second
}

// Kill is the end of a process for lack of memory. The other processes of its container may live on.
type Kill struct {
	Age    time.Duration `json:"age"`
	Victim Consumer      `json:"victim"` // as it was just before
	// Processes is how many have died at once; 0 = not known.
	Processes int64 `json:"processes,omitempty"`
	// Limit is the victim's own limit, if it had reached that; 0 = the machine was short.
	Limit int64 `json:"limit,omitempty"`
	// Largest was furthest beyond its reservation when the machine was short. It may be the victim.
	Largest Consumer `json:"largest,omitzero"`
}
