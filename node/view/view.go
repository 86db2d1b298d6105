// Package view converts State into the API types that people see: instances with their nodes' observations,
// reservations, and history.
package view

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/net/address"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Settled reports whether a system matches its newest intent, with no further changes pending.
func Settled(s *state.State, system string) bool {
	in, ok := s.Intent(system, s.Systems.At(system).Intent)
	return state.CanSettle(s, system) == "" && (!ok || in.Outcome.Final()) && !s.Tasks.At(system).IsOpen()
}

// Systems returns the sorted names of the systems that have instances.
func Systems(s *state.State) []string {
	var names []string
	for name, sys := range s.Systems.All() {
		if len(sys.Ingresses()) > 0 { // redirects need no service
			names = append(names, name)
			continue
		}
		for range s.ByService.Prefix(name + "/") {
			names = append(names, name)
			break
		}
	}
	return names
}

// Instance joins an instance with what its node has observed of it.
func Instance(s *state.State, r state.Instance, seen map[string]agent.Observation) api.Instance {
	i := api.Instance{System: r.System, Service: r.Service, Node: s.NodeName(r.Node), Address: s.AnnouncedHost(r.InstanceSpec), Container: r.Container,
		Phase: string(r.Phase), Reason: r.Reason, Generation: s.InstanceGeneration(r), Ports: r.Spec.Ports, Sockets: r.Spec.Sockets, Since: r.At, Row: r.Key, Index: r.ShownIndex(),
		Obsolete: r.Obsolete, Managed: r.HasSnapshots(), Mirrored: r.Mirrored, Attempts: r.Attempts, Output: r.Output, ClosedPorts: virtualPortsOfClosedPorts(r.InstanceSpec),
		Published: publishedPorts(s, r.InstanceSpec)}
	i.IPAddress, i.SubnetAddresses = containerAddresses(r)
	if i.Ports == nil {
		i.Ports = map[string]int{}
	}
	i.OnTrial = r.Trial && r.Phase == state.Active && !r.Obsolete
	i.AlsoOn = formerPortNodes(s, r)
	i.NoDeadline = plan.RunsWhileUnready(s, &r)
	i.Retried = r.Retry > 0
	if r.Move.From != "" && !r.Obsolete {
		i.MovingFrom = s.NodeName(r.Move.From)
	}
	i.PublishedAs = publishedEndpoints(r.InstanceSpec)
	i.Replicated = r.Managed && len(s.Replication.At(r.DataKey()).Nodes(state.Sync)) > 0
	i.Strict = r.Replicates && s.PolicyOf(r.CustodyKey()).Strict
	_, i.Carrier, _ = state.SplitCustodyKey(r.Carrier)
	i.Job = r.Job || r.IsJob()
	i.LastRunFailed = i.Job && !r.Obsolete && r.Halted == "" && r.FailedWhenItLastRan()
	i.Stranded = reconcile.IsStranded(s, r)
	if isPrimary(s, r) {
		i.Role = api.RolePrimary
	}
	if r.Run.Generation != 0 {
		i.Run = &api.Run{Generation: r.Run.Generation, Outcome: string(r.Run.Ended), ExitCode: r.Run.ExitCode, Reason: Prepare(s, r.System, r.Run.Reason)}
	}
	o, observed := seen[r.Key]
	if end, hasFinished := agent.ObserveFinished(&r); hasFinished { // the node's State may be older than this one
		o, observed = end, true
	}
	if r.IsCutOff() && (r.Phase == state.Failed || s.Nodes.At(r.Node).Fenced) {
		o.StaysDown, o.ExitCode = true, cmp.Or(o.ExitCode, state.ExitUnknown)
		o.LastExit = api.Exit{Code: o.ExitCode, At: r.At}
	}
	switch {
	case !observed && r.Phase == state.Active:
		i.Health = "unknown"
	case o.Done && r.Phase == state.Active && !r.Obsolete:
		i.Phase = api.PhaseDone
	case o.Running:
		i.PID, i.Health = o.PID, cmp.Or(o.Health, "healthy")
		if r.Phase == state.Active && !o.Since.IsZero() {
			i.Since = o.Since
		}
	case observed && r.Phase == state.Active:
		i.Health = "degraded"
	}
	i.NoHealthCheck, i.OldSecrets = o.Unchecked, oldSecrets(s, r.InstanceSpec)
	if m := o.Mirror; m != nil {
		i.Mirror = &api.MirrorDisk{Size: m.Size, Used: m.Used, Held: m.Held}
	}
	i.Restarts, i.StaysDown, i.StoppedBy = o.Restarts, o.StaysDown, r.Halted
	i.NeverStarted = r.Halted != "" && r.Exit == nil && (r.Phase == state.Planned || r.Phase == state.Prepared)
	describeExit(&i, r, o)
	if o.ChangedFiles != "" {
		i.ChangedFiles = strings.Split(o.ChangedFiles, "\n")
	}
	if o.StartWarning != "" && (o.Progressing || isOfNewestIntent(s, r)) {
		i.StartWarning = Prepare(s, r.System, o.StartWarning)
		i.SkippedSnapshots = maps.Clone(o.SkippedSnapshots)
		for service, warning := range i.SkippedSnapshots {
			i.SkippedSnapshots[service] = Prepare(s, r.System, warning)
		}
		i.StartIncomplete = o.StartIncomplete
	}
	if i.Health == "healthy" && r.Phase == state.Active || r.Halted != "" {
		i.Attempts = 0 // earlier attempts no longer matter
	}
	if o.Trouble != "" && i.Reason == "" {
		i.Reason, i.WaitsForSnapshot = o.Trouble, o.WaitsForSnapshot
	}
	if !o.Next.IsZero() && r.Phase != state.Failed && !r.IsJob() && r.Halted == "" {
		i.NextTry = &o.Next
	}
	if in, ok := s.Intent(r.System, s.Systems.At(r.System).Intent); ok && r.Phase == state.Failed && !r.Obsolete && !in.Next.IsZero() {
		i.NextTry = &in.Next
	}
	if why := state.MoveWaits(s, r); why != "" {
		i.Reason = why
	}
	if why := waitsForNode(s, r); why != "" {
		i.Reason += "; " + why
	}
	if r.Rests() {
		i.Phase, i.Reason = string(state.Stopped), "stopped by "+r.Halted
	} else if r.Phase == state.Prepared || r.Phase == state.Planned {
		i.Reason = cmp.Or(i.Reason, waitReason(s, r))
	}
	switch r.Phase {
	case state.Active:
		i.Reason = cmp.Or(i.Reason, trialReason(s, r))
	case state.Sleeping:
		i.Reason = cmp.Or(i.Reason, sleepReason(s, r))
		if next := reconcile.NextRun(r.OnDemand); next != nil {
			i.NextRun = new(next(r.Passed))
		}
	}
	i.Reason = Prepare(s, r.System, i.Reason)
	return i
}

