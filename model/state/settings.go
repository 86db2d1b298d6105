package state

// Timing says where the cluster's timeouts come from.
type Timing string

// Values of Timing.
const (
	TimingAuto Timing = "auto" // from measured round trips
	TimingLAN  Timing = "lan"  // short, whatever is measured
	TimingWAN  Timing = "wan"  // at least those for nodes on different continents
)

// Valid reports whether t is one of the values above.
func (t Timing) Valid() bool { return t == TimingAuto || t == TimingLAN || t == TimingWAN }

// Configure changes settings of the cluster.
type Configure struct {
	Timing Timing `cbor:"1,keyasint,omitempty"`
}

func (Configure) command() {}

func (t *tx) configure(c Configure) Result {
	switch {
	case t.s.Version < SettingsVersion:
		return refuse(ErrInvalid, "settings need version %d of State", SettingsVersion)
	case !c.Timing.Valid():
		return refuse(ErrInvalid, "there is no timing %.40q", c.Timing)
	}
	t.s.Cluster.Timing = c.Timing
	return Result{}
}
