package logs

import (
	"cmp"
	"fmt"
)

// Allowance limits how much log output a node keeps of each service. The zero value of a field means its default.
// The rate has no limit unless Rate or Burst is set.
type Allowance struct {
	Rate  int   `json:"rate,omitempty"`  // the sustained number of lines per second that one output stream may write
	Burst int   `json:"burst,omitempty"` // lines that one stream may write in a burst
	Size  int64 `json:"size,omitempty"`  // the total size of all files of one service's log, in bytes
}

const (
	defaultLinesPerSecond = 10_000
	defaultBurstLines     = 200_000
	defaultLogBytes       = 128 << 20 // keeps 100,000 lines of 1 KiB, even right after other output and a rotation

	minLogBytes = 1 << 20 // the lowest size limit of a log; each of its files must hold several of the longest records
)

// LimitsRate reports whether lines are dropped for coming too fast.
func (a Allowance) LimitsRate() bool { return a.Rate != 0 || a.Burst != 0 }

// WithDefaults fills in the fields that are not set.
func (a Allowance) WithDefaults() Allowance {
	if a.LimitsRate() {
		a.Rate, a.Burst = cmp.Or(a.Rate, defaultLinesPerSecond), cmp.Or(a.Burst, defaultBurstLines)
	}
	a.Size = cmp.Or(a.Size, defaultLogBytes)
	return a
}

// Check returns an error that names the agent's flag if a value cannot work.
func (a Allowance) Check() error {
	switch a = a.WithDefaults(); {
	case a.Rate < 0:
		return fmt.Errorf("a service must be allowed to log at least 1 line a second, not %d (--service-log-rate)", a.Rate)
	case a.Burst < 0:
		return fmt.Errorf("a service must be allowed to log at least 1 line in a burst, not %d (--service-log-burst)", a.Burst)
	case a.Size < minLogBytes:
		return fmt.Errorf("the log of a service needs at least %dMiB, not %d bytes (--service-log-size)", minLogBytes>>20, a.Size)
	}
	return nil
}