// describeExit says how the program of r has ended last. State knows that only of a program that does not run again by itself.
func describeExit(i *api.Instance, r state.Instance, o agent.Observation) {
	switch {
	case r.Exit != nil:
		i.LastExit, i.ExitCode, i.Since = &api.Exit{Code: r.Exit.Code, At: r.Exit.At}, r.Exit.Code, r.Exit.At
	case r.Phase == state.Done:
		i.LastExit = &api.Exit{At: r.At}
	case r.Halted == "":
		if i.ExitCode = o.ExitCode; !o.LastExit.At.IsZero() {
			i.LastExit = &o.LastExit
		}
	}
}

func isOfNewestIntent(s *state.State, r state.Instance) bool {
	origin, _ := s.Generation(r.System, r.First)
	return origin.Intent == s.Systems.At(r.System).Intent
}

// sleepReason returns why a called instance cannot wake yet, or else which snapshot holds its state, or "".
func sleepReason(s *state.State, r state.Instance) string {
	if why := state.CanStart(s, r); r.Called && why != "" {
		return "a client is waiting; " + why
	}
	if snap, _, ok := state.InStore(s, r); ok {
		return fmt.Sprintf("its data is in snapshot %d", snap.Generation)
	}
	return ""
}

// trialReason returns what an update waits for.
func trialReason(s *state.State, r state.Instance) string {
	switch {
	case r.Obsolete:
		return state.CanStop(s, r)
	case r.Trial:
		return fmt.Sprintf("on trial: the new instance must stay healthy for %v", r.Update.Steady)
	}
	return ""
}

