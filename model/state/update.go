package state

import (
	"fmt"
	"strconv"
	"strings"
	"time"
)

// Update says how a new instance replaces the old one. Without an Update, the old instance stops before the new one
// starts. That is so for types that cannot overlap, and for instances composed before Version 2.
type Update struct {
	// StopFirst has the old instance end before the new one starts.
	StopFirst bool `cbor:"1,keyasint,omitempty" json:",omitempty"`
	// AtOnce is how many instances of the service may be replaced at one time; 0 = 1.
	AtOnce int `cbor:"2,keyasint,omitempty" json:",omitempty"`
	// Steady is how long a new instance must be healthy before the old one stops.
	Steady time.Duration `cbor:"3,keyasint,omitempty" json:",omitempty"`
	// Drain is for how long the old instance may finish its open connections before it is told to end.
	Drain time.Duration `cbor:"4,keyasint,omitempty" json:",omitempty"`
	// Lock is a command that can delay the replacement for up to LockFor (0 = DefaultLockFor), or refuse it. Unlock
	// undoes it if the instance is not replaced after all. Since Version 3.
	Lock    []string      `cbor:"5,keyasint,omitempty" json:",omitempty"`
	Unlock  []string      `cbor:"6,keyasint,omitempty" json:",omitempty"`
	LockFor time.Duration `cbor:"7,keyasint,omitempty" json:",omitempty"`
	// NoCompare says that what visitors get from the new instance does not count against it. Since Version 11.
	NoCompare bool `cbor:"8,keyasint,omitempty" json:",omitempty"`
	// Overlaps lets an exclusive instance run beside the old one on the same node. Unless SharesData is set, their volumes must hold no data.
	// Since Version 25.
	Overlaps bool `cbor:"9,keyasint,omitempty" json:",omitempty"`
	// SharesData says that the model allows both instances to use the data in their volumes at the same time. Since Version 25.
	SharesData bool `cbor:"10,keyasint,omitempty" json:",omitempty"`
}

// StopRule gives an instance that stays those fields of Update that apply when it is replaced. The others apply only to its
// start. Since Version 4.
type StopRule struct {
	Instance string        `cbor:"1,keyasint"`
	Drain    time.Duration `cbor:"2,keyasint,omitempty"`
	Lock     []string      `cbor:"3,keyasint,omitempty"`
	Unlock   []string      `cbor:"4,keyasint,omitempty"`
	LockFor  time.Duration `cbor:"5,keyasint,omitempty"`
}

func (t *tx) setStopRules(rules []StopRule) {
	for _, rule := range rules {
		r := t.s.Instances.At(rule.Instance)
		if r.Update == nil || t.s.Version < secondRelease {
			continue
		}
		u := *r.Update // older States share the pointer
		u.Drain, u.Lock, u.Unlock, u.LockFor = rule.Drain, rule.Lock, rule.Unlock, rule.LockFor
		r.Update = &u
		putInstance(t.s, r)
		t.s.Specs = t.s.Specs.Set(r.Key, r.InstanceSpec)
	}
}

// DefaultLockFor is the default timeout of Update.Lock.
const DefaultLockFor = time.Minute

// Place identifies an instance for its dependents, by service, node and container: a successor in the same place is
// equivalent for them. Different data are not equivalent, so with managed state the place ends in "#" and the timeline.
func (r InstanceSpec) Place() string {
	p := placeMark + r.System + "/" + r.Service + "/" + r.Node + "/" + r.Container
	if r.Managed {
		p += "#" + r.Spec.Timeline
	}
	return p
}

// SplitPlace returns the parts of a place, without the timeline; ok is false for an instance key.
func SplitPlace(on string) (system, service, node, container string, ok bool) {
	rest, ok := strings.CutPrefix(on, placeMark)
	if !ok {
		return "", "", "", "", false
	}
	rest, _, _ = strings.Cut(rest, "#")
	part := strings.SplitN(rest, "/", 4)
	if len(part) < 4 {
		return "", "", "", "", false
	}
	return part[0], part[1], part[2], part[3], true
}

