package state

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"time"
)

// begin stores a pending generation under its proposal id. It has no effect until commit. If the proposer dies halfway,
// the system's next commit drops the pending generation.
func (t *tx) begin(c Begin) Result {
	if p, done := t.s.Proposals.Get(c.Proposal); done {
		return p.Result
	}
	if why := stale(t.s, c); why != "" {
		return refuse(ErrStale, "%s", why)
	}
	if !ValidSystem(c.System) {
		return refuse(ErrInvalid, "%q cannot be the name of a system", c.System)
	}
	if t.s.Pending.Len() >= MaxPending && !t.s.Pending.Has(c.Proposal) {
		dropOldestPending(t.s)
	}
	t.s.Pending = t.s.Pending.Set(c.Proposal, Pending{Begin: c, Index: t.index})
	return Result{}
}

func stale(s *State, c Begin) string {
	sys := s.Systems.At(c.System)
	switch {
	case sys.Generation != c.Base:
		return "somebody else deployed meanwhile"
	case c.Intent != 0 && c.Intent != sys.Intent:
		return "the intent was replaced"
	case c.Intent == 0 && c.Kind != KindAuto && s.Tasks.At(c.System).ID != c.Proposal && s.HoldingTask(c.System, c.Kind) != nil:
		return "the cluster is still finishing an earlier command"
	}
	return ""
}

func dropOldestPending(s *State) {
	oldest := ""
	for id, p := range s.Pending.All() {
		if oldest == "" || p.Index < s.Pending.At(oldest).Index {
			oldest = id
		}
	}
	s.Pending = s.Pending.Delete(oldest)
}

func (t *tx) part(c Part) Result {
	if p, done := t.s.Proposals.Get(c.Proposal); done {
		return p.Result
	}
	p, ok := t.s.Pending.Get(c.Proposal)
	switch {
	case !ok:
		return refuse(ErrStale, "the proposal is not open any more")
	case c.Number < len(p.Parts):
		return Result{} // a duplicate
	case c.Number > len(p.Parts):
		return refuse(ErrInvalid, "part %d before part %d", c.Number, len(p.Parts))
	}
	p.Parts = append(slices.Clip(p.Parts), c)
	t.s.Pending = t.s.Pending.Set(c.Proposal, p)
	return Result{}
}

func (t *tx) commit(c Commit) Result {
	if p, done := t.s.Proposals.Get(c.Proposal); done {
		return p.Result
	}
	p, ok := t.s.Pending.Get(c.Proposal)
	if !ok {
		return refuse(ErrStale, "the proposal is not open any more")
	}
	if len(p.Parts) != c.Parts {
		return refuse(ErrInvalid, "%d of %d parts arrived", len(p.Parts), c.Parts)
	}
	if why := cmp.Or(stale(t.s, p.Begin), numbersTaken(t.s, p), snapshotsGone(t.s, p), describeRecoveryConflict(t.s, p), describeIngressConflict(t.s, p), repeatsJob(t.s, p),
		volumeNameTaken(t.s, p.Begin.System, p.Begin.newVolumeNames())); why != "" {
		t.s.Pending = t.s.Pending.Delete(c.Proposal)
		return refuse(ErrStale, "%s", why)
	}
	if res := commitSecrets(t.s, p); res.Code != OK {
		t.s.Pending = t.s.Pending.Delete(c.Proposal)
		return res
	}
	res := t.makeGeneration(p)
	t.remember(c.Proposal, res)
	dropPending(t.s, p.Begin.System)
	return res
}

// numbersTaken looks for a reservation that another system made since the proposer planned.
func numbersTaken(s *State, p Pending) string {
	released := map[string]bool{}
	for _, part := range p.Parts {
		for _, key := range part.Release {
			released[key] = true
		}
	}
	for _, part := range p.Parts {
		for _, r := range part.Reserve {
			for _, have := range s.NumberHolders(r.Resource, r.Number, r.Node) {
				if have.Key() != r.Key() && !released[have.Key()] && !canShareReservedPortNumber(s, r, have) {
					return fmt.Sprintf("number %d was reserved for %s meanwhile", have.Number, have.Service)
				}
			}
		}
	}
	return ""
}

