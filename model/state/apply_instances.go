package state

import (
	"slices"
	"strings"
	"time"
)

// setInstance stores an instance, or drops it once it is obsolete and gone. If a process of a dropped instance still
// runs, its node ends it. A lost exclusive instance stays until its node is fenced or removed: it may be running, and
// must block its successors. An instance whose state must be saved stays until that is done.
func (t *tx) setInstance(r Instance) {
	isCutOff := r.Phase == Lost || r.Phase == Failed
	if r.Run.Open() && isCutOff && !outlivesItsNode(t.s, r) { // the run's progress is unknown, so it is not repeated
		r.Run.Ended, r.Run.Reason = Failed, r.Reason
	}
	if r.Run.Ended == Failed {
		recordFailure(t.s, r.System, r.Run.Generation, strings.TrimSuffix("job "+r.Service+" failed: "+r.Run.Reason, ": "))
	}
	if r.Phase != Lost && r.Phase != Planned && r.Phase != Prepared && r.Phase != Starting {
		r.ServedIn = 0
	}
	if r.isWhereItBelongs() {
		r.Move = Move{}
	}
	if t.keepReplacedInstanceAfterOutage(r) {
		return
	}
	if r.Obsolete && r.Exclusive && r.MayRun && r.Phase.Gone() && r.Phase != Lost {
		r.Phase, r.Reason, r.Claim, r.Epoch, r.MayRun = Stopping, "it may still run since its node was down", t.index, t.s.Nodes.At(r.Node).Epoch, false
	}
	if r.Obsolete && r.Phase.Gone() {
		n, member := t.s.Nodes.Get(r.Node)
		if mayRun := r.Exclusive && r.Phase == Lost && !n.Fenced; !member || !mayRun && !MustSave(t.s, r) {
			dropInstance(t.s, r)
			return
		}
	}
	putInstance(t.s, r)
}

// sweep drops those of the obsolete instances that no longer have a reason to stay.
func (t *tx) sweep(instances []Instance) {
	for _, r := range instances {
		if r.Obsolete {
			t.setInstance(r)
		}
	}
}

func addInstance(s *State, spec InstanceSpec, g Generation, at time.Time) {
	r, exists := s.Instances.Get(spec.Key)
	if exists { // still here from an earlier generation: it is wanted again
		unindexDependents(s, r.InstanceSpec)
		if r.IsDisplaced() { // it is the successor of its spare
			r.First, r.MayRun = g.Number, r.MayRun || r.Claim != 0
		}
		r.InstanceSpec, r.Obsolete = spec, false // the order is not in the key and may be another
		r = sleepsFirst(s, r, g)
		if r.Phase.Gone() && r.Phase != Prepared {
			r = planned(s, r, "wanted again")
			if s.Version >= secondRelease {
				r.Retry++ // so that its earlier failures do not count
			}
		}
	} else {
		r = Instance{InstanceSpec: spec, First: g.Number, Phase: Planned, At: at, Trial: onTrial(s, spec, g.Kind)}
		if g.Kind == KindRun && spec.Spec.Restarted == g.Number {
			r.Run.Generation = g.Number
		}
		r = inheritRun(s, r, g)
		r.HasServed = hasServedOnItsMounts(s, spec)
		r = sleepsFirst(s, r, g)
		if n, ok := s.Nodes.Get(spec.Node); !ok || n.Down {
			r.Phase, r.Reason = Lost, "node "+s.NodeName(spec.Node)+" is down"
		}
		if spec.Job && isRecoveryFromBackup(s, g.Kind) {
			r.Phase, r.Reason = Done, ""
		}
	}
	putInstance(s, r)
	s.Specs = s.Specs.Set(r.Key, r.InstanceSpec)
	s.ByService = s.ByService.Set(ServiceKey(r.InstanceSpec), struct{}{})
	indexDependents(s, r.InstanceSpec)
	forgetFinalSnapshot(s, r.CustodyKey())
}

// hasServedOnItsMounts reports whether a new instance keeps all writable mounts of an instance of its service that has served.
func hasServedOnItsMounts(s *State, spec InstanceSpec) bool {
	isDropped := func(mount string) bool { return !slices.Contains(spec.Spec.Launch.Writes(), mount) }
	for o := range s.refsUnder(spec.System + "/" + spec.Service + "/") {
		if !o.HasServed || o.Node != spec.Node || slices.ContainsFunc(o.Spec.Launch.Writes(), isDropped) {
			continue
		}
		if g, _ := s.Generation(o.System, o.First); g.Intent > s.Systems.At(o.System).Settled { // a rollback returns to the mounts of the others anyway
			return true
		}
	}
	return false
}

