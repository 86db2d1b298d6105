package diff

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/certs"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Action is what a plan does with an instance.
type Action string

// Values of Action: what a plan can do with an instance.
const (
	ActStart   Action = "start"
	ActStop    Action = "stop"
	ActRestart Action = "restart"
	ActMove    Action = "move"
	ActRetry   Action = "retry"
	ActKeep    Action = "keep"   // appears only in a forecast, not in a plan that is deployed
	ActChange  Action = "change" // the instance is changed, but keeps running
)

// Change is one instance's line in a plan, with the reasons for it.
type Change struct {
	Action  Action
	Service string
	Node    string // id of the node that will run the instance, or that ran it if the instance is stopped
	From    string // id of the node that the instance leaves, if it moves
	Index   *int   // the instance's index among those of its service on the node; nil without per_node
	Reasons []string
	// Pause says why a restart or a move interrupts the service; "" if it does not, and for other actions.
	Pause string
	// PolicyOnly is set if only the service's snapshot policy changes.
	PolicyOnly bool
	// Image describes the change of the service's container image, as in "1.39.16 → 1.39.17". NameImages sets it.
	Image string
}

// ServicesOf returns the sorted names of the services that changes are about.
func ServicesOf(changes []Change) (names []string) {
	for _, c := range changes {
		names = append(names, c.Service)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// SiblingIndex returns the index of a changed instance among the instances of its service on the same node, or 0 if it has no index.
func SiblingIndex(c Change) int {
	if c.Index == nil {
		return 0
	}
	return *c.Index
}

// Plan has the changes from the newest generation to a manifest. It is shown, compared by digest, and turned into commands.
type Plan struct {
	System    string
	Base      uint64
	Digest    string
	Changes   []Change // sorted by service and node
	Added     []state.InstanceSpec
	Gone      []string
	Retry     []string
	Order     []state.Order
	Halts     []state.Halt
	Demands   []state.Demand
	StopRules []state.StopRule
	Rewires   []state.Rewire
	Reserve   []state.Reservation
	Release   []state.Reservation
	Counters  map[string]int
	Policies  map[string]state.StatePolicy // only the snapshot and replication policies that the plan changes, by service name
	Returns   []state.Return
	Moves     int               // number of instances that move to another node
	Warnings  []string          // each needs an action
	Notes     []string          // facts about the change that need no action
	Moved     map[string]string // the reason why a service leaves a node, by MovedKey
	// Ingresses replace the system's current ingresses if IngressChanges is not empty.
	Ingresses      []state.Ingress
	IngressChanges []state.IngressChange
	Reloads        []state.Reload
	// Paths lists the host paths that nodes must check before containers mount them: see JudgePath.
	Paths []PathUse
	// Endangered has the data that the plan can change, if it is that of a deploy or a rollback.
	Endangered map[string]state.SavedData

	nodeBound             []string // see Manifest
	isProjectAfterUpgrade bool     // its Begin may say ChangesNothing
}

// Empty reports whether the plan changes nothing.
func (p Plan) Empty() bool { return p.KeepsServices() && len(p.IngressChanges) == 0 }

// KeepsServices reports whether the plan leaves all services unchanged. It may still change ingresses.
func (p Plan) KeepsServices() bool {
	return len(p.Added)+len(p.Gone)+len(p.Retry)+len(p.Order)+len(p.Halts)+len(p.Demands)+len(p.StopRules)+len(p.Rewires)+len(p.Reloads)+len(p.Reserve)+len(p.Release)+len(p.Policies)+len(p.Returns) == 0
}

// keepsDefinitions reports whether the plan at most starts and stops the instances that exist. A rollback has nothing to undo after it.
func (p Plan) keepsDefinitions() bool {
	p.Retry, p.Halts, p.Demands = nil, nil, nil
	return p.Empty()
}

// instanceSpecsByKey has the instances of a generation by their keys. Its values must not be changed.
type instanceSpecsByKey map[string]*state.InstanceSpec

func (all instanceSpecsByKey) serviceNames() map[string]bool {
	names := make(map[string]bool, len(all))
	for _, r := range all {
		names[r.Service] = true
	}
	return names
}

// Diff returns the plan from the newest generation of a system to a manifest.
func Diff(s *state.State, system string, m Manifest) Plan {
	p := Plan{System: system, Base: s.Systems.At(system).Generation, Digest: m.Digest, Reserve: m.Reserve, Returns: m.Returns, Moves: m.Moves, Warnings: m.Warnings, Notes: m.Notes, Moved: m.Moved, Paths: m.Paths}
	if s.IsUpgraded() { // a node of the latest release cannot read these
		p.isProjectAfterUpgrade, p.nodeBound = m.OfCompose, m.NodeBound
		p.Endangered = timelines.Endangered(s, timelines.Update{System: system, Instances: m.Instances, ConnectsTo: m.ConnectsTo, Policies: m.Policies, IsProject: m.OfCompose})
	}
	now, wanted := make(instanceSpecsByKey, len(m.Instances)), make(instanceSpecsByKey, len(m.Instances))
	for i := range m.Instances {
		wanted[m.Instances[i].Key] = &m.Instances[i]
	}
	for r := range s.SystemRefs(system) {
		if r.Obsolete {
			continue
		}
		if now[r.Key] = &r.InstanceSpec; wanted[r.Key] == nil {
			p.Gone = append(p.Gone, r.Key)
		}
	}
	slices.Sort(p.Gone)
	kept := len(now) - len(p.Gone)
	p.Added = slices.Grow(p.Added, len(m.Instances)-kept)
	for _, r := range m.Instances {
		if now[r.Key] == nil {
			p.Added = append(p.Added, r)
		} else {
			p.addChangesOfKeptInstance(s.Instances.Ref(r.Key), r)
		}
	}
	for _, k := range m.Release {
		p.Release = append(p.Release, s.Reservations.At(k))
	}
	if len(p.Reserve) > 0 {
		p.Counters = m.Counters
	}
	p.Policies = changedPolicies(s, system, m.Policies)
	m.Ingresses = withDefaultHairpin(s, system, m.Ingresses)
	if p.IngressChanges = diffIngresses(s.Systems.At(system).WantedIngresses(), m.Ingresses); len(p.IngressChanges) > 0 {
		p.Ingresses = m.Ingresses
	}
	p.fillChangesWithReasons(s, now, wanted)
	p.ExplainPauses(s, nil)
	p.Notes = slices.Concat(p.Notes, p.hostGatewayNotes(s), p.tooManyDataMovesNotes(wanted), p.idleSnapshotNotes(s, wanted), p.specialRightsNotes(s), p.databaseAdoptionNotes(s),
		p.sharedNetworkNotes(s), p.relayedPortNotes(s, wanted), certs.IssuerNotes(s, p.System, p.Ingresses), p.leftFilesNotes(s, now, wanted))
	p.Warnings = slices.Concat(p.Warnings, sqlRightsWarnings(s, wanted), p.unenforcedLimitWarnings(s), p.plaintextPasswordWarnings(m.OfCompose), p.unclosablePortWarnings(s, wanted), p.ingressWarnings(s), p.missingStaticFilesWarnings(s, m), p.lostAuthServiceWarnings(s, m), p.reassignedPortWarnings(s))
	return p
}

// addChangesOfKeptInstance records what changes for an instance that is in both generations.
func (p *Plan) addChangesOfKeptInstance(old *state.Instance, r state.InstanceSpec) {
	if why, failed := old.Failure(); failed && !(r.Job && r.Halted != "") {
		p.Retry = append(p.Retry, r.Key)
		p.Changes = append(p.Changes, Change{Action: ActRetry, Service: r.Service, Node: r.Node, Index: r.ShownIndex(), Reasons: []string{"it failed: " + why}})
	}
	if !slices.Equal(old.After, r.After) || !slices.Equal(old.StartIfUnready, r.StartIfUnready) {
		p.Order = append(p.Order, state.Order{Instance: r.Key, After: r.After, StartIfUnready: r.StartIfUnready})
	}
	if (old.Halted != "") != (r.Halted != "") {
		p.addRequestedStopOrStart(r)
	}
	if !query.SameJSON(old.OnDemand, r.OnDemand) {
		p.addOnDemandChange(r)
	}
	p.addStopRuleChange(old.Update, r)
	p.addNetworkChanges(old.InstanceSpec, r)
	p.addSettingsReload(old.InstanceSpec, r)
}

// tooManyDataMovesNotes returns a note if the plan moves the data of more services than may move at the same time.
func (p *Plan) tooManyDataMovesNotes(wanted instanceSpecsByKey) []string {
	moves, to := 0, map[string]int{}
	stateful := map[string]bool{}
	for _, r := range wanted {
		if r.HasSnapshots() && !r.OnMirror() {
			stateful[r.Service] = true
		}
	}
	most := 0
	for _, c := range p.Changes {
		if c.Action == ActMove && stateful[c.Service] {
			moves++
			to[c.Node]++
			most = max(most, to[c.Node])
		}
	}
	limit := cmp.Or(p.Moves, state.MovesAtOnce)
	if moves <= limit && most <= min(limit, state.MovesPerNode) {
		return nil
	}
	return []string{fmt.Sprintf("the data of %d services moves to other nodes: at most %d moves run at the same time, and at most %d to the same node", moves, limit, min(limit, state.MovesPerNode))}
}

// changedPolicies returns the policies that differ from State. A removed policy is returned as the zero policy.
func changedPolicies(s *state.State, system string, wanted map[string]state.StatePolicy) map[string]state.StatePolicy {
	out := map[string]state.StatePolicy{}
	for key, was := range s.Policies.Prefix(system + "/") {
		if service := strings.TrimPrefix(key, system+"/"); was.Managed && !wanted[service].Managed {
			out[service] = state.StatePolicy{}
		}
	}
	for service, p := range wanted {
		if p.Managed && s.Previews.At(system).IsTemporary() {
			p.NotOffsite = true
		}
		if s.Policies.At(system+"/"+service) != p {
			out[service] = p
		}
	}
	return out
}

// fillChangesWithReasons fills p.Changes. It pairs removed with added instances of the same service, and gives the reason for each change.
func (p *Plan) fillChangesWithReasons(s *state.State, now, wanted instanceSpecsByKey) {
	had, has := now.serviceNames(), wanted.serviceNames()
	gone := map[string][]*state.InstanceSpec{}
	for _, k := range p.Gone {
		gone[now[k].Service] = append(gone[now[k].Service], now[k])
	}
	refilled := map[state.Slot]bool{}
	for _, r := range p.Added {
		refilled[r.Slot()] = true
	}
	for _, r := range p.Added {
		old, paired := TakePredecessor(gone, r, refilled)
		c := Change{Service: r.Service, Node: r.Node, Index: r.ShownIndex()}
		switch {
		case !paired && r.OnDemand != nil:
			c.Action, c.Reasons = ActStart, []string{p.describeInitialData(s, r), describeWhenInstanceRuns(r.OnDemand)}
		case !paired:
			c.Action, c.Reasons = ActStart, []string{p.describeInitialData(s, r)}
			if had[r.Service] {
				c.Reasons = []string{"one more instance"}
			}
			if had[r.Service] && r.Halted != "" {
				c.Action, c.Reasons = ActChange, []string{"one more instance, which stays stopped until you start the service"}
			}
		case old.Node == r.Node:
			c.Action, c.Reasons = ActRestart, p.describeInstanceDifferences(s, *old, r, now, wanted)
		default:
			c.Action, c.From, c.Reasons = ActMove, old.Node, []string{p.ReasonForLeaving(s, old.Service, old.Node)}
			if how := describeDataMove(s, *old, r); how != "" && (r.Replicates || r.Carrier != "") && c.Reasons[0] == nodeNotAllowedReason(s, old.Node) {
				c.Reasons[0] = how // replace the default reason, because a user or a failover may have moved the database server
			} else if how != "" {
				c.Reasons = append(c.Reasons, how)
			} else if r.Mirrored && c.Reasons[0] == nodeNotAllowedReason(s, old.Node) {
				c.Reasons[0] = "it moves with the mirrored disk that stores its data"
			}
			if old.Spec.Timeline != r.Spec.Timeline || s.Custody.At(r.CustodyKey()).TakingOver() {
				c.Reasons = append(c.Reasons, p.describeReplacedData(s, *old, r))
			}
		}
		if t := types.Of(r.Spec.Type); !paired && t.HasLogin() {
			c.Reasons = append(c.Reasons, fmt.Sprintf("its database is named %q", t.Database(r.Service, r.Spec.Settings)))
		}
		if !paired && query.MajorVersion(r) != 0 {
			c.Reasons = append(c.Reasons, fmt.Sprintf("PostgreSQL %d", query.MajorVersion(r)))
		}
		p.Changes = append(p.Changes, c)
	}
	for _, service := range state.SortedKeys(gone) {
		why := reasonRemovedFromModel
		if has[service] {
			why = "one instance less"
		} else if i := slices.IndexFunc(p.Added, func(r state.InstanceSpec) bool { return r.DataVolume() == service }); i >= 0 {
			why = "its data goes to " + p.Added[i].Service + ", which stores the data itself from now on"
		}
		for _, r := range gone[service] {
			p.Changes = append(p.Changes, Change{Action: ActStop, Service: service, Node: r.Node, Index: r.ShownIndex(), Reasons: []string{why}})
		}
	}
	p.addPolicyChanges(s, wanted)
	slices.SortStableFunc(p.Changes, func(a, b Change) int {
		if a.Service != b.Service {
			return strings.Compare(a.Service, b.Service)
		}
		return cmp.Or(strings.Compare(s.NodeName(a.Node), s.NodeName(b.Node)), cmp.Compare(SiblingIndex(a), SiblingIndex(b)))
	})
}

// TakePredecessor removes and returns the old instance that r replaces: the one with r's node and index, or else one with r's index that has no
// successor.
func TakePredecessor(gone map[string][]*state.InstanceSpec, r state.InstanceSpec, refilled map[state.Slot]bool) (*state.InstanceSpec, bool) {
	instances := gone[r.Service]
	i := slices.IndexFunc(instances, func(o *state.InstanceSpec) bool { return o.Slot() == r.Slot() })
	for k, o := range slices.Backward(instances) {
		if i < 0 && o.Index == r.Index && !refilled[o.Slot()] {
			i = k
		}
	}
	if i < 0 {
		return nil, false
	}
	old := instances[i]
	gone[r.Service] = slices.Delete(instances, i, i+1)
	return old, true
}

// ReasonForLeaving returns why a service leaves a node.
func (p *Plan) ReasonForLeaving(s *state.State, service, node string) string {
	n, member := s.Nodes.Get(node)
	switch {
	case !member || n.Removed:
		return fmt.Sprintf("node %s was removed", s.NodeName(node))
	case n.Down:
		return fmt.Sprintf("node %s is down", n.Name)
	case n.Draining:
		return fmt.Sprintf("node %s is drained", n.Name)
	}
	if why := p.Moved[MovedKey(service, node)]; why != "" {
		return fmt.Sprintf("it cannot stay on %s: %s", n.Name, why)
	}
	return nodeNotAllowedReason(s, node)
}

func nodeNotAllowedReason(s *state.State, node string) string {
	return fmt.Sprintf("node %s may not run the service any more", s.NodeName(node))
}

// reasonRemovedFromModel is the default reason for stopping all instances of a service: see StopsBecause.
const reasonRemovedFromModel = "the service is not in the model any more"

// StopsBecause replaces the reason of each change that stops a service completely.
func (p *Plan) StopsBecause(why func(Change) string) {
	for i, c := range p.Changes {
		if c.Action == ActStop && slices.Equal(c.Reasons, []string{reasonRemovedFromModel}) {
			p.Changes[i].Reasons = []string{why(c)}
		}
	}
}

// reasonOtherSettingsChanged is the reason shown in a plan for changes of instance fields that have no message of their own.
const reasonOtherSettingsChanged = "its runtime settings changed"

func (p *Plan) describeInstanceDifferences(s *state.State, a, b state.InstanceSpec, now, wanted instanceSpecsByKey) []string {
	if named := p.describeKnownFieldChanges(s, a, b, now, wanted); len(named) > 0 {
		return named
	}
	return []string{reasonOtherSettingsChanged}
}

func (p *Plan) describeKnownFieldChanges(s *state.State, a, b state.InstanceSpec, now, wanted instanceSpecsByKey) []string {
	var out []string
	add := func(format string, args ...any) { out = append(out, fmt.Sprintf(format, args...)) }
	x, y := query.SpecWithoutCarrierSettings(a), query.SpecWithoutCarrierSettings(b)
	switch {
	case a.Carrier != b.Carrier && b.Managed:
		return []string{describeDataMove(s, a, b)}
	case b.IsImageServer() && !a.Replicates:
		return []string{"the service gets replicas, and is down while its data is copied"}
	case a.IsImageServer() && !b.Replicates:
		return []string{"the service's replicas are removed, and the service is down while its data is copied"}
	case a.Replicates != b.Replicates:
		return []string{"its type changed to " + y.Type}
	}
	if x.Package != y.Package {
		add(PackageChanged)
	}
	for _, k := range query.ChangedKeys(x.Uses, y.Uses) {
		out = append(out, describeUsedPackageChange(s, b.System, k, x.Uses[k], y.Uses[k]))
	}
	if !slices.Equal(x.Command, y.Command) {
		add("its command changed")
	}
	for _, k := range query.ChangedKeys(x.Env, y.Env) {
		if k == query.IndexVariable && a.PerNode != b.PerNode {
			add("the number of instances on each node changed")
			continue
		}
		add("env %s changed", k)
	}
	for _, k := range query.ChangedKeys(x.Files, y.Files) {
		add("file %s changed", k)
	}
	for _, k := range query.ChangedKeys(x.Settings, y.Settings) {
		if typ := types.Of(b.Spec.Type); typ.HasMajor() && k == typ.Major.String() {
			add("its version changed to %s", y.Settings[k])
			continue
		}
		out = append(out, describeSettingChange(a, b, k))
	}
	out = withSecretChanges(out, x, y)
	for _, k := range query.ChangedKeys(x.Ports, y.Ports) {
		add("port %s: %s", k, describePortNumberChange(x.Ports[k], y.Ports[k]))
	}
	if !slices.Equal(x.IDs, y.IDs) {
		add("its ids changed")
	}
	if !maps.Equal(x.Sockets, y.Sockets) {
		add("its Unix sockets changed")
	}
	if x.Host != y.Host {
		add("the address of %s changed from %s to %s", s.NodeName(b.Node), x.Host, y.Host)
	}
	if !query.SameJSON(x.Health, y.Health) {
		add("its health check changed")
	}
	if x.Launch.Mounts == y.Launch.Mounts && x.Launch.Container.NodeOwners != y.Launch.Container.NodeOwners {
		add("the user ids that the container uses in mounted host paths changed")
		x.Launch.Container.NodeOwners = y.Launch.Container.NodeOwners
	}
	for _, reason := range describeAndCopyAccessChanges(&x.Launch.Container, y.Launch.Container) {
		add("%s", reason)
	}
	if a.Mirrored != b.Mirrored {
		add("mirror changed to %v", b.Mirrored)
		x.Launch.Binds = MirroredBinds(x.Launch.Binds)
		y.Launch.Binds = MirroredBinds(y.Launch.Binds)
	}
	if x.Launch.Binds != y.Launch.Binds {
		add("its volumes or mounts changed")
		x.Launch.Binds = y.Launch.Binds
	}
	if x.Launch.Logging != y.Launch.Logging {
		add("its log driver changed")
		x.Launch.Logging = y.Launch.Logging
	}
	isRecreated := x.Launch.Container.Layer != y.Launch.Container.Layer
	x.Launch.Container.Layer = y.Launch.Container.Layer
	if x.User != y.User || x.UID != y.UID || x.Dir != y.Dir || x.Grace != y.Grace || x.StartWait != y.StartWait || x.Launch != y.Launch || a.Managed != b.Managed {
		add(reasonOtherSettingsChanged)
	}
	if a.Exclusive != b.Exclusive && a.Managed == b.Managed {
		add("exclusive changed to %v", b.Exclusive)
	}
	for _, k := range query.ChangedKeys(x.Scopes, y.Scopes) {
		if x.Ports[k] == y.Ports[k] {
			add("the way in which port %s is assigned changed", k)
		}
	}
	if !maps.Equal(a.Needs, b.Needs) {
		add("its resources changed")
	}
	stays := slices.ContainsFunc(p.Returns, func(r state.Return) bool { return r.Service == b.Service && r.Stays })
	switch {
	case stays && y.Schema != nil:
		out = append(out, describeMigrations(a, b))
	case x.Timeline != y.Timeline:
		out = append(out, p.describeReplacedData(s, a, b))
	}
	if out = append(out, describeDependencyChanges(a, b, now, wanted)...); len(out) == 0 && x.Restarted != y.Restarted {
		out = []string{"it is restarted"}
		if isRecreated {
			out = []string{"the container is recreated, without the files that it has outside its volumes"}
		}
	}
	return append(out, describeNetworkChanges(a, b)...)
}

// describeUsedPackageChange says how a package that an instance uses has changed, from one tree to another. In a Compose project such a package
// is a read-only mount, which people see under its label.
func describeUsedPackageChange(s *state.State, system, name, from, to string) string {
	in, _ := s.Intent(system, s.Systems.At(system).Intent)
	switch {
	case !query.IsComposeProject(in.Source):
		return "the package " + name + ", which the service uses, changed"
	case from == "":
		return "the package " + name + " was added"
	case to == "":
		return "the package " + name + " was removed"
	}
	return "the package " + name + " changed"
}

func describePortNumberChange(a, b int) string {
	switch {
	case a == 0:
		return fmt.Sprintf("new, %d", b)
	case b == 0:
		return fmt.Sprintf("%d is released", a)
	}
	return fmt.Sprintf("%d instead of %d", b, a)
}

func describeDependencyChanges(a, b state.InstanceSpec, now, wanted instanceSpecsByKey) []string {
	a.DependsOn, b.DependsOn = dependenciesToCompare(a, b, now), dependenciesToCompare(b, a, wanted)
	was := func(on string) string { return query.DependencyService(on, now[on]) }
	is := func(on string) string { return query.DependencyService(on, wanted[on]) }
	var out []string
	had := map[string]bool{}
	for _, on := range a.DependsOn {
		had[was(on)] = true
	}
	for _, on := range b.DependsOn {
		if slices.Contains(a.DependsOn, on) {
			continue
		}
		dep := is(on)
		if had[dep] || had[""] { // a finished job may depend on an instance that no longer exists
			out = append(out, fmt.Sprintf("%s, which it depends on, is replaced", dep))
		} else {
			out = append(out, "it depends on "+dep+" now")
		}
	}
	for _, on := range a.DependsOn {
		dep := was(on)
		if dep != "" && !slices.ContainsFunc(b.DependsOn, func(n string) bool { return is(n) == dep }) {
			out = append(out, "it does not depend on "+dep+" any more")
		}
	}
	return out
}

// Draft has what a generation needs besides its plan: its author, its reason and its source.
type Draft struct {
	ID       string // identifies the proposed generation in the Raft log
	Kind     string
	Source   state.Source
	Packages map[string]string
	Schemas  map[string]state.Schema // the databases' schemas, as in plan.Compose
	Excluded []string
	Target   uint64 // for a rollback: the number of the deployment (intent) to return to
	Intent   uint64 // for an automatic adaptation or an operator's adjustment: the deployment (intent) that it belongs to
	Scaled   map[string]int
	By, Why  string
	At       time.Time
	Origin   string
	Ending   state.Outcome
	Reason   string
	Failed   state.Fault
	// Recovered lists the volumes and databases that a recovery (state.KindRecover) restores from a backup.
	Recovered []state.RecoveredState
	// Secrets and WithdrawsSecrets are as in state.Part and state.Begin.
	Secrets          []state.SetSecret
	WithdrawsSecrets bool
	// RestoresSecrets, KeepsRunning, Restores, Switchover, ForOneOff and AcceptsExits are as in state.Begin.
	RestoresSecrets map[string]uint64
	KeepsRunning    bool
	Restores        bool
	Switchover      bool
	ForOneOff       bool
	AcceptsExits    bool
	// StopTimeout is as in state.Generation.
	StopTimeout time.Duration
	// NoSnapshot lets a new image or package start even if the data that it can change gets no snapshot.
	NoSnapshot bool
	// Task is as in state.Begin.
	Task *state.Task
}

// PartBytes limits the encoded size of a state.Part, which is one Raft log entry of a deployment.
const PartBytes = 256 << 10

// Commands returns the Raft commands that deploy the plan: a Begin, enough Parts to keep each below PartBytes, and a Commit.
func (p Plan) Commands(pr Draft) []state.Command {
	begin := state.Begin{Proposal: pr.ID, System: p.System, Base: p.Base, Kind: pr.Kind, Excluded: pr.Excluded,
		Target: pr.Target, Intent: pr.Intent, By: pr.By, Why: pr.Why, At: pr.At, Origin: pr.Origin, Digest: p.Digest,
		Ending: pr.Ending, Reason: pr.Reason, Failed: pr.Failed, Moves: p.Moves, Scaled: pr.Scaled, Transplant: pr.Source.Transplant,
		WithdrawsSecrets: pr.WithdrawsSecrets, RestoresSecrets: pr.RestoresSecrets, KeepsRunning: pr.KeepsRunning, Restores: pr.Restores,
		Switchover: pr.Switchover, StopTimeout: pr.StopTimeout, ForOneOff: pr.ForOneOff, AcceptsExits: pr.AcceptsExits, Task: pr.Task, NodeBound: p.nodeBound,
		Format: pr.Source.Format, Project: pr.Source.Project, Labels: pr.Source.Labels, VolumeNames: pr.Source.VolumeNames, Declared: pr.Source.Declared}
	s := planPartSplitter{id: pr.ID, cur: state.Part{Proposal: pr.ID}}
	s.addPlanChanges(p)
	s.addIngressChanges(p)
	if pr.Kind == state.KindDeploy || pr.Kind == state.KindRollback {
		begin.ChangesNothing = p.keepsDefinitions() && p.isProjectAfterUpgrade
		s.addEndangered(p.Endangered, pr.Kind == state.KindDeploy && !pr.NoSnapshot)
	}
	for _, name := range state.SortedKeys(pr.Source.Files) {
		s.addSourceFile(name, pr.Source.Files[name])
	}
	for _, name := range state.SortedKeys(pr.Packages) {
		s.addPackage(name, pr.Packages[name])
	}
	for _, name := range state.SortedKeys(pr.Source.Images) {
		s.addImageVersion(name, pr.Source.Images[name])
	}
	for _, name := range state.SortedKeys(pr.Schemas) {
		s.reserveBytesInPart(query.EncodedSize(pr.Schemas[name]) + len(name))
		if s.cur.Schemas == nil {
			s.cur.Schemas = map[string]state.Schema{}
		}
		s.cur.Schemas[name] = pr.Schemas[name]
	}
	for _, name := range state.SortedKeys(p.Policies) {
		s.addDataPolicy(name, p.Policies[name])
	}
	for _, c := range pr.Secrets {
		s.reserveBytesInPart(query.EncodedSize(c))
		s.cur.Secrets = append(s.cur.Secrets, c)
	}
	for _, r := range pr.Recovered {
		s.reserveBytesInPart(query.EncodedSize(r))
		s.cur.Recovered = append(s.cur.Recovered, r)
	}
	for _, r := range p.Returns {
		s.reserveBytesInPart(query.EncodedSize(r))
		s.cur.Returns = append(s.cur.Returns, r)
	}
	for _, r := range p.Added {
		s.reserveBytesInPart(query.EncodedSize(r))
		s.cur.Added = append(s.cur.Added, r)
	}
	s.finishCurrentPart()
	out := []state.Command{begin}
	for _, part := range s.parts {
		out = append(out, part)
	}
	return append(out, state.Commit{Proposal: pr.ID, Parts: len(s.parts)})
}

// planPartSplitter distributes a plan over state.Part commands of at most PartBytes each.
type planPartSplitter struct {
	id    string
	parts []state.Part
	cur   state.Part
	size  int
}

// partSizeMarginBytes is left free in each state.Part, for its fixed fields and for size estimates that are too low.
const partSizeMarginBytes = 4 << 10

func (s *planPartSplitter) reserveBytesInPart(n int) {
	if s.size > 0 && s.size+n > PartBytes-partSizeMarginBytes {
		s.finishCurrentPart()
	}
	s.size += n
}

// addPlanChanges adds all of a plan's changes to the Part commands, except new instances, data policies and snapshot restores.
func (s *planPartSplitter) addPlanChanges(p Plan) {
	for _, k := range p.Gone {
		s.reserveBytesInPart(len(k) + 4)
		s.cur.Gone = append(s.cur.Gone, k)
	}
	for _, k := range p.Retry {
		s.reserveBytesInPart(len(k) + 4)
		s.cur.Retry = append(s.cur.Retry, k)
	}
	for _, o := range p.Order {
		s.reserveBytesInPart(query.EncodedSize(o))
		s.cur.Order = append(s.cur.Order, o)
	}
	for _, h := range p.Halts {
		s.reserveBytesInPart(query.EncodedSize(h))
		s.cur.Halts = append(s.cur.Halts, h)
	}
	for _, d := range p.Demands {
		s.reserveBytesInPart(query.EncodedSize(d))
		s.cur.Demands = append(s.cur.Demands, d)
	}
	for _, r := range p.StopRules {
		s.reserveBytesInPart(query.EncodedSize(r))
		s.cur.StopRules = append(s.cur.StopRules, r)
	}
	for _, w := range p.Rewires {
		s.reserveBytesInPart(query.EncodedSize(w))
		s.cur.Rewires = append(s.cur.Rewires, w)
	}
	for _, r := range p.Reloads {
		s.reserveBytesInPart(query.EncodedSize(r))
		s.cur.Reloads = append(s.cur.Reloads, r)
	}
	for _, r := range p.Release {
		s.reserveBytesInPart(len(r.Key()) + 4)
		s.cur.Release = append(s.cur.Release, r.Key())
	}
	for _, r := range p.Reserve {
		s.reserveBytesInPart(query.EncodedSize(r))
		s.cur.Reserve = append(s.cur.Reserve, r)
	}
	for _, k := range state.SortedKeys(p.Counters) {
		s.reserveBytesInPart(len(k) + 16)
		if s.cur.Counters == nil {
			s.cur.Counters = map[string]int{}
		}
		s.cur.Counters[k] = p.Counters[k]
	}
}

// addSourceFile splits a file into pieces that fit into Part commands, at most one piece per Part. State.Apply joins the pieces in order.
func (s *planPartSplitter) addSourceFile(name string, content []byte) {
	for first := true; first || len(content) > 0; first = false {
		n := min(len(content), PartBytes/2)
		s.reserveBytesInPart(len(name) + n + 16)
		if _, have := s.cur.Files[name]; have {
			s.finishCurrentPart()
			s.size = len(name) + n + 16
		}
		if s.cur.Files == nil {
			s.cur.Files = map[string][]byte{}
		}
		s.cur.Files[name], content = content[:n:n], content[n:]
	}
}

func (s *planPartSplitter) addPackage(service, tree string) {
	s.reserveBytesInPart(len(service) + len(tree) + 8)
	if s.cur.Packages == nil {
		s.cur.Packages = map[string]string{}
	}
	s.cur.Packages[service] = tree
}

func (s *planPartSplitter) addImageVersion(key string, version state.ImageVersion) {
	s.reserveBytesInPart(len(key) + query.EncodedSize(version))
	if s.cur.Images == nil {
		s.cur.Images = map[string]state.ImageVersion{}
	}
	s.cur.Images[key] = version
}

func (s *planPartSplitter) addDataPolicy(service string, p state.StatePolicy) {
	s.reserveBytesInPart(len(service) + len(p.Verify) + 40)
	if s.cur.Policies == nil {
		s.cur.Policies = map[string]state.StatePolicy{}
	}
	s.cur.Policies[service] = p
}

func (s *planPartSplitter) addEndangered(all map[string]state.SavedData, mayRequire bool) {
	for _, component := range state.SortedKeys(all) {
		saved := all[component]
		saved.Required = saved.Required && mayRequire
		s.reserveBytesInPart(len(component) + query.EncodedSize(saved))
		if s.cur.Saved == nil {
			s.cur.Saved = map[string]state.SavedData{}
		}
		s.cur.Saved[component] = saved
	}
}

func (s *planPartSplitter) finishCurrentPart() {
	s.cur.Number = len(s.parts)
	s.parts = append(s.parts, s.cur)
	s.cur, s.size = state.Part{Proposal: s.id}, 0
}

// describeTakeOver describes the data that instance r starts with, if r takes over from a failed (fenced) node.
func describeTakeOver(s *state.State, r state.InstanceSpec, from string) (string, bool) {
	c := s.Custody.At(r.CustodyKey())
	if !r.Managed || c.Snapshot == "" || c.Timeline != r.Spec.Timeline || !state.WasTakenOver(c.Timeline) {
		return "", false
	}
	snap, ok := s.NewestSnapshot(r.CustodyKey(), func(x state.Snapshot) bool { return x.ID == c.Snapshot && x.Timeline != c.Timeline })
	if !ok {
		return "the service continues from a snapshot", true
	}
	return snapshots.GoesOnFrom(s, snap, from), true
}

// PastChange describes an instance's change in an earlier generation. It compares only specs, since nodes and data owners have changed. old may be
// nil.
func PastChange(s *state.State, old *state.InstanceSpec, r state.InstanceSpec) Change {
	if old == nil {
		return Change{Action: ActStart, Service: r.Service, Node: r.Node, Index: r.ShownIndex()}
	}
	c, before := Change{Action: ActRestart, Service: r.Service, Node: r.Node, Index: r.ShownIndex()}, *old
	if old.Node != r.Node {
		c.Action, c.From = ActMove, old.Node
		before.Spec.Host, before.Spec.Restarted = r.Spec.Host, r.Spec.Restarted
	}
	switch {
	case !query.SameJSON(old.Spec.Schema, r.Spec.Schema):
		c.Reasons = []string{"its schema changed"}
	case old.Spec.Timeline != r.Spec.Timeline:
		c.Reasons = []string{"the service continues with different data, for example from a snapshot"}
	}
	before.Spec.Timeline = r.Spec.Timeline
	dependencies := instanceSpecsByKey{}
	for _, key := range slices.Concat(old.DependsOn, r.DependsOn) {
		dependencies[key] = s.Specs.Ref(key)
	}
	c.Reasons = append(c.Reasons, new(Plan).describeKnownFieldChanges(s, before, r, dependencies, dependencies)...)
	if len(c.Reasons) == 0 && c.Action == ActRestart {
		c.Reasons = []string{reasonOtherSettingsChanged}
	}
	return c
}

// PackageChanged is the reason in a plan for an instance whose package or image has changed.
const PackageChanged = "its package changed"

func describeMigrations(a, b state.InstanceSpec) string {
	was, is := 0, *b.Spec.Schema
	if a.Spec.Schema != nil {
		was = a.Spec.Schema.Count
	}
	if n := is.Count - was; n > 1 {
		return fmt.Sprintf("%d migrations run, up to %s; a snapshot of its data is taken first", n, is.Last)
	}
	return fmt.Sprintf("migration %s runs; a snapshot of its data is taken first", is.Last)
}
