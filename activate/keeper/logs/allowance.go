package logs

import (
	"cmp"
	"fmt"
)

// Allowance limits how much log output a node keeps of each service. The zero value of a field means its default.
type Allowance struct {
	Rate  int   `json:"rate,omitempty"`  // sustained lines per second of one stream
	Burst int   `json:"burst,omitempty"` // lines that one stream may write in a burst
	Size  int64 `json:"size,omitempty"`  // bytes of all files of a log
}

// The defaults keep 100,000 lines of 1 KiB, even right after other output and a rotation.
const (
	defaultRate  = 10_000
	defaultBurst = 200_000
	defaultSize  = 128 << 20

	minSize = 1 << 20 // each file must hold several of the longest records
)

// WithDefaults fills in the fields that are not set.
func (a Allowance) WithDefaults() Allowance {
	return Allowance{Rate: cmp.Or(a.Rate, defaultRate), Burst: cmp.Or(a.Burst, defaultBurst), Size: cmp.Or(a.Size, defaultSize)}
}

// Check returns an error that names the agent's flag if a value cannot work.
func (a Allowance) Check() error {
	switch a = a.WithDefaults(); {
	case a.Rate < 0:
		return fmt.Errorf("a service must be allowed to log at least 1 line a second, not %d (--service-log-rate)", a.Rate)
	case a.Burst < 0:
		return fmt.Errorf("a service must be allowed to log at least 1 line in a burst, not %d (--service-log-burst)", a.Burst)
	case a.Size < minSize:
		return fmt.Errorf("the log of a service needs at least %dMiB, not %d bytes (--service-log-size)", minSize>>20, a.Size)
	}
	return nil
}