// waitsForNode returns why no other node goes on with the state of a lost instance.
func waitsForNode(s *state.State, r state.Instance) string {
	if r.Phase != state.Lost || r.Obsolete || !r.Managed {
		return ""
	}
	if why := describeWaitForPrimary(s, r); why != "" {
		return why
	}
	_, wait, why := plan.TakeOverOf(s, r.CustodyKey(), time.Now())
	if why == "" {
		return fmt.Sprintf("the service fails over to a snapshot if the node stays down for about %v, and another node can load and run it", wait)
	}
	return "no automatic failover is possible at present: " + why
}

func waitReason(s *state.State, r state.Instance) string {
	if r.Phase == state.Prepared {
		return state.CanStart(s, r)
	}
	if r.IsJob() && slices.ContainsFunc(s.ServiceInstances(r.System, r.Service), func(old state.Instance) bool { return reconcile.RunsOut(s, old) }) {
		return "the job's current run has to finish first (or: isonomia stop " + r.Service + ")"
	}
	return "being prepared"
}

// Reservation returns a number and its holder.
func Reservation(s *state.State, r state.Reservation) api.Reservation {
	a := api.Reservation{System: r.System, Service: r.Service, Name: r.Name, Resource: r.Resource, Number: r.Number, Scope: string(r.Scope)}
	if r.Node != "" {
		a.Node = s.NodeName(r.Node)
	}
	labels := Labels(s, r.System)
	a.Label = labels.Services[r.Service]
	a.ContainerPort = labels.ContainerPort(r.Name)
	return a
}

// HistoryEntry returns a generation with what became of it.
func HistoryEntry(s *state.State, g state.Generation) api.HistoryEntry {
	in, _ := s.Intent(g.System, g.Intent)
	e := api.HistoryEntry{Generation: g.Number, Base: g.Base, Intent: g.Intent, Kind: ShownKind(g.Kind, in), At: g.At, By: g.By, Why: g.Why,
		Outcome: string(in.Outcome)}
	if g.Number != in.Last {
		e.Outcome = string(state.Superseded)
		succeeded := in.Outcome == state.Settled || s.Systems.At(g.System).Settled == g.Intent
		if next, _ := s.Generation(g.System, g.Number+1); succeeded && g.Kind == in.Kind && state.IsAdjustment(next.Kind) {
			e.Outcome = string(state.Settled)
		}
		e.Continued = succeeded && e.Outcome == string(state.Superseded) && !state.IsAdjustment(g.Kind)
	} else if in.Reason != "" && !strings.Contains(e.Why, in.Reason) {
		e.Why = strings.TrimPrefix(fmt.Sprintf("%s; %s", e.Why, in.Reason), "; ")
	}
	if g.Outcome != "" && g.Number != s.Systems.At(g.System).Generation { // the newest one also shows later trouble
		e.Outcome, e.Continued = string(g.Outcome), false
	}
	for component, saved := range g.Saved {
		if e.Snapshots == nil {
			e.Snapshots = map[string]uint64{}
		}
		_, service, _ := state.SplitCustodyKey(component)
		e.Snapshots[service] = saved.Snapshot
	}
	if _, wasRefused := state.RollbackOfRestart(s, g); wasRefused {
		e.Outcome = string(state.RolledBack)
	}
	if g.Failure != "" {
		e.Outcome, e.Continued, e.Why = api.OutcomeFailed, false, strings.TrimPrefix(g.Why+"; "+g.Failure, "; ")
	}
	if shown := Prepare(s, g.System, e.Why); shown != e.Why { // Why is as it is stored, so that programs read the same history after an upgrade
		e.ShownWhy = shown
	}
	return e
}