// Dependency resolves an entry of DependsOn. For a key it returns that instance; for a place, the newest generation's instance there.
func (s *State) Dependency(on string) (Instance, bool) {
	system, service, node, container, place := SplitPlace(on)
	if !place {
		return s.Instances.Get(on)
	}
	return inPlace(s.ServiceInstances(system, service), node, container, on)
}

// inPlace returns the newest generation's instance in a place, among all instances of a service.
func inPlace(all []Instance, node, container, place string) (r Instance, found bool) {
	for _, o := range all {
		if !o.Obsolete && o.Node == node && o.Container == container && o.Place() == place {
			if !o.PerNode {
				return o, true
			}
			if !found || isPhaseMoreRelevantToDependent(o.Phase, r.Phase) {
				r, found = o, true
			}
		}
	}
	return r, found
}

// Serves reports whether the instance is active and past its trial, or sleeps until it is called.
func (r Instance) Serves() bool {
	return r.Phase == Active && !r.Trial || r.Phase == Sleeping && r.OnDemand != nil
}

// samePlace reports whether two instances are of one service, on one node and in one container, and are no siblings.
func samePlace(a, b Instance) bool {
	return a.System == b.System && a.Service == b.Service && a.Node == b.Node && a.Container == b.Container && a.Index == b.Index
}

// beside reports whether new instance r may run at the same time as obsolete instance o in the same place.
func beside(r, o Instance) bool {
	return r.Update != nil && !r.Alone && o.Obsolete && samePlace(r, o) && WhyAlone(r.InstanceSpec, o.InstanceSpec) == ""
}

// WhyAlone says, in words for an operator, why instance o has to end before r can start in its place. It is "" if they may run at
// the same time. Then each listens on ports of its own, and they share nothing that only one may have.
func WhyAlone(r, o InstanceSpec) string {
	bound := func(i InstanceSpec) bool { return len(i.Spec.Ports) > 0 && !i.Spec.Floating }
	switch {
	case r.Managed || o.Managed:
		return "it has a state"
	case (r.Exclusive || o.Exclusive) && (r.Update == nil || !r.Update.Overlaps):
		return "only one may run"
	case r.Update == nil:
		return "its type works like that"
	case r.Spec.Launch.Container.SharesNetwork() && r.Update.StopFirst:
		return "it shares its network"
	case r.Spec.Launch.Container.Devices != "" && r.Update.StopFirst:
		return "it has a device"
	case r.WritesAlone():
		return "it has a writable mount"
	case r.Update.StopFirst:
		return "its update block says so"
	case r.LastingLayer() != "" && r.LastingLayer() == o.LastingLayer(): // no instance has such a layer before sixthRelease
		return "the container keeps its files"
	case bound(r):
		return "it does not get its port from self.port"
	case bound(o):
		return "the one that runs has its port to itself"
	case o.Spec.Launch.Container.HostNetwork && len(r.Spec.Ports) > 0: // no instance has that network before sixthRelease
		return "the one that runs uses the node's network"
	}
	return ""
}

// itsTurn holds when fewer than Update.AtOnce other instances of r's service are starting or on trial. It applies only if r is on trial.
func itsTurn(s *State, r Instance) string {
	if r.Update == nil || !r.Trial {
		return ""
	}
	tried, busy := 0, (*Instance)(nil)
	for o := range s.refsUnder(r.System + "/" + r.Service + "/") {
		if o.Key != r.Key && !o.Obsolete && (o.Phase == Starting || o.Phase == Restoring || o.Phase == Active && o.Trial) {
			tried, busy = tried+1, o
		}
	}
	if tried < max(1, r.Update.AtOnce) {
		return ""
	}
	return fmt.Sprintf("%s on %s is replaced first", busy.Label(), s.NodeName(busy.Node))
}

