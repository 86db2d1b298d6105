package health

import "time"

// PressureSpan is the length of the period that a Pressure report covers.
const PressureSpan = 10 * time.Minute

// Pressure is a node's report of its recent resource shortages and their causes. If the node runs in a container, "machine" means that container. The
// report uses ages instead of timestamps, because the nodes' clocks may differ.
type Pressure struct {
	Cores  float64 `json:"cores,omitempty"`  // the machine's CPU cores; fractional under a CPU quota
	Memory int64   `json:"memory,omitempty"` // the machine's memory, in bytes
	// Stalls says how long tasks waited for resources in consecutive periods, the newest first.
	Stalls    []Stalls   `json:"stalls,omitempty"`
	Consumers []Consumer `json:"consumers,omitempty"`
	Kills     []Kill     `json:"kills,omitempty"` // out-of-memory kills, the newest first
}

// Stalls has the fractions of a period, from 0 to 1, in which tasks waited for a resource. A value is 0 if the kernel does not measure it.
type Stalls struct {
	Span   time.Duration `json:"span"`
	CPU    float64       `json:"cpu,omitempty"`    // at least one task waited for a CPU, or was throttled by the machine's quota
	Memory float64       `json:"memory,omitempty"` // fraction of the period in which all tasks waited for memory
	Disk   float64       `json:"disk,omitempty"`   // fraction of the period in which all tasks waited for a disk
	Steal  float64       `json:"steal,omitempty"`  // the hypervisor gave the CPUs to other virtual machines
}

// Work is the kind of a Consumer, such as a service or a build.
type Work string

// The values of Work, the kinds of workload that use a machine's resources.
const (
	ServiceWork      Work = "service"
	BuildWork        Work = "build"
	VerificationWork Work = "verification"
	DrillWork        Work = "drill"
	OwnWork          Work = "isonomia" // Isonomia's own processes: agent, keeper (process supervisor) and proxy
	ForeignWork      Work = "other"    // programs that Isonomia does not manage
)

// Consumer is a service or other workload, with its use of a machine's resources. Rates are averages over the last minute.
type Consumer struct {
	Work    Work    `json:"work"`
	System  string  `json:"system,omitempty"`
	Service string  `json:"service,omitempty"`
	CPU     float64 `json:"cpu,omitempty"`    // CPU use, in cores
	Memory  int64   `json:"memory,omitempty"` // memory use in bytes, including swap
	Disk    float64 `json:"disk,omitempty"`   // bytes read and written per second
}

// Kill records an out-of-memory kill. The other processes of the victim's container may have survived.
type Kill struct {
	Age    time.Duration `json:"age"`
	Victim Consumer      `json:"victim"` // the killed workload, with its resource use just before the kill
	// Processes is the number of processes that were killed together, or 0 if unknown.
	Processes int64 `json:"processes,omitempty"`
	// Limit is the victim's memory limit if the victim reached it, or 0 if the whole machine ran out of memory.
	Limit int64 `json:"limit,omitempty"`
	// Largest is the consumer that exceeded its memory reservation most when the machine ran out of memory. It may be the victim.
	Largest Consumer `json:"largest,omitzero"`
}
