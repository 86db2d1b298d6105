package health

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Compose files and images list ports that never open, and leave out some that do. So a container is judged by the ports that
// its predecessor had open.

// Port is a port inside a container.
type Port struct {
	Number int  `json:"number"`
	UDP    bool `json:"udp,omitempty"`
}

func (p Port) String() string {
	if p.UDP {
		return strconv.Itoa(p.Number) + "/udp"
	}
	return strconv.Itoa(p.Number)
}

// Ports says where a container listens, and where it is said to. Nodes send it to each other.
type Ports struct {
	Open     []Port `json:"open,omitempty"`     // to others
	Loopback []Port `json:"loopback,omitempty"` // to itself
	Declared []int  `json:"declared,omitempty"` // by the model
	Exposed  []int  `json:"exposed,omitempty"`  // by the image
}

func (p Ports) declares(number int) bool { return slices.Contains(p.Declared, number) }
func (p Ports) exposes(number int) bool  { return slices.Contains(p.Exposed, number) }

func hasNumber(ports []Port, number int) bool {
	return slices.ContainsFunc(ports, func(p Port) bool { return p.Number == number })
}

// firstEphemeralPort is where the numbers begin that the kernel picks in a new network namespace.
const firstEphemeralPort = 32768

// lasting returns the open ports, without those that are likely to differ at each start.
func (p Ports) lasting() []Port {
	return slices.DeleteFunc(slices.Clone(p.Open), func(port Port) bool {
		isNamed := p.declares(port.Number) || p.exposes(port.Number)
		return !isNamed && (port.UDP || port.Number >= firstEphemeralPort)
	})
}

// Listens reports whether the container could serve anybody.
func (p Ports) Listens() bool { return len(p.lasting()) > 0 }

// MayBeMigrating reports whether the container has yet to open its port. One that listens in a wrong place is past that.
func (p Ports) MayBeMigrating() bool {
	closed := slices.DeleteFunc(slices.Clone(p.Declared), func(n int) bool { return hasNumber(p.Open, n) })
	onLoopback := slices.ContainsFunc(closed, func(n int) bool { return hasNumber(p.Loopback, n) })
	elsewhere := slices.ContainsFunc(p.lasting(), func(port Port) bool { return !p.declares(port.Number) && !p.exposes(port.Number) })
	return !onLoopback && !elsewhere && (len(closed) > 0 || !p.Listens())
}

// expected returns the ports of the predecessor that neither the model nor the image has dropped.
func (p Ports) expected(before Ports) []Port {
	return slices.DeleteFunc(before.lasting(), func(port Port) bool {
		n := port.Number
		return !p.declares(n) && (before.declares(n) || before.exposes(n) && !p.exposes(n))
	})
}

func (p Ports) missing(before Ports) []Port {
	return slices.DeleteFunc(p.expected(before), func(port Port) bool { return slices.Contains(p.Open, port) })
}

// ServesAs reports whether all is open that can be expected, so that there is no need to wait for the clock.
func (p Ports) ServesAs(before Ports) bool {
	lacksNew := slices.ContainsFunc(p.Declared, func(n int) bool { return !before.declares(n) && !hasNumber(p.Open, n) })
	return len(p.expected(before)) > 0 && len(p.missing(before)) == 0 && !lacksNew
}

// PortVerdict is a Verdict on the ports of a container. Its Patience counts from the start of the program.
type PortVerdict struct {
	Verdict
	Extends bool // progress with its data extends the Patience
}

// sidePortPatience is for a port that the model does not name, while another one is open.
const sidePortPatience = 30 * time.Second

// JudgePorts compares the ports of a new container with those of its predecessor, which are zero if they are not known.
// Only a port that the model names fails it: a setting may have switched any other off.
func JudgePorts(now, before Ports, deadline time.Duration) (v PortVerdict) {
	missing := now.missing(before)
	var unopened []Port
	for _, n := range now.Declared {
		if !hasNumber(now.Open, n) && !hasNumber(missing, n) {
			unopened = append(unopened, Port{Number: n})
		}
	}
	if len(missing) == 0 {
		if len(unopened) > 0 {
			v.Why = now.describe(unopened, "")
		}
		return v
	}
	v.Why = now.describe(missing, ", although the previous version did")
	v.Fails = slices.ContainsFunc(missing, func(p Port) bool { return now.declares(p.Number) && !hasNumber(now.Open, p.Number) })
	hasMoved := slices.ContainsFunc(now.lasting(), func(p Port) bool { return !slices.Contains(before.Open, p) })
	switch {
	case v.Fails || !now.Listens():
		v.Patience = deadline
		v.Extends = v.Fails || slices.ContainsFunc(missing, func(p Port) bool { return now.exposes(p.Number) })
	case !hasMoved:
		v.Patience = min(deadline, sidePortPatience)
	}
	return v
}

const maxPortsNamed = 5

func (p Ports) describe(closed []Port, comparison string) string {
	var names []string
	for _, port := range closed[:min(len(closed), maxPortsNamed)] {
		names = append(names, port.String())
	}
	text := "the container does not listen on port " + strings.Join(names, ", ")
	if more := len(closed) - len(names); more > 0 {
		text += fmt.Sprintf(" and %d more", more)
	}
	text += comparison
	if i := slices.IndexFunc(closed, func(port Port) bool { return hasNumber(p.Loopback, port.Number) }); i >= 0 {
		text += fmt.Sprintf("; %v is bound to loopback only: configure the application to listen on 0.0.0.0", closed[i])
	}
	return text
}

// PortRule says what follows from the ports of a new instance.
type PortRule int

// Rules for ports.
const (
	PortsIgnored  PortRule = iota
	PortsAwaited           // in a restart or move: only while the same program still serves
	PortsReported          // a closed port is a warning
	PortsRequired          // a closed port may fail the deployment
)

// PortRuleOf returns the rule for an instance. A rollback or a recovery is a way out, which no port may block.
func PortRuleOf(s *state.State, r state.Instance) PortRule {
	if c := r.Spec.Launch.Container; !c.Enabled || c.SharesNetwork() || r.Update == nil || r.Update.NoCompare || r.Obsolete || r.IsJob() {
		return PortsIgnored
	}
	in, _ := s.Intent(r.System, s.Systems.At(r.System).Intent)
	switch deployed := reconcile.Deployed(s, r); {
	case deployed && in.Kind == state.KindDeploy:
		return PortsRequired
	case deployed && (in.Kind == state.KindRollback || in.Kind == state.KindRecover):
		return PortsReported
	}
	if old, serves := Predecessor(s, r); serves && old.Spec.Package == r.Spec.Package {
		return PortsAwaited
	}
	return PortsIgnored
}

// HoldsTraffic reports whether an instance waits for a port before it becomes active. If nothing else serves, its open ports
// get their clients at once, and its trial waits for the others.
func HoldsTraffic(s *state.State, r state.Instance, now Ports) bool {
	_, isCovered := Predecessor(s, r)
	return isCovered || !r.Trial || !now.Listens()
}