// snapshotsGone describes a snapshot that the generation would restore and that was dropped since the plan was made; "" = none.
func snapshotsGone(s *State, p Pending) string {
	for _, part := range p.Parts {
		for _, r := range part.Returns {
			if _, ok := s.SnapshotByID(CustodyKey(p.Begin.System, r.Service, r.Container), r.Snapshot); r.Snapshot != "" && !ok {
				return fmt.Sprintf("the snapshot of %s was dropped meanwhile", r.Service)
			}
		}
	}
	return ""
}

func (t *tx) makeGeneration(p Pending) Result {
	b := p.Begin
	sys := t.s.Systems.At(b.System)
	sys.Name, sys.Generation, sys.Moves = b.System, b.Base+1, b.Moves
	sys.GuardsServers = sys.GuardsServers || addsFirstReplicatedDBImage(t.s, p)
	intent := intentOf(t.s, p, &sys)
	t.s.Systems = t.s.Systems.Set(sys.Name, sys)
	recoverSystem(t.s, p)
	followTask(t.s, b, intent.Number)
	g := Generation{System: b.System, Number: sys.Generation, Base: b.Base, Intent: intent.Number, Kind: b.Kind,
		By: b.By, Why: b.Why, At: b.At, Digest: b.Digest, StopTimeout: b.StopTimeout}
	g.Opened = opensAtOnce(t.s, g) || intent.KeepsRunning && sys.Settled != intent.Number
	g.Ingress = commitIngresses(t.s, p)
	g.Saved, g.RecordsSaved = savedOf(p), t.s.Version >= eighthRelease
	fixedBefore := fixedPortsOfSystem(t.s, b.System)
	for _, part := range p.Parts {
		releaseNumbers(t.s, part)
	}
	for _, part := range p.Parts {
		reserveNumbers(t.s, part)
		t.applyNewSettings(part, &g)
		g.Gone = append(g.Gone, part.Gone...)
		for _, spec := range part.Added {
			g.Added = append(g.Added, spec.Key)
		}
	}
	for _, part := range p.Parts { // before instances are retired: whether their state is saved depends on the custody
		for _, r := range part.Returns {
			key := CustodyKey(b.System, r.Service, r.Container)
			setCustody(t.s, key, Returned(t.s.Custody.At(key), r), b.At)
		}
	}
	for _, part := range p.Parts { // before instances are retired: whether their state moves depends on the new ones
		for _, spec := range part.Added {
			t.followHostPath(spec)
			addInstance(t.s, spec, g, b.At)
			if b.Restores {
				t.keepAsleepInRestore(spec.Key)
			}
		}
	}
	for _, part := range p.Parts {
		for _, spec := range part.Added {
			addSaver(t.s, spec, g, b.At)
		}
	}
	t.recordRelocations(g, b.NodeBound)
	for _, key := range g.Gone {
		t.retire(key, b.Base)
	}
	reserveAddresses(t.s, g)
	if b.Intent == 0 {
		transferRememberedPorts(t.s, b.System, fixedBefore)
	}
	for _, part := range p.Parts {
		setPolicies(t.s, b.System, part.Policies)
		t.halt(part.Halts, cmp.Or(b.By, "an operator"), b.At)
		g.Failure = cmp.Or(g.Failure, whyHaltsWait(t.s, g, part.Halts))
		t.demand(part.Demands, b.At)
		t.setStopRules(part.StopRules)
		t.applyLiveNetworkUpdates(part.Rewires)
		for _, key := range part.Retry {
			if r, ok := t.s.Instances.Get(key); ok && r.Phase == Failed {
				t.replan(r, "tried again")
			} else if r.RefusesReload() {
				t.setReloadRefusal(r, "")
			}
		}
		for _, o := range part.Order {
			if r, ok := t.s.Instances.Get(o.Instance); ok {
				unindexDependents(t.s, r.InstanceSpec)
				r.After = o.After
				if t.s.Version >= sixthRelease {
					r.StartIfUnready = o.StartIfUnready
				}
				indexDependents(t.s, r.InstanceSpec)
				putInstance(t.s, r)
				t.s.Specs = t.s.Specs.Set(r.Key, r.InstanceSpec)
			}
		}
	}
	excludeAbandonedHostPaths(t.s, b.System, intent.Source.Labels)
	for p := range t.s.refsUnder(b.System + "/") {
		if p.Obsolete && (p.SaveFailed || p.Phase.Gone()) { // the others would be stored as they are
			r := *p
			r.SaveFailed = r.SaveFailed && !MustMove(t.s, r.InstanceSpec) // a save for a move is retried
			t.setInstance(r)
		}
	}
	t.s.Gens = t.s.Gens.Set(SystemKey(g.System, g.Number), g)
	intent.Last = g.Number
	if b.Intent == 0 && t.s.Version >= eighthRelease {
		setsSecrets := slices.ContainsFunc(p.Parts, func(part Part) bool { return len(part.Secrets) > 0 })
		intent = withPurpose(t.s, intent, sys.Settled, setsSecrets, b.ChangesNothing)
	}
	t.s.Intents = t.s.Intents.Set(SystemKey(intent.System, intent.Number), intent)
	recordGeneration(t.s, g, intent)
	openGeneration(t.s, b.System)
	trimHistory(t.s, b.System)
	return Result{Generation: g.Number, Intent: intent.Number}
}

