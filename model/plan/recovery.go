package plan

import (
	"bytes"
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Recovery plans the first generation of a system that comes from the backup of another cluster.
type Recovery struct {
	State, Old *state.State // of this cluster, and of the backup
	System     string
	Backup     string            // its id
	Snapshots  []state.Snapshot  // that the backup has
	Nodes      map[string]string // as MapNodes returns them
	Holder     string            // id of the node that fetches the snapshots
	// AllowEmpty starts services whose data are not in the backup. Otherwise they are stopped, with their dependents.
	AllowEmpty bool
	Parse      config.Parser
	At         time.Time
}

// RecoveryPlan is the result of a Recovery.
type RecoveryPlan struct {
	Plan     Plan
	Draft    Draft // without its ID and author
	Services []RecoveredService
	Warnings []string
}

// RecoveredService says what becomes of a service.
type RecoveredService struct {
	Name, Type string
	Nodes      []string // ids
	Stopped    bool
	Snapshot   *state.Snapshot // the data that it gets; nil: none
	NoData     bool            // it had managed state, which the backup lacks
	Unplaced   bool
	Notes      []string
}

// recoverer holds a Recovery while it is planned.
type recoverer struct {
	Recovery
	intent   state.Intent
	model    *config.Model // as it was written
	fit      state.Transplant
	compose  Compose
	services map[string]*RecoveredService
}

// Run plans the recovery.
func (r Recovery) Run() (RecoveryPlan, config.Diagnostics) {
	c := &recoverer{Recovery: r, intent: RecoveredIntent(r.Old, r.System, r.Snapshots), services: map[string]*RecoveredService{}}
	c.fit, c.intent.Source.Transplant = r.transplant(c.intent.Source.Transplant), nil
	var diags config.Diagnostics
	if c.model, diags = StoredModel(r.Parse, r.Old, c.intent); diags.HasErrors() {
		return RecoveryPlan{}, diags
	}
	for _, s := range c.model.Services {
		if !slices.Contains(c.intent.Excluded, s.Name) {
			c.services[s.Name] = &RecoveredService{Name: s.Name, Type: s.Type}
		}
	}
	states := c.states()
	old, _ := IntentInstances(r.Old, c.intent)
	c.compose = composeParsed(r.State.WithRecovered(states, r.At), c.intent, nil)
	c.compose.Prefer, c.compose.Halt, c.compose.Restart = r.preferred(old), c.halts(), &Restart{Services: c.doneJobs()}
	for key, held := range c.compose.State.Custody.Prefix(r.System + "/") { // else a schema would seem new, and end the take-over
		_, service, container := state.SplitCustodyKey(key)
		c.compose.Returns = append(c.compose.Returns, state.Return{Service: service, Container: container, Timeline: held.Timeline})
	}
	c.waiveMirror()
	c.waive()
	c.scaleDown()
	c.compose.Model = transplanted(c.model, c.fit)
	m, diags := c.compose.Run()
	if diags = append(diags, ingressConflicts(r.State, r.System, c.model, m)...); diags.HasErrors() {
		return RecoveryPlan{}, diags
	}
	m.Returns = nil
	c.describe(m, old)
	in := c.intent
	in.Source.Transplant = &c.fit
	if r.State.Version < state.ProjectFilesVersion { // a member could not decode the newer fields
		in.Source = state.Source{Files: in.Source.Files, Transplant: in.Source.Transplant}
	}
	out := RecoveryPlan{Plan: Diff(c.compose.State, r.System, m), Warnings: c.warnings(m),
		Draft: Draft{Kind: state.KindRecover, Source: in.Source, Packages: in.Packages, Schemas: in.Schemas, Excluded: in.Excluded, Scaled: c.compose.Scaled,
			Recovered: states, Origin: r.Holder, At: r.At, Why: fmt.Sprintf("generation %d of backup %s", in.Last, r.Backup)}}
	for _, s := range SortedValues(c.services) {
		out.Services = append(out.Services, *s)
	}
	return out, nil
}

// RecoveredIntent returns the intent that a recovery brings back: the settled one, unless a deployment under way may have
// changed the data of the snapshots.
func RecoveredIntent(old *state.State, system string, snaps []state.Snapshot) state.Intent {
	sys := old.Systems.At(system)
	in, ok := old.Intent(system, sys.Settled)
	if !ok || slices.ContainsFunc(snaps, func(x state.Snapshot) bool { return x.System == system && x.Of > in.Last }) {
		in, _ = old.Intent(system, sys.Intent)
	}
	in.System = system
	return in
}

// UsableSnapshots returns those of a component's snapshots that may stand for its data, the best one last. Bad ones count
// only if all are bad. Strays, and imports that nobody has restored, never do.
func UsableSnapshots(snaps []state.Snapshot, component string) (usable []state.Snapshot) {
	for _, x := range snaps {
		if x.CustodyKey() == component && x.Kind().ServesTakeOver() {
			usable = append(usable, x)
		}
	}
	slices.SortFunc(usable, func(a, b state.Snapshot) int { return cmp.Compare(a.Generation, b.Generation) })
	if good := slices.DeleteFunc(slices.Clone(usable), state.Snapshot.Bad); len(good) > 0 {
		return good
	}
	return usable
}

func (s *RecoveredService) note(format string, args ...any) {
	s.Notes = append(s.Notes, fmt.Sprintf(format, args...))
}

// states chooses the snapshots. Those of undeployed services come too, so that deploying one finds its data as it would have.
func (c *recoverer) states() (states []state.RecoveredState) {
	components := map[string]bool{}
	for key := range c.Old.Custody.Prefix(c.System + "/") {
		components[key] = true
	}
	for _, s := range c.services {
		components[state.CustodyKey(c.System, s.Name, s.Type)] = true
	}
	inStep := InStepAmong(c.Old, c.Snapshots, c.System, AfterLoss)
	for _, key := range state.SortedKeys(components) {
		_, name, typ := state.SplitCustodyKey(key)
		r := state.RecoveredState{Component: key, ServerSQL: types.Of(typ).Migrates && c.Old.KeepsServerSQL(key)}
		if c.Old.Custody.Has(key) {
			r.Snapshots = UsableSnapshots(c.Snapshots, key)
			if chosen, ok := inStep[key]; ok {
				r.Snapshots = slices.DeleteFunc(r.Snapshots, func(x state.Snapshot) bool { return x.Generation > chosen.Generation })
			}
			for i := range r.Snapshots {
				x := &r.Snapshots[i]
				x.Node, x.Holders, x.Of, x.Before, x.Timeline, x.Incidental, x.Why = c.Holder, []string{c.Holder}, 1, 0, "", false, "from backup "+c.Backup
				if x.Remote != "" { // it was not fetched
					x.Holders = nil
				}
				x.SecondCopy = false
				x.Contents, x.Volume = state.Contents{}, "" // they are of another log, and a member here may not know the fields
				if c.State.Version < state.ApplicationVersion {
					x.Cut = state.Cut{}
				}
			}
			if ComesInCarrier(c.Old, c.Snapshots, key) {
				r.Carrier = c.Old.Custody.At(key).Carrier
			}
			c.describeData(r)
		} else if s := c.model.Service(name); s != nil && c.Old.ConvertsFrom(key, s.DataVolume()) != "" {
			c.describeData(r)
			c.services[name].note("replicas were being added to or removed from the service when the backup was made: choose an earlier backup")
		}
		if r.ServerSQL || r.Carrier != "" || len(r.Snapshots) > 0 {
			states = append(states, r)
		}
	}
	return states
}

func (c *recoverer) describeData(r state.RecoveredState) {
	_, name, typ := state.SplitCustodyKey(r.Component)
	s := c.services[name]
	if s == nil || s.Type != typ || state.IsMirror(r.Component) || !isManaged(c.model.Service(name)) {
		return
	}
	if r.Carrier != "" {
		_, server, _ := state.SplitCustodyKey(r.Carrier)
		s.note("the service's data is restored as part of %s", server)
		return
	}
	if s.NoData = len(r.Snapshots) == 0; s.NoData {
		s.note("the backup contains none of the service's data")
		return
	}
	s.Snapshot = &r.Snapshots[len(r.Snapshots)-1]
	s.Notes = append(s.Notes, PassedOver(c.Old, c.Snapshots, *s.Snapshot)...)
}

// halts returns the services that were stopped or have no sound data, with their dependents.
func (c *recoverer) halts() map[string]bool {
	var causes []string
	for name, s := range c.services {
		wasStopped := slices.ContainsFunc(c.Old.ServiceInstances(c.System, name), func(r state.Instance) bool { return !r.Obsolete && r.Halted != "" })
		if wasStopped || s.NoData && !c.AllowEmpty || s.Snapshot != nil && s.Snapshot.Bad() {
			causes = append(causes, name)
		}
	}
	halt := map[string]bool{}
	for _, name := range dependents(c.model, causes) {
		if s := c.services[name]; s != nil {
			halt[name], s.Stopped = true, true
		}
	}
	return halt
}

// doneJobs returns the jobs that had run. The others are left out, as in a rollback.
func (c *recoverer) doneJobs() (done []string) {
	for _, job := range SortedValues(c.services) {
		if job.Type != types.Job {
			continue
		}
		runs := c.Old.ServiceInstances(c.System, job.Name)
		i := slices.IndexFunc(runs, func(r state.Instance) bool { return r.Phase == state.Done })
		if i < 0 {
			job.note("the job had not finished when the backup was made, and runs only if you start it")
			continue
		}
		done = append(done, job.Name)
		for _, name := range SortedValues(c.model.Service(job.Name).DependsOn) {
			if s := c.services[name]; s != nil && s.Snapshot != nil && s.Snapshot.At.Before(runs[i].At) {
				job.note("the snapshot of %s is older than the last run of this job: run the job again if necessary", name)
			}
		}
	}
	return done
}

// waiving returns the composition under these waivers.
func (c *recoverer) waiving(waived []state.Waiver) Compose {
	in, fit := c.compose, c.fit
	fit.Waived = waived
	in.Model = transplanted(c.model, fit)
	return in
}

func (c *recoverer) unplaced(waived []state.Waiver) []string {
	return c.waiving(waived).trial().unplaced()
}

// maxWaiverTrials bounds the placements that are tried to find out which waivers are needed.
const maxWaiverTrials = 200

// waive gives up the rules that leave a service without any node.
func (c *recoverer) waive() {
	for _, w := range c.neededWaivers() {
		c.fit.Waived = append(c.fit.Waived, w)
		c.services[w.Service].note("the service's %s cannot be met in this cluster, and is ignored", w.Rule)
	}
}

// neededWaivers keeps as many rules as it can, and limits of resources first.
func (c *recoverer) neededWaivers() []state.Waiver {
	unplaced := c.unplaced(nil)
	if len(unplaced) == 0 {
		return nil
	}
	waived := c.rulesAbout(unplaced)
	least := len(c.unplaced(waived))
	if least >= len(unplaced) {
		return nil
	}
	for _, w := range waived[:min(len(waived), maxWaiverTrials)] {
		if fewer := slices.DeleteFunc(slices.Clone(waived), func(x state.Waiver) bool { return x == w }); len(c.unplaced(fewer)) <= least {
			waived = fewer
		}
	}
	return waived
}

// rulesAbout returns a waiver for each rule that concerns one of the services.
func (c *recoverer) rulesAbout(services []string) (all []state.Waiver) {
	concerned := func(name string) bool { return slices.Contains(services, name) }
	for _, name := range state.SortedKeys(c.services) {
		s, own := c.model.Service(name), concerned(name)
		has := map[state.PlacementRule]bool{
			state.RuleResources:    own && len(s.Needs) > 0,
			state.RulePin:          own && len(c.model.Distribution.Pin[name]) > 0,
			state.RuleConstraint:   own && len(s.Constraints)+len(s.Distinct) > 0,
			state.RuleAntiAffinity: slices.ContainsFunc(s.Apart, func(a config.AntiAffinity) bool { return own || slices.ContainsFunc(a.Services, concerned) }),
		}
		for _, rule := range []state.PlacementRule{state.RuleResources, state.RuleAntiAffinity, state.RuleConstraint, state.RulePin} {
			if has[rule] {
				all = append(all, state.Waiver{Service: name, Rule: rule})
			}
		}
	}
	return all
}

// scaleDown asks for no more instances than fit. Otherwise restores and undeploys, which need all to fit, would be refused.
func (c *recoverer) scaleDown() {
	trial := c.waiving(c.fit.Waived).trial()
	for _, s := range trial.services {
		if n := len(trial.where[s.Name]); n > 0 && n < s.Instances {
			c.compose.Scaled = WithCount(c.compose.Scaled, s.Name, n)
			c.services[s.Name].note("the service is scaled down from %d instances to %d", s.Instances, n)
		}
	}
}

// describe completes the services with their places, or the reasons why they have none.
func (c *recoverer) describe(m Manifest, old []state.InstanceSpec) {
	had := map[string][]int{}
	for _, r := range old {
		had[r.Service] = slices.AppendSeq(had[r.Service], maps.Values(r.Spec.Ports))
	}
	for _, r := range m.Instances {
		if r.Index > 0 { // siblings share their node and their ports
			continue
		}
		s := c.services[r.Service]
		s.Nodes = append(s.Nodes, r.Node)
		for _, port := range state.SortedKeys(r.Spec.Ports) {
			if n := r.Spec.Ports[port]; !slices.Contains(had[r.Service], n) {
				s.note("the service's port %s on %s gets the new number %d", port, c.State.NodeName(r.Node), n)
			}
		}
		if t := types.Of(s.Type); !r.Managed && t.Migrates && len(s.Nodes) == 1 {
			s.note("Isonomia does not manage the service's data, so no backup contains that data")
		}
	}
	why := c.waiving(c.fit.Waived).whyUnplaced()
	for _, name := range state.SortedKeys(why) {
		s := c.services[name]
		s.Unplaced, s.Notes = true, append(s.Notes, why[name]...)
		if s.Stopped {
			c.fit.Stopped = append(c.fit.Stopped, s.Name)
		}
		if len(why[name]) == 0 {
			s.note("the service waits for another service that no node can run")
		}
	}
}

func (c *recoverer) warnings(m Manifest) (all []string) {
	if sys := c.Old.Systems.At(c.System); sys.Settled != sys.Intent {
		all = append(all, fmt.Sprintf("a deployment was in progress when the backup was made; generation %d is restored", c.intent.Last))
	}
	chosen := InStepAmong(c.Old, c.Snapshots, c.System, AfterLoss)
	for _, snap := range SortedValues(chosen) {
		if apart := OutOfStep(c.Old, chosen, snap); len(apart) > 0 {
			all = append(all, fmt.Sprintf("the snapshot of %s was not taken at the same moment as the snapshots of %s", snap.Service, strings.Join(apart, ", ")))
			break
		}
	}
	if e := CheckLoads(c.compose.State, m.Instances, nil); e != nil {
		all = append(all, e.Error())
	}
	for _, node := range state.SortedKeys(c.fit.Attributes) {
		for _, name := range state.SortedKeys(c.fit.Attributes[node]) {
			all = append(all, fmt.Sprintf("node %s is treated as having %s = %q, like the node that it replaces", node, name, c.fit.Attributes[node][name]))
		}
	}
	renames := slices.ContainsFunc(state.SortedKeys(c.Nodes), func(name string) bool { return c.Nodes[name] != name })
	if renames && slices.ContainsFunc(SortedValues(c.intent.Source.Files), func(text []byte) bool { return bytes.Contains(text, []byte("node.name")) }) {
		all = append(all, "the model uses node.name, which now returns the names of the new nodes")
	}
	return all
}
