package state

import (
	"cmp"
)

// Timing selects how the cluster's network timeouts are chosen.
type Timing string

// The ways in which the cluster's network timeouts can be chosen.
const (
	TimingAuto Timing = "auto" // timeouts follow the measured round-trip times
	TimingLAN  Timing = "lan"  // short timeouts, regardless of measurements
	TimingWAN  Timing = "wan"  // timeouts at least long enough for nodes on different continents
)

// Valid reports whether t is a known Timing.
func (t Timing) Valid() bool { return t == TimingAuto || t == TimingLAN || t == TimingWAN }

// KeptGenerations returns how many generations of each system the history keeps.
func (c Cluster) KeptGenerations() int { return cmp.Or(c.Generations, MaxIntents) }

// Configure is the command that changes cluster settings. A zero field leaves its setting unchanged.
type Configure struct {
	Timing      Timing `cbor:"1,keyasint,omitempty"`
	Generations int    `cbor:"2,keyasint,omitempty"`
}

func (Configure) command() {}

func (t *tx) applyClusterSettings(c Configure) Result {
	switch {
	case t.s.Version < thirdRelease:
		return refuse(ErrInvalid, "settings need version %d of State", thirdRelease)
	case c.Generations != 0 && t.s.Version < fourthRelease:
		return refuse(ErrInvalid, "every node must be upgraded first")
	case c.Generations != 0 && (c.Generations < MinGenerations || c.Generations > MaxIntents):
		return refuse(ErrInvalid, "the history keeps between %d and %d generations", MinGenerations, MaxIntents)
	case !c.Timing.Valid() && (c.Timing != "" || c.Generations == 0):
		return refuse(ErrInvalid, "there is no timing %.40q", c.Timing)
	}
	t.s.Cluster.Timing = cmp.Or(c.Timing, t.s.Cluster.Timing)
	if c.Generations != 0 {
		t.s.Cluster.Generations = c.Generations
		for system := range t.s.Systems.All() {
			trimHistory(t.s, system)
		}
	}
	return Result{}
}