// intentOf returns the intent that the generation belongs to. For an adaptation that is the current intent. Otherwise
// it creates a new intent, and ends the previous one.
func intentOf(s *State, p Pending, sys *System) Intent {
	b := p.Begin
	old, _ := s.Intent(b.System, sys.Intent)
	if b.Intent != 0 {
		old.Outcome, old.Reason, old.Next = Running, "", time.Time{}
		if b.Scaled != nil {
			old.Scaled = b.Scaled
		}
		return old
	}
	if old.Number != 0 && !old.Outcome.Final() {
		old.Outcome, old.Reason, old.Failed = b.Ending, b.Reason, b.Failed
		if old.Outcome == "" {
			old.Outcome = Superseded
		}
		if s.Version >= seventhRelease && sys.Settled == old.Number { // only a later restart or adaptation was still under way
			old.Outcome, old.Reason, old.Next = Settled, "", time.Time{}
			if last, _ := s.Generation(b.System, old.Last); IsAdjustment(last.Kind) {
				endGeneration(s, b.System, old.Last, Superseded)
			}
		}
		s.Intents = s.Intents.Set(SystemKey(old.System, old.Number), old)
	}
	sys.Intent++
	in := Intent{System: b.System, Number: sys.Intent, Kind: b.Kind, Excluded: b.Excluded,
		Target: b.Target, By: b.By, Why: b.Why, At: b.At, Outcome: Running, Origin: b.Origin, Scaled: b.Scaled, Evictable: s.Version >= fourthRelease}
	if s.Version >= thirdRelease {
		in.Source.Transplant = b.Transplant
	}
	if s.Version >= seventhRelease {
		in.Restores, in.Switchover, in.ForOneOff = b.Restores, b.Switchover, b.ForOneOff
	}
	in.Source.Files, in.Packages = map[string][]byte{}, map[string]string{}
	for _, part := range p.Parts {
		maps.Copy(in.Packages, part.Packages)
		if len(part.Schemas) > 0 {
			if in.Schemas == nil {
				in.Schemas = map[string]Schema{}
			}
			maps.Copy(in.Schemas, part.Schemas)
		}
		for name, bytes := range part.Files { // a long file comes in pieces
			in.Source.Files[name] = append(slices.Clip(in.Source.Files[name]), bytes...)
		}
	}
	return withComposeProjectFields(s, in, p)
}

