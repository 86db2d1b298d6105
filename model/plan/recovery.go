package plan

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/plan/inventory"
	"github.com/isonomia-mesh/isonomia/model/plan/transplant"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Recovery plans the first generation of a system that comes from the backup of another cluster.
type Recovery struct {
	State, Old *state.State // the State of this cluster, and the State in the backup
	System     string
	Backup     string            // id of the backup
	Snapshots  []state.Snapshot  // the snapshots in the backup
	Nodes      map[string]string // new node names by old ones, as MapNodes returns them
	Holder     string            // id of the node that fetches the snapshots
	// AllowEmpty starts services whose data is not in the backup. Otherwise they stay stopped, with their dependents.
	AllowEmpty bool
	Files      map[string]state.FilesChoice // the user's choices, by host path
	Parse      config.Parser
	At         time.Time
}

// RecoveryPlan is the result of a Recovery.
type RecoveryPlan struct {
	Plan     diff.Plan
	Draft    diff.Draft // the draft's ID and author are not set yet
	Services []RecoveredService
	Warnings []string
}

// RecoveredService describes the outcome of a recovery for one service.
type RecoveredService struct {
	Name, Type string
	Nodes      []string // ids of the nodes that will run the service
	Stopped    bool
	Snapshot   *state.Snapshot // the snapshot that the service restores, or nil
	NoData     bool            // the service had managed data, but the backup lacks it
	Unplaced   bool
	Notes      []string
}

type recoveryPlanner struct {
	Recovery
	intent     state.Intent
	model      *config.Model // the model as it was written, before it is adapted to this cluster
	adaptation state.Transplant
	compose    Compose
	services   map[string]*RecoveredService
}

// Run plans the recovery.
func (r Recovery) Run() (RecoveryPlan, config.Diagnostics) {
	c := &recoveryPlanner{Recovery: r, intent: RecoveredIntent(r.Old, r.System, r.Snapshots), services: map[string]*RecoveredService{}}
	c.adaptation, c.intent.Source.Transplant = r.mapBackupNodesToCluster(c.intent.Source.Transplant), nil
	var diags config.Diagnostics
	if c.model, diags = StoredModel(r.Parse, r.Old, c.intent); diags.HasErrors() {
		return RecoveryPlan{}, diags
	}
	for _, s := range c.model.Services {
		if !slices.Contains(c.intent.Excluded, s.Name) {
			c.services[s.Name] = &RecoveredService{Name: s.Name, Type: s.Type}
		}
	}
	states := c.chooseSnapshots()
	old, _ := query.IntentInstances(r.Old, c.intent)
	c.compose = composeParsed(r.State.WithRecovered(states, r.At), c.intent, nil)
	c.compose.Prefer, c.compose.Halt, c.compose.Restart = r.instancesOnNewNodes(old), c.servicesToKeepStopped(), &Restart{Services: c.finishedJobs()}
	for key, held := range c.compose.State.Custody.Prefix(r.System + "/") { // Keep each service's data timeline. Otherwise a database's schema would seem new, which would cancel the restore from the snapshot.
		_, service, container := state.SplitCustodyKey(key)
		c.compose.Returns = append(c.compose.Returns, state.Return{Service: service, Container: container, Timeline: held.Timeline})
	}
	c.dropMirrorIfImpossible()
	c.ignoreUnmetPlacementRules()
	c.reduceInstancesToFit()
	c.compose.Model = transplant.Model(c.model, c.adaptation)
	m, diags := c.compose.Run()
	if diags = append(diags, ingressConflicts(r.State, r.System, c.model, m)...); diags.HasErrors() {
		return RecoveryPlan{}, diags
	}
	m.Returns = nil
	c.describePlacement(m, old)
	in := c.intent
	in.Source.Transplant = &c.adaptation
	out := RecoveryPlan{Plan: diff.Diff(c.compose.State, r.System, m), Warnings: c.warnings(m),
		Draft: diff.Draft{Kind: state.KindRecover, Source: in.Source, Packages: in.Packages, Schemas: in.Schemas, Excluded: in.Excluded, Scaled: c.compose.Scaled,
			Recovered: states, Origin: r.Holder, At: r.At, Why: fmt.Sprintf("generation %d of backup %s", in.Last, r.Backup)}}
	for _, s := range query.SortedValues(c.services) {
		out.Services = append(out.Services, *s)
	}
	return out, nil
}

// RecoveredIntent returns the deployment (intent) that a recovery restores: the last successful one, unless a deployment in progress may already have
// changed the data in the snapshots.
func RecoveredIntent(old *state.State, system string, snaps []state.Snapshot) state.Intent {
	sys := old.Systems.At(system)
	in, ok := old.Intent(system, sys.Settled)
	if !ok || slices.ContainsFunc(snaps, func(x state.Snapshot) bool { return x.System == system && x.Of > in.Last }) {
		in, _ = old.Intent(system, sys.Intent)
	}
	in.System = system
	return in
}

func (s *RecoveredService) addNote(format string, args ...any) {
	s.Notes = append(s.Notes, fmt.Sprintf(format, args...))
}