// onTrial reports whether a new instance starts on trial. It does if another instance of its service is serving.
func onTrial(s *State, spec InstanceSpec, kind string) bool {
	if spec.Update == nil || spec.Update.Steady == 0 || spec.Exit != nil {
		return false
	}
	// Trials take turns. A node that stands in for another would need minutes to start a known program on all its cores.
	known := spec.PerNode && (kind == KindAdapt || kind == KindScale)
	for o := range s.refsUnder(spec.System + "/" + spec.Service + "/") {
		if o.Serves() && (!known || o.Slot() == spec.Slot()) {
			return true
		}
	}
	return false
}

func planned(s *State, r Instance, why string) Instance {
	if r.Phase == Stopped || r.Phase == Saved || r.Phase == Failed { // only a person's command leads here for a program that runs once
		r.Begun = 0
	}
	r.Phase, r.Reason, r.Attempts, r.Output = Planned, why, 0, ""
	r.Snapshot, r.SaveFailed = "", false
	r.Claim, r.Epoch = 0, 0 // so that late reports about the old claim are refused
	if n, ok := s.Nodes.Get(r.Node); !ok || n.Down {
		r.Phase, r.Reason = Lost, "node "+s.NodeName(r.Node)+" is down"
	}
	return r
}

func (t *tx) replan(r Instance, why string) { t.setInstance(planned(t.s, r, why)) }

func (t *tx) claims(c Claims) Result {
	res := Result{Verdicts: make([]Verdict, len(c.Items))}
	n, ok := t.s.Nodes.Get(c.Node)
	if !ok || n.Down || n.Epoch != c.Epoch {
		return refuse(ErrEpoch, "node %s was marked down or removed since", t.s.NodeName(c.Node))
	}
	for i, item := range c.Items {
		res.Verdicts[i] = t.claim(c, item)
	}
	return res
}

func (t *tx) claim(c Claims, item Claim) Verdict {
	r, ok := t.s.Instances.Get(item.Instance)
	if !ok || r.Node != c.Node {
		return Verdict{Code: ErrUnknown, Reason: "there is no such instance on this node"}
	}
	if g := t.s.Systems.At(r.System).Generation; item.Generation != g {
		return Verdict{Code: ErrStale, Reason: "a newer generation exists"}
	}
	var why string
	switch {
	case item.Phase == r.Phase && (r.Phase == Starting || r.Phase == Stopping || r.Phase == Saving || r.Phase == Restoring):
		// a retry after a lost reply: the gate is not checked again
	case item.Phase == Starting:
		why = CanStart(t.s, r)
	case item.Phase == Stopping:
		why = CanStop(t.s, r)
	case item.Phase == Saving:
		if why = CanSave(t.s, r); CanStore(t.s, r) == "" {
			why = ""
		}
	case item.Phase == Restoring:
		why = CanRestore(t.s, r)
	default:
		return Verdict{Code: ErrInvalid, Reason: "not a phase to claim"}
	}
	if why != "" {
		return Verdict{Code: ErrGate, Reason: why}
	}
	r.Slept = r.Slept || item.Phase == Stopping && r.Phase == Active && !r.Obsolete && r.Halted == ""
	r.Phase, r.Claim, r.Epoch, r.At, r.Reason = item.Phase, t.index, c.Epoch, c.At, ""
	r.MayRun, r.Called = false, false // the claimed step takes over any process that still runs
	if r.Phase == Starting {
		r = t.withStartRecorded(r)
	}
	t.revokeExpiredLease(r)
	updateTakeOverAttempt(t.s, r, Report{})
	if item.Run.After(r.Passed) {
		r.Passed = item.Run
	}
	t.setInstance(r)
	return Verdict{}
}

func (t *tx) reports(c Reports) Result {
	res := Result{Verdicts: make([]Verdict, len(c.Items))}
	n, ok := t.s.Nodes.Get(c.Node)
	if !ok || n.Epoch != c.Epoch || n.Down {
		return refuse(ErrEpoch, "node %s was marked down or removed since", t.s.NodeName(c.Node))
	}
	systems := map[string]bool{}
	for i, item := range c.Items {
		r, ok := t.s.Instances.Get(item.Instance)
		if !ok || r.Node != c.Node {
			res.Verdicts[i] = Verdict{Code: ErrUnknown, Reason: "there is no such instance on this node"}
			continue
		}
		systems[r.System] = true
		res.Verdicts[i] = t.report(c, r, item)
	}
	for system := range systems {
		openGeneration(t.s, system)
	}
	return res
}