// endGeneration records the first outcome of a generation.
func endGeneration(s *State, system string, number uint64, outcome Outcome) {
	if g, kept := s.Generation(system, number); kept && g.Outcome == "" && s.Version >= seventhRelease {
		g.Outcome = outcome
		s.Gens = s.Gens.Set(SystemKey(system, number), g)
	}
}

// recordFailure keeps the first failure of a generation in the history, which outlasts the instance that has failed.
func recordFailure(s *State, system string, number uint64, why string) {
	if g, kept := s.Generation(system, number); kept && g.Failure == "" && s.Version >= seventhRelease {
		g.Failure = why
		s.Gens = s.Gens.Set(SystemKey(system, number), g)
	}
}

// restoreSuccessOfReplacedIntents corrects the intents that succeeded, and that State before seventhRelease marked as superseded because they were
// replaced during a restart or an adaptation.
func restoreSuccessOfReplacedIntents(s *State) {
	for _, in := range s.Intents.All() {
		for _, number := range []uint64{in.Parent, s.Systems.At(in.System).Settled} {
			if succeeded, _ := s.Intent(in.System, number); succeeded.Outcome == Superseded {
				succeeded.Outcome = Settled
				s.Intents = s.Intents.Set(SystemKey(in.System, number), succeeded)
			}
		}
	}
}

// recordSettledGenerations gives the generations that settled before seventhRelease their outcome, so that a later failover does not hide it.
func recordSettledGenerations(s *State) {
	for _, sys := range s.Systems.All() {
		in, _ := s.Intent(sys.Name, sys.Intent)
		if g, kept := s.Generation(sys.Name, in.Last); kept && in.Outcome == Settled {
			g.Outcome = Settled
			s.Gens = s.Gens.Set(SystemKey(sys.Name, g.Number), g)
		}
	}
}

// addSaver adds an instance that only saves the state of a service where it is, if the service has no instance there.
func addSaver(s *State, spec InstanceSpec, g Generation, at time.Time) {
	saver, needed := Saver(s, spec)
	if !needed {
		return
	}
	r := Instance{InstanceSpec: saver, First: g.Number, Last: g.Number, Obsolete: true, Phase: Stopped, Reason: "its state goes to another node", At: at}
	if n := s.Nodes.At(saver.Node); n.Down {
		r.Phase, r.Reason = Lost, "node "+n.Name+" is down"
	}
	putInstance(s, r)
	s.Specs = s.Specs.Set(r.Key, saver)
	s.ByService = s.ByService.Set(ServiceKey(saver), struct{}{})
}

func setPolicies(s *State, system string, policies map[string]StatePolicy) {
	for _, service := range slices.Sorted(maps.Keys(policies)) {
		key := system + "/" + service
		if p := policies[service]; p.Managed {
			s.Policies = s.Policies.Set(key, p)
		} else {
			retirePolicy(s, key)
		}
	}
}

func (t *tx) retire(key string, last uint64) {
	r, ok := t.s.Instances.Get(key)
	if !ok {
		return
	}
	if g, _ := t.s.Generation(r.System, r.First); r.Phase == Failed && !r.Job && g.Kind == KindAdapt && g.Outcome == "" {
		recordFailure(t.s, r.System, g.Number, r.Service+" failed on "+t.s.NodeName(r.Node)+": "+r.Reason)
	}
	r.Obsolete, r.Last = true, last
	t.setInstance(r)
}

func (t *tx) remember(proposal string, res Result) {
	if t.s.Proposals.Len() >= MaxProposals {
		oldest := ""
		for id, p := range t.s.Proposals.All() {
			if oldest == "" || p.Index < t.s.Proposals.At(oldest).Index {
				oldest = id
			}
		}
		t.s.Proposals = t.s.Proposals.Delete(oldest)
	}
	res.Index = t.index
	t.s.Proposals = t.s.Proposals.Set(proposal, Proposal{Index: t.index, Result: res})
}