// keptUp returns why obsolete instance r must keep serving; "" if it may stop. It waits for its successor to prove itself, or
// for other instances to be replaced first. To avoid a deadlock, it gives way when nothing else in the system can make progress.
func keptUp(s *State, r Instance, all []Instance) string {
	if s.Version < secondRelease || !r.Serves() || yields(s, r) || endsBeforeItMoves(r, all) {
		return ""
	}
	why := ""
	successor, found := Instance{}, false
	for _, o := range all {
		if !o.Obsolete && samePlace(o, r) {
			successor, found = o, true
		}
	}
	switch {
	case found && (successor.Update == nil || successor.Serves() || successor.Halted != ""):
	case found && (beside(successor, r) || successor.Phase == Failed || successor.Phase == Planned):
		why = fmt.Sprintf("the new %s has to prove itself first", r.Service)
	case found:
		why = othersChange(s, all, successor)
	default:
		for _, o := range all {
			if o.Update != nil && !o.Obsolete && !o.Serves() && o.Phase != Lost && o.Halted == "" && !o.Exclusive && !o.Managed && !served(all, o) && !awaitsFilesOf(s, o.InstanceSpec, r.InstanceSpec) {
				why = fmt.Sprintf("%s on %s has to prove itself first", o.Service, s.NodeName(o.Node))
			}
		}
	}
	if why == "" {
		why = blockStopIfServingOldIngress(s, r, all)
	}
	if why != "" && !goesOn(s, r.System) && (inTheWay(s, r) || !somethingInTheWay(s, r.System)) {
		return ""
	}
	return why
}

// AwaitsTrial reports whether r must keep serving because successor runs on trial beside it. It is a shortcut: CanStop would
// refuse too, but has to look up the instances of the service.
func AwaitsTrial(s *State, r, successor *Instance) bool {
	runs := successor.Phase == Starting || successor.Phase == Active
	return s.Version >= secondRelease && runs && successor.Trial && !successor.Obsolete && successor.Halted == "" && r.Serves() && beside(*successor, *r) && !yields(s, *r)
}

// inTheWay reports whether another service's new instance needs a port number of r.
func inTheWay(s *State, r Instance) bool {
	for _, n := range r.Spec.Ports {
		for o := range s.InstancesOn(r.Node, r.System, Prepared) {
			if !o.Obsolete && o.Service != r.Service && PortName(o, n) != "" && !s.SharesNumber(&r, &o, n) {
				return true
			}
		}
	}
	return false
}

// somethingInTheWay reports whether an obsolete instance can free a port number for another service. Since Version 5 one that
// its dependents keep running does not count: they have to give way first.
func somethingInTheWay(s *State, system string) bool {
	return s.HasInstanceIn(system, Active, func(r Instance) bool {
		return r.Obsolete && inTheWay(s, r) && (s.Version < secondRelease || isUnneeded(s, r))
	})
}

func isUnneeded(s *State, r Instance) bool {
	return mayEnd(s, r, s.ServiceInstances(r.System, r.Service)) == ""
}

// othersChange describes another place of the service that has no serving instance, if there are already Update.AtOnce
// such places; else "".
func othersChange(s *State, all []Instance, r Instance) string {
	without, other := 0, Instance{}
	for _, o := range all {
		if !o.Obsolete && o.Key != r.Key && o.Phase != Lost && o.Halted == "" && !o.Serves() && !served(all, o) {
			without, other = without+1, o
		}
	}
	if without < max(1, r.Update.AtOnce) {
		return ""
	}
	return fmt.Sprintf("%s on %s is replaced first", other.Label(), s.NodeName(other.Node))
}

// served reports whether an obsolete instance is serving in o's place.
func served(all []Instance, o Instance) bool {
	for _, r := range all {
		if r.Obsolete && r.Serves() && samePlace(r, o) {
			return true
		}
	}
	return false
}