func (t *tx) report(c Reports, r Instance, item Report) Verdict {
	if !reportFits(r, item) {
		if r.Phase == item.Phase || item.Phase == Proven && r.Serves() || item.Phase == Called && r.cycles() {
			return Verdict{} // a duplicate
		}
		return Verdict{Code: ErrPhase, Reason: "the instance is " + string(r.Phase)}
	}
	if item.Phase == Proven {
		r.Trial = false
		t.setInstance(r)
		return Verdict{}
	}
	if item.Phase == Finished {
		t.setInstance(t.withExit(r, item))
		return Verdict{}
	}
	if item.Phase == Created {
		return t.recordFirstData(r)
	}
	if item.Phase == Unready {
		return t.recordUnreadyReport(r)
	}
	if item.Phase == Reloaded {
		t.applyReloadReport(r, item)
		return Verdict{}
	}
	if item.Phase == Called || item.Phase == Sleeping {
		r.Called = item.Phase == Called
		t.setInstance(r)
		return Verdict{}
	}
	if item.Phase == Freed {
		return t.free(r)
	}
	if item.Switchover != "" && item.Switchover != SwitchoverTo(t.s, r) {
		return Verdict{Code: ErrGate, Reason: t.s.NodeName(item.Switchover) + " cannot take over without a snapshot"}
	}
	if item.Unsaved && !MayEndUnsaved(t.s, r) {
		return Verdict{Code: ErrGate, Reason: "its data need a snapshot"}
	}
	if item.Phase == Failed && r.Job {
		t.haltWaitingForFailedJob(r.Key)
	}
	if item.Phase == Failed && r.Begun != 0 { // it runs once, so no further node may start it
		r.Move = Move{}
	}
	was := r.Phase
	if isWantedAgain := item.Phase == Stopped && r.Halted == ""; !isWantedAgain {
		r = t.withExit(r, item)
	}
	r.Alone = r.Alone || item.Alone
	r.HasServed = r.HasServed || item.Phase == Active && t.s.Version >= eighthRelease && len(r.Spec.Launch.Writes()) > 0
	r.Phase, r.Reason, r.At, r.Attempts = item.Phase, cut(item.Reason, MaxOutput), c.At, item.Attempts
	r.Output, r.Run = cut(item.Output, MaxOutput), r.Run.after(r, item)
	item.Unloadable = item.Unloadable && was == Restoring
	updateTakeOverAttempt(t.s, r, item)
	switch {
	case r.Phase == Active && r.Job:
		r.Phase = Done
	case r.Phase == Active && r.Managed:
		r.SaveFailed = r.SaveFailed && !r.storedAsleep()
		putCustody(t.s, r.CustodyKey(), AfterActive(t.s, r.InstanceSpec, t.index))
		recordPrimaryActive(t.s, r)
		finishVolumeDataConversion(t.s, r.InstanceSpec)
		t.use(r)
	case r.Phase == Active:
		t.use(r)
	case r.Phase == Saved && item.Unsaved: // its successor finds the data where they are
	case r.Phase == Saved && r.storedAsleep() && item.Switchover == "":
		snap := keepSnapshot(t.s, r, *item.Snapshot, c)
		putCustody(t.s, r.CustodyKey(), Custody{Snapshot: snap.ID, From: r.Node, Carrier: r.Carrier, Epoch: t.index, Timeline: t.s.Custody.At(r.CustodyKey()).Timeline})
		r = asleep(r, r.Passed)
	case r.Phase == Saved:
		if item.Switchover != "" {
			t.makeReplicaDataOwner(r.CustodyKey(), item.Switchover)
		} else {
			snap := keepSnapshot(t.s, r, *item.Snapshot, c)
			setCustody(t.s, r.CustodyKey(), AfterSaved(t.s, r.InstanceSpec, snap, t.index), c.At)
		}
		if !r.Obsolete { // rolled back meanwhile: its state is still here
			r = planned(t.s, r, "wanted again while its state was saved")
		}
	case r.Phase == Restored:
		r.Snapshot = item.Snapshot.ID
		r = t.sleepIfRestored(r)
	case r.Phase == Failed && (was == Saving || was == Restoring) && r.storedAsleep():
		r = asleep(r, r.Passed)
		r.SaveFailed = was == Saving // until it has run again
	case r.Phase == Failed && was == Saving:
		r.SaveFailed = true
	case r.Phase == Failed && r.Halted != "":
		r.Phase, r.Output = Stopped, ""
	case r.Phase == Failed && (was == Starting || was == Active && r.IsJob()) && r.Slept && !r.Obsolete && r.OnDemand != nil:
		r = asleep(r, c.At)
	case r.Phase == Prepared && sleepsOnceReady(t.s, r) && (!item.AwaitsOwnFiles || r.OnDemand.Timed()): // a start fetches the files
		r = asleep(r, r.Passed)
	case r.Phase == Stopped && !r.Obsolete && r.Halted == "" && r.Slept:
		r = asleep(r, c.At)
	case r.Phase == Stopped && !r.Obsolete && r.Halted == "":
		r = planned(t.s, r, "stopped before it was wanted again")
	}
	r.Slept = r.Slept && (r.OnDemand != nil || r.Phase != Active)
	t.updateOwnFiles(r, item)
	t.setInstance(r)
	if item.Phase == Saved {
		t.revokeLeaseAfterFinalSnapshot(r)
		t.sweep(t.s.ServiceInstances(r.System, r.Service))
	}
	return Verdict{}
}