func dropPending(s *State, system string) {
	for id, p := range s.Pending.All() {
		if p.Begin.System == system {
			s.Pending = s.Pending.Delete(id)
		}
	}
}

// finish gives the newest intent its outcome. Settling sets the parent: the settled intent that it replaced. For a rollback to X
// it is X's own parent, so that rolling back again goes further back.
func (t *tx) finish(c Finish) Result {
	sys := t.s.Systems.At(c.System)
	in, ok := t.s.Intent(c.System, c.Intent)
	if !ok || sys.Intent != c.Intent || sys.Generation != c.Generation {
		return refuse(ErrStale, "a newer generation exists")
	}
	if c.Outcome == Settled {
		if why := CanSucceed(t.s, c.System); why != "" {
			return refuse(ErrGate, "%s", why)
		}
		if sys.Settled != in.Number {
			pruneRememberedPorts(t.s, c.System)
			endUpdateOfCommands(t.s, c.System)
			in.Parent = t.s.SettledUpdate(c.System)
			if in.Kind == KindRollback || in.Kind == KindAuto {
				target, _ := t.s.Intent(c.System, in.Target)
				in.Parent = target.Parent
			}
		}
		sys.Settled, in.Retries = in.Number, 0
		t.s.Systems = t.s.Systems.Set(sys.Name, sys)
		endGeneration(t.s, c.System, c.Generation, Settled)
		finalizeIngresses(t.s, sys)
		makeSecretsPermanent(t.s, in)
		recordFiles(t.s, in)
	}
	in.Outcome, in.Reason, in.Next, in.Abort = c.Outcome, c.Reason, c.Next, ""
	t.s.Intents = t.s.Intents.Set(SystemKey(in.System, in.Number), in)
	return Result{Generation: sys.Generation, Intent: in.Number}
}

func (t *tx) retry(c Retry) Result {
	sys := t.s.Systems.At(c.System)
	if sys.Generation != c.Generation {
		return refuse(ErrStale, "a newer generation exists")
	}
	again := false
	for _, key := range c.Instances {
		if r, ok := t.s.Instances.Get(key); ok && r.Phase == Failed && r.System == c.System {
			r.Retry, again = r.Retry+1, true
			t.replan(r, "tried again")
		} else if r.RefusesReload() && r.System == c.System {
			again = true
			t.setReloadRefusal(r, "")
		}
	}
	if in, ok := t.s.Intent(c.System, sys.Intent); ok && again {
		in.Retries++
		t.s.Intents = t.s.Intents.Set(SystemKey(in.System, in.Number), in)
	}
	return Result{}
}

func (t *tx) abort(c Abort) Result {
	if p, done := t.s.Proposals.Get(c.Proposal); done {
		return p.Result
	}
	if k := t.s.Tasks.At(c.System); k.IsCopying() {
		k.AbortedBy = c.By
		t.s.Tasks = t.s.Tasks.Set(c.System, k)
		return Result{}
	}
	sys := t.s.Systems.At(c.System)
	in, ok := t.s.Intent(c.System, sys.Intent)
	if !ok || in.Outcome.Final() {
		return refuse(ErrPhase, "nothing is being deployed")
	}
	if in.Kind == KindAuto {
		return refuse(ErrPhase, "a rollback is under way already")
	}
	if sys.Settled == in.Number {
		return refuse(ErrPhase, "nothing is being deployed: what is deployed adapts to a change of nodes")
	}
	in.Abort = c.By
	t.s.Intents = t.s.Intents.Set(SystemKey(in.System, in.Number), in)
	res := Result{Intent: in.Number, Generation: sys.Generation}
	t.remember(c.Proposal, res)
	return res
}