// chooseSnapshots selects the snapshots to restore. It includes those of undeployed services, so that they find their data when they are deployed
// again.
func (c *recoveryPlanner) chooseSnapshots() (states []state.RecoveredState) {
	components := map[string]bool{}
	for key := range c.Old.Custody.Prefix(c.System + "/") {
		components[key] = true
	}
	for _, s := range c.services {
		components[state.CustodyKey(c.System, s.Name, s.Type)] = true
	}
	inStep := snapshots.InStepAmong(c.Old, c.Snapshots, c.System, snapshots.AfterLoss)
	for _, key := range state.SortedKeys(components) {
		_, name, typ := state.SplitCustodyKey(key)
		r := state.RecoveredState{Component: key, ServerSQL: types.Of(typ).Migrates && c.Old.KeepsServerSQL(key)}
		if path := c.Old.PolicyOf(key).HostPath; path != "" {
			r.Files = cmp.Or(c.Files[path], state.FilesUndecided)
		}
		if c.Old.Custody.Has(key) {
			r.Snapshots = snapshots.UsableSnapshots(c.Snapshots, key)
			if chosen, ok := inStep[key]; ok {
				r.Snapshots = slices.DeleteFunc(r.Snapshots, func(x state.Snapshot) bool { return x.Generation > chosen.Generation })
			}
			for i := range r.Snapshots {
				x := &r.Snapshots[i]
				x.Node, x.Holders, x.Of, x.Before, x.Timeline, x.Incidental, x.Why = c.Holder, []string{c.Holder}, 1, 0, "", false, "from backup "+c.Backup
				if x.Remote != "" { // The snapshot stays on the backup remote, so no node holds it.
					x.Holders = nil
				}
				x.SecondCopy = false
				x.Contents, x.Volume = state.Contents{}, "" // clear the fields that refer to the old cluster's log
			}
			if snapshots.ComesInCarrier(c.Old, c.Snapshots, key) {
				r.Carrier = c.Old.Custody.At(key).Carrier
			}
			c.describeRestoredData(r)
		} else if s := c.model.Service(name); s != nil && c.Old.ConvertsFrom(key, s.DataVolume()) != "" {
			c.describeRestoredData(r)
			c.services[name].addNote("replicas were being added to or removed from the service when the backup was made: choose an earlier backup")
		}
		if r.ServerSQL || r.Carrier != "" || len(r.Snapshots) > 0 {
			states = append(states, r)
		}
	}
	return states
}

func (c *recoveryPlanner) describeRestoredData(r state.RecoveredState) {
	_, name, typ := state.SplitCustodyKey(r.Component)
	s := c.services[name]
	if s == nil || s.Type != typ || state.IsMirror(r.Component) || !query.IsManaged(c.model.Service(name)) {
		return
	}
	if r.Carrier != "" {
		_, server, _ := state.SplitCustodyKey(r.Carrier)
		s.addNote("the service's data is restored as part of %s", server)
		return
	}
	if s.NoData = len(r.Snapshots) == 0; s.NoData {
		s.addNote("the backup contains none of the service's data")
		return
	}
	s.Snapshot = &r.Snapshots[len(r.Snapshots)-1]
	s.Notes = append(s.Notes, snapshots.PassedOver(c.Old, c.Snapshots, *s.Snapshot)...)
}