// yields reports whether r must stop early, because one of its dependencies is being replaced by an instance that r cannot use.
func yields(s *State, r Instance) bool {
	for _, on := range r.DependsOn {
		if d, ok := s.Dependency(on); ok && !d.Obsolete {
			continue
		}
		system, service, node, container, place := SplitPlace(on)
		if !place {
			if d, ok := s.Instances.Get(on); s.Version >= thirdRelease && (!ok || d.Phase == Lost) {
				continue // it does not wait for r
			}
			return true
		}
		for _, o := range s.ServiceInstances(system, service) {
			if o.Obsolete && o.Node == node && o.Container == container && (o.Exclusive || o.Managed) && (s.Version < thirdRelease || o.Phase != Lost) {
				return true
			}
		}
	}
	return hasDependencyWithReplacedData(s, r)
}

// goesOn reports whether anything else in the system is making progress or could. If not, a waiting instance would wait for ever.
func goesOn(s *State, system string) bool {
	if s.answers == nil {
		return changes(s, system)
	}
	if _, known := s.answers.goesOn[system]; !known {
		s.answers.goesOn[system] = changes(s, system)
	}
	return s.answers.goesOn[system]
}

func changes(s *State, system string) bool {
	for _, p := range []Phase{Starting, Stopping, Saving, Restoring, Planned, Failed} {
		if s.HasInstanceIn(system, p, func(r Instance) bool { return !r.Obsolete || isEnding(s, r) }) {
			return true
		}
	}
	if s.HasInstanceIn(system, Active, func(r Instance) bool { return !r.Obsolete }) { // on trial
		return true
	}
	for _, p := range []Phase{Prepared, Restored} {
		if s.HasInstanceIn(system, p, func(r Instance) bool { return canBegin(s, r, map[string]bool{}) }) {
			return true
		}
	}
	return false
}

// canBegin reports whether an instance that does not run can start or restore now, or has a dependency that can wake.
func canBegin(s *State, r Instance, seen map[string]bool) bool {
	return CanStart(s, r) == "" || CanRestore(s, r) == "" || !r.Obsolete && r.Halted == "" && awaitsWaking(s, r, seen)
}

// isEnding reports whether obsolete instance r, which is not active, will get further by itself.
func isEnding(s *State, r Instance) bool {
	switch r.Phase {
	case Planned: // it may be kept only for its state
		return s.Version < secondRelease
	case Starting: // its node has given up the start, so it may be waiting for the instances that are kept up
		return s.Version < secondRelease || r.Job || r.IsJob() || savable(s, r) == "" || !MustSave(s, r) && isUnneeded(s, r)
	}
	return r.Phase != Failed
}

// replaced reports whether the newest generation has another instance in r's place, on the same data. The dependents of
// the place then keep running.
func replaced(r Instance, all []Instance) bool {
	o, ok := inPlace(all, r.Node, r.Container, r.Place())
	return ok && o.Key != r.Key && (r.Obsolete || !r.PerNode)
}

// PortPlaceholder returns the placeholder for the port on which an instance listens. Only its node knows the number.
func PortPlaceholder(name string) string { return placeholderMark + name + "}" }

const placeholderMark = "@{port."

// FilesPlaceholder stands for the directory that has an instance's Files while it runs.
const FilesPlaceholder = "@{files}"

// CredentialsPlaceholder stands for the directory that has an instance's Secrets while it runs, each in a file of its name.
const CredentialsPlaceholder = "@{credentials}"

// PackagePlaceholder stands for the directory with the files of a package that an instance uses: see Spec.Uses.
func PackagePlaceholder(service string) string { return "@{package." + service + "}" }

// FillPorts puts numbers in the place of placeholders.
func FillPorts(text string, ports map[string]int) string {
	if !strings.Contains(text, placeholderMark) {
		return text
	}
	for name, n := range ports {
		text = strings.ReplaceAll(text, PortPlaceholder(name), strconv.Itoa(n))
	}
	return text
}