// Watched returns an intent of a system by its number; 0 is the newest.
func Watched(s *state.State, system string, number uint64) (state.Intent, bool) {
	return s.Intent(system, cmp.Or(number, s.Systems.At(system).Intent))
}

// RefusedRestarts returns the restarts of an intent that were rolled back before they stopped anything, the newest first.
func RefusedRestarts(s *state.State, in state.Intent) (all []api.RefusedRestart) {
	for g, kept := s.Generation(in.System, in.Last); kept && g.Intent == in.Number; g, kept = s.Generation(in.System, g.Number-1) {
		if rollback, wasRefused := state.RollbackOfRestart(s, g); wasRefused {
			all = append(all, api.RefusedRestart{Generation: g.Number, Why: Prepare(s, in.System, rollback.Why)})
		}
	}
	return all
}

// IsOver reports whether an intent, and its rollback if there is one, are finished, or wait for a person.
func IsOver(s *state.State, system string, number uint64) bool {
	in, ok := Watched(s, system, number)
	newest, _ := s.Intent(system, s.Systems.At(system).Intent)
	switch {
	case !ok && newest.Number < number:
		return false // this node has not seen it yet
	case in.Outcome == state.RolledBack || in.Outcome == state.Aborted:
		return newest.Outcome != state.Running
	}
	cannotGoBack := in.Outcome == state.Stuck && !in.KeepsRunning && in.Kind != state.KindAuto && s.Systems.At(system).Settled != in.Number
	return in.Outcome.Final() || cannotGoBack
}

// Ways returns the nodes on which a reserved port is an address, and how each routes its connections.
func Ways(s *state.State, r state.Reservation, ways map[string]map[int]keeper.AddressStatus) (out []api.PortWay) {
	if r.Resource != "ports" {
		return nil
	}
	for _, id := range state.SortedKeys(ways) {
		st, ok := ways[id][r.Number]
		if !ok || r.Node != "" && r.Node != id {
			continue
		}
		if r.Scope == state.PortShared && !slices.ContainsFunc(s.ServiceInstances(r.System, r.Service), func(i state.Instance) bool { return i.Node == id }) {
			continue // the address leads to the relay, whose traffic is counted where it arrives
		}
		w := api.PortWay{Node: s.NodeName(id), Way: string(st.Way), Why: st.Why, Held: st.Held, Socket: st.Path, Traffic: (*api.Traffic)(st.Traffic)}
		if st.Leading == "" {
			w.Way = "held"
		}
		out = append(out, w)
	}
	return out
}

// AddTraffic adds to each instance what went through its addresses.
func AddTraffic(s *state.State, instances []api.Instance, ways map[string]map[int]keeper.AddressStatus) {
	for i, inst := range instances {
		at := ways[s.Instances.At(inst.Row).Node]
		for name, port := range inst.Ports {
			if t := at[port].Traffic; t != nil {
				if instances[i].Traffic == nil {
					instances[i].Traffic = map[string]api.Traffic{}
				}
				instances[i].Traffic[name] = api.Traffic(*t)
			}
		}
	}
}

// Relayed returns why a node's keeper relays connections, or "" if the kernel routes them all.
func Relayed(ways map[int]keeper.AddressStatus) string {
	for _, port := range slices.Sorted(maps.Keys(ways)) {
		if st := ways[port]; st.Way == address.Relay && st.Leading != "" {
			return st.Why
		}
	}
	return ""
}

// oldSecrets leaves out the sealed text of a Compose file, which is part of the model.
func oldSecrets(s *state.State, r state.InstanceSpec) (names []string) {
	for name, version := range r.Spec.Secrets {
		if secret, exists := s.Secrets.Get(state.SecretKey(r.System, name)); exists && !state.IsSealedText(name) && secret.Newest().Number != version {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}