func (c *recoveryPlanner) servicesToKeepStopped() map[string]bool {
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

// finishedJobs returns the jobs that had finished at the time of the backup. The others are left out, as in a rollback.
func (c *recoveryPlanner) finishedJobs() (done []string) {
	for _, job := range query.SortedValues(c.services) {
		if job.Type != types.Job {
			continue
		}
		runs := c.Old.ServiceInstances(c.System, job.Name)
		i := slices.IndexFunc(runs, func(r state.Instance) bool { return r.Phase == state.Done })
		if i < 0 {
			job.addNote("the job had not finished when the backup was made, and runs only if you start it")
			continue
		}
		done = append(done, job.Name)
		for _, name := range query.SortedValues(c.model.Service(job.Name).DependsOn) {
			if s := c.services[name]; s != nil && s.Snapshot != nil && s.Snapshot.At.Before(runs[i].At) {
				job.addNote("the snapshot of %s is older than the last run of this job: run the job again if necessary", name)
			}
		}
	}
	return done
}

func (c *recoveryPlanner) inputIgnoringRules(waived []state.Waiver) Compose {
	in, fit := c.compose, c.adaptation
	fit.Waived = waived
	in.Model = transplant.Model(c.model, fit)
	return in
}

func (c *recoveryPlanner) unplacedIfRulesIgnored(waived []state.Waiver) []string {
	return c.inputIgnoringRules(waived).dryRunPlacement().unplacedServices()
}

// maxRuleRelaxationTrials limits the trial placements that find out which placement rules a recovery must ignore.
const maxRuleRelaxationTrials = 200

func (c *recoveryPlanner) ignoreUnmetPlacementRules() {
	for _, w := range c.minimalRulesToIgnore() {
		c.adaptation.Waived = append(c.adaptation.Waived, w)
		c.services[w.Service].addNote("the service's %s cannot be met in this cluster, and is ignored", w.Rule)
	}
}

// minimalRulesToIgnore returns as few placement rules to ignore as possible. It tries to keep the limits on resources first.
func (c *recoveryPlanner) minimalRulesToIgnore() []state.Waiver {
	unplaced := c.unplacedIfRulesIgnored(nil)
	if len(unplaced) == 0 {
		return nil
	}
	waived := c.candidateRulesToIgnore(unplaced)
	least := len(c.unplacedIfRulesIgnored(waived))
	if least >= len(unplaced) {
		return nil
	}
	for _, w := range waived[:min(len(waived), maxRuleRelaxationTrials)] {
		if fewer := slices.DeleteFunc(slices.Clone(waived), func(x state.Waiver) bool { return x == w }); len(c.unplacedIfRulesIgnored(fewer)) <= least {
			waived = fewer
		}
	}
	return waived
}

func (c *recoveryPlanner) candidateRulesToIgnore(services []string) (all []state.Waiver) {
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

// reduceInstancesToFit reduces each service to the number of instances that fit. Otherwise later restores and undeploys, which need all to fit, would be
// rejected.
func (c *recoveryPlanner) reduceInstancesToFit() {
	trial := c.inputIgnoringRules(c.adaptation.Waived).dryRunPlacement()
	for _, s := range trial.services {
		if n := len(trial.where[s.Name]); n > 0 && n < s.Instances {
			c.compose.Scaled = WithCount(c.compose.Scaled, s.Name, n)
			c.services[s.Name].addNote("the service is scaled down from %d instances to %d", s.Instances, n)
		}
	}
}

// describePlacement records each recovered service's nodes, or the reasons why it has none.
func (c *recoveryPlanner) describePlacement(m diff.Manifest, old []state.InstanceSpec) {
	had := map[string][]int{}
	for _, r := range old {
		had[r.Service] = slices.AppendSeq(had[r.Service], maps.Values(r.Spec.Ports))
	}
	for _, r := range m.Instances {
		if r.Index > 0 { // Instances on the same node share their ports, so the first one is enough.
			continue
		}
		s := c.services[r.Service]
		s.Nodes = append(s.Nodes, r.Node)
		for _, port := range state.SortedKeys(r.Spec.Ports) {
			if n := r.Spec.Ports[port]; !slices.Contains(had[r.Service], n) {
				s.addNote("the service's port %s on %s gets the new number %d", port, c.State.NodeName(r.Node), n)
			}
		}
		for _, name := range snapshots.ReadOnlyHostPaths(r.Spec.Launch, m.Instances) {
			s.addNote("the read-only host path %s is not in the backup: the service starts only once %s has it", name, c.State.NodeName(r.Node))
		}
		if t := types.Of(s.Type); !r.Managed && t.Migrates && len(s.Nodes) == 1 {
			s.addNote("Isonomia does not manage the service's data, so no backup contains that data")
		}
	}
	why := c.inputIgnoringRules(c.adaptation.Waived).explainUnplacedServices()
	for _, name := range state.SortedKeys(why) {
		s := c.services[name]
		s.Unplaced, s.Notes = true, append(s.Notes, why[name]...)
		if s.Stopped {
			c.adaptation.Stopped = append(c.adaptation.Stopped, s.Name)
		}
		if len(why[name]) == 0 {
			s.addNote("the service waits for another service that no node can run")
		}
	}
}

func (c *recoveryPlanner) warnings(m diff.Manifest) (all []string) {
	if sys := c.Old.Systems.At(c.System); sys.Settled != sys.Intent {
		all = append(all, fmt.Sprintf("a deployment was in progress when the backup was made; generation %d is restored", c.intent.Last))
	}
	chosen := snapshots.InStepAmong(c.Old, c.Snapshots, c.System, snapshots.AfterLoss)
	for _, snap := range query.SortedValues(chosen) {
		if apart := snapshots.OutOfStep(c.Old, chosen, snap); len(apart) > 0 {
			all = append(all, fmt.Sprintf("the snapshot of %s was not taken at the same moment as the snapshots of %s", snap.Service, strings.Join(apart, ", ")))
			break
		}
	}
	if e := inventory.CheckLoads(c.compose.State, m.Instances, nil); e != nil {
		all = append(all, e.Error())
	}
	for _, node := range state.SortedKeys(c.adaptation.Attributes) {
		for _, name := range state.SortedKeys(c.adaptation.Attributes[node]) {
			all = append(all, fmt.Sprintf("node %s is treated as having %s = %q, like the node that it replaces", node, name, c.adaptation.Attributes[node][name]))
		}
	}
	renames := slices.ContainsFunc(state.SortedKeys(c.Nodes), func(name string) bool { return c.Nodes[name] != name })
	if renames && c.model.UsesNodeName {
		all = append(all, "the model uses node.name, which now returns the names of the new nodes")
	}
	return all
}
