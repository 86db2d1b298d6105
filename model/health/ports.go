package health

import (
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file checks the listening ports of a new container. Compose files and images list ports that never open, and omit some that do, so a container
// is compared with the ports that its previous version had open.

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

// Ports lists the ports on which a container listens, and those that its model and image declare. Nodes send this type to each other.
type Ports struct {
	Open     []Port `json:"open,omitempty"`     // ports that listen, and are reachable from outside the container
	Loopback []Port `json:"loopback,omitempty"` // ports that listen on the loopback address only
	Declared []int  `json:"declared,omitempty"` // ports that the model declares
	Exposed  []int  `json:"exposed,omitempty"`  // ports that the image exposes
}

func (p Ports) modelDeclaresPort(number int) bool { return slices.Contains(p.Declared, number) }
func (p Ports) imageExposesPort(number int) bool  { return slices.Contains(p.Exposed, number) }

func hasPortNumber(ports []Port, number int) bool {
	return slices.ContainsFunc(ports, func(p Port) bool { return p.Number == number })
}

// firstEphemeralPort is the lowest port that the kernel assigns automatically in a new network namespace.
const firstEphemeralPort = 32768

// stablePorts returns the open ports, except those whose number probably differs at each start.
func (p Ports) stablePorts() []Port {
	return slices.DeleteFunc(slices.Clone(p.Open), func(port Port) bool {
		isNamed := p.modelDeclaresPort(port.Number) || p.imageExposesPort(port.Number)
		return !isNamed && (port.UDP || port.Number >= firstEphemeralPort)
	})
}

// Listens reports whether the container has an open port to which clients could connect.
func (p Ports) Listens() bool { return len(p.stablePorts()) > 0 }

// MayBeMigrating reports whether the container has not opened its port yet, as during a database migration. It is false if the container already
// listens on loopback or on an undeclared port.
func (p Ports) MayBeMigrating() bool {
	closed := slices.DeleteFunc(slices.Clone(p.Declared), func(n int) bool { return hasPortNumber(p.Open, n) })
	onLoopback := slices.ContainsFunc(closed, func(n int) bool { return hasPortNumber(p.Loopback, n) })
	elsewhere := slices.ContainsFunc(p.stablePorts(), func(port Port) bool { return !p.modelDeclaresPort(port.Number) && !p.imageExposesPort(port.Number) })
	return !onLoopback && !elsewhere && (len(closed) > 0 || !p.Listens())
}

// expectedPorts returns the open ports of the previous version, except those that the new model or image no longer declares.
func (p Ports) expectedPorts(before Ports) []Port {
	return slices.DeleteFunc(before.stablePorts(), func(port Port) bool {
		n := port.Number
		return !p.modelDeclaresPort(n) && (before.modelDeclaresPort(n) || before.imageExposesPort(n) && !p.imageExposesPort(n))
	})
}

func (p Ports) missingPorts(before Ports) []Port {
	return slices.DeleteFunc(p.expectedPorts(before), func(port Port) bool { return slices.Contains(p.Open, port) })
}

// ServesAs reports whether the container has opened all ports expected from its previous version, so there is no need to wait any longer.
func (p Ports) ServesAs(before Ports) bool {
	lacksNew := slices.ContainsFunc(p.Declared, func(n int) bool { return !before.modelDeclaresPort(n) && !hasPortNumber(p.Open, n) })
	return len(p.expectedPorts(before)) > 0 && len(p.missingPorts(before)) == 0 && !lacksNew
}

// PortVerdict is the result of checking a container's ports. Its timeout (Patience) is counted from the start of the program.
type PortVerdict struct {
	Verdict
	Extends bool // the timeout is extended while the program is working on its data
}

// undeclaredPortTimeout is how long to wait for a port that the model does not declare, once another port is open.
const undeclaredPortTimeout = 30 * time.Second

// JudgePorts compares the ports of a new container with those of its previous version (zero if unknown). Only a missing port that the model declares
// fails the container, because a setting may have disabled any other port.
func JudgePorts(now, before Ports, deadline time.Duration) (v PortVerdict) {
	missing := now.missingPorts(before)
	var unopened []Port
	for _, n := range now.Declared {
		if !hasPortNumber(now.Open, n) && !hasPortNumber(missing, n) {
			unopened = append(unopened, Port{Number: n})
		}
	}
	if len(missing) == 0 {
		if len(unopened) > 0 {
			v.Why = now.describeClosedPorts(unopened, "")
		}
		return v
	}
	v.Why = now.describeClosedPorts(missing, ", although the previous version did")
	v.Fails = slices.ContainsFunc(missing, func(p Port) bool { return now.modelDeclaresPort(p.Number) && !hasPortNumber(now.Open, p.Number) })
	hasMoved := slices.ContainsFunc(now.stablePorts(), func(p Port) bool { return !slices.Contains(before.Open, p) })
	switch {
	case v.Fails || !now.Listens():
		v.Patience = deadline
		v.Extends = v.Fails || slices.ContainsFunc(missing, func(p Port) bool { return now.imageExposesPort(p.Number) })
	case !hasMoved:
		v.Patience = min(deadline, undeclaredPortTimeout)
	}
	return v
}

const maxPortsInMessage = 5

func (p Ports) describeClosedPorts(closed []Port, comparison string) string {
	var names []string
	for _, port := range closed {
		names = append(names, port.String())
	}
	text := "the container does not listen on port " + query.ListAtMost(names, maxPortsInMessage) + comparison
	if i := slices.IndexFunc(closed, func(port Port) bool { return hasPortNumber(p.Loopback, port.Number) }); i >= 0 {
		text += fmt.Sprintf("; %v is bound to loopback only: configure the application to listen on 0.0.0.0", closed[i])
	}
	return text
}

// PortRule says how the ports that a new instance has not opened affect its start.
type PortRule int

// The values of PortRule: whether ports that a new instance has not opened are ignored, awaited, reported or required.
const (
	PortsIgnored  PortRule = iota
	PortsAwaited           // for a restart or move: wait for the ports while the old instance still serves
	PortsReported          // a port that the new instance has not opened causes a warning
	PortsRequired          // a port that the new instance has not opened may fail the deployment
)

// PortRuleOf returns the PortRule for an instance. Unopened ports never block a rollback or recovery, because those end an emergency.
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

// HoldsTraffic reports whether a new instance gets no clients until its missing ports open. If no previous instance serves, an instance on trial gets
// clients on its open ports at once, and its observation period waits for the other ports.
func HoldsTraffic(s *state.State, r state.Instance, now Ports) bool {
	_, isCovered := Predecessor(s, r)
	return isCovered || !r.Trial || !now.Listens()
}