// use sets Custody.Used when r becomes active, because clients can now reach data that have a new schema. That concerns
// the data of r's dependencies, and r's own data if nothing depends on r or a dependent is active already.
func (t *tx) use(r Instance) {
	data := []Instance{}
	for _, on := range r.DependsOn {
		if d, ok := t.s.Dependency(on); ok && d.CustodyKey() != r.Carrier { // a carrier is used when one of its databases is
			data = append(data, d)
		}
	}
	if r.Managed && (!hasDependents(t.s, r) || hasActiveClientUsingDNSName(t.s, r)) {
		data = append(data, r)
	}
	for _, d := range data {
		for _, component := range []string{d.CustodyKey(), d.Carrier} {
			c := t.s.Custody.At(component)
			if d.Managed && !c.Used && c.Node != "" && strings.HasSuffix(c.Timeline, newSchema) {
				c.Used = true
				putCustody(t.s, component, c)
			}
		}
	}
}

func hasDependents(s *State, r Instance) bool {
	for _, on := range []string{r.Key, r.Place()} {
		for k := range s.Dependents.Prefix(on + "|") {
			if !s.Instances.At(k[len(on)+1:]).Obsolete {
				return true
			}
		}
	}
	return false
}

// reportFits reports whether a report is valid in the instance's phase. Most reports must answer the instance's current claim.
func reportFits(r Instance, item Report) bool {
	switch item.Phase {
	case Prepared:
		return r.Phase == Planned
	case Active, Unready:
		return r.Phase == Starting && item.Claim == r.Claim
	case Proven:
		return r.Phase == Active && r.Trial && item.Claim == r.Claim
	case Finished:
		return r.Phase == Active && item.Claim == r.Claim
	case Created:
		return r.Rests()
	case Reloaded:
		return r.Phase == Active && r.Reloading != nil && item.Generation == r.Reloading.Generation && item.Claim == r.Claim
	case Stopped:
		return r.Phase == Stopping && item.Claim == r.Claim
	case Called, Freed:
		return r.Phase == Sleeping && !r.Called
	case Sleeping:
		return r.Phase == Sleeping && r.Called && r.OnDemand != nil
	case Saved:
		return r.Phase == Saving && item.Claim == r.Claim && (item.Snapshot != nil && item.Snapshot.ID != "" || item.Switchover != "" || item.Unsaved)
	case Restored:
		return r.Phase == Restoring && item.Claim == r.Claim && item.Snapshot != nil && item.Snapshot.ID != ""
	case Failed:
		return r.Phase != Stopping && r.Phase != Lost && r.Phase != Failed && item.Claim == r.Claim
	}
	return false
}

// openGeneration marks the newest generation as opened once none of its new instances is planned or failed. An instance is new
// if no opened generation had it. So an old failure, or a failed manual run, does not keep others from leaving a dead node.
func openGeneration(s *State, system string) {
	sys := s.Systems.At(system)
	g, ok := s.Generation(system, sys.Generation)
	if !ok || g.Opened {
		return
	}
	known := lastOpened(s, g)
	for _, phase := range []Phase{Planned, Failed} {
		if s.HasInstanceIn(system, phase, func(r Instance) bool { return !r.Obsolete && r.First > known && r.Run.Ended != Failed }) {
			return
		}
	}
	if s.HasInstanceIn(system, Active, func(r Instance) bool { return r.AwaitsReload() && r.Reloading.Generation > known }) {
		return // a bad value must stop nothing
	}
	g.Opened = true
	s.Gens = s.Gens.Set(SystemKey(system, g.Number), g)
}

// lastOpened returns the number of the newest generation before g that was opened; 0 if none is kept.
func lastOpened(s *State, g Generation) uint64 {
	for n := g.Number - 1; n > 0; n-- {
		if old, ok := s.Generation(g.System, n); !ok || old.Opened {
			return n
		}
	}
	return 0
}

func cut(s string, n int) string {
	if len(s) <= n {
		return s
	}
	return strings.ToValidUTF8(s[len(s)-n:], "")
}
