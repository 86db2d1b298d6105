package drill

import (
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/internal/data/backup"
	"github.com/isonomia-mesh/isonomia/node/secrets"
)

// A node has baseTimeout for a drill, and a second more for each slowestRate bytes, up to maxTimeout.
const (
	baseTimeout = time.Hour
	maxTimeout  = 24 * time.Hour
	slowestRate = 1 << 20
)

// NewOrder returns an order without members for services of a system.
func NewOrder(s *state.State, system string) Order {
	c := s.Cluster
	o := Order{ID: rand.Text(), Version: s.Version, Cluster: state.Cluster{ID: c.ID, StoreKey: c.StoreKey, ServerSQL: c.ServerSQL}, Timeout: baseTimeout}
	o.Names = slices.DeleteFunc(routing.Build(s, routing.Local{}, routing.Table{}).Names, func(n routing.Name) bool {
		return n.Node != "" && n.System != system // the order stays small
	})
	return o
}

// Add appends a member, and the time that its data take.
func (o *Order) Add(m Member) {
	o.Members = append(o.Members, m)
	o.Timeout = min(o.Timeout+time.Duration(m.Snapshot.Size/slowestRate)*time.Second, maxTimeout)
}

// NewMember returns an instance as a member without data and secrets.
func NewMember(s *state.State, r state.InstanceSpec) Member {
	m := Member{Spec: r, Places: []Place{placeOf(s, r)}}
	for _, other := range s.ServiceInstances(r.System, r.Service) {
		if other.Node != r.Node && !other.Obsolete && other.Index == 0 {
			m.Places = append(m.Places, placeOf(s, other.InstanceSpec))
		}
	}
	return m
}

// compose finds the members of the subject's application as it was at the time of a backup.
func (a *attempt) compose(b backup.Backup, subject state.InstanceSpec) error {
	var services []string
	if a.whole = a.cfg.Replica.State().Version >= state.ApplicationVersion; a.whole {
		services = plan.ApplicationOf(a.then, subject.System, subject.Service)
	}
	a.scope = plan.ScopeOfDrill(a.then, subject, services)
	a.members = map[string]Member{}
	incomplete := map[string]string{}
	for _, r := range a.scope.Members() {
		m, err := a.member(b, r)
		switch {
		case err != nil && a.scope.IsOwn(r.Service):
			return fmt.Errorf("%w: %w", errIncomplete, err)
		case err != nil:
			incomplete[r.Service] = fmt.Sprintf("%v: %v", errIncomplete, err)
		case r.Managed && !m.Carried && m.Snapshot.ID == "":
			a.scope.LeftOut[r.Service] = "the backup has no data for this service, so it started empty"
		}
		a.members[r.Service] = m
	}
	a.scope = a.scope.Without(incomplete)
	return a.chooseMoment(b)
}

func (a *attempt) orderFor(scope plan.DrillScope) Order {
	o := NewOrder(a.then, a.subject.System)
	o.Whole = a.whole
	members := scope.Members()
	for i, r := range members {
		m := a.members[r.Service]
		if r.Managed {
			m.Verifier = scope.Verifier(r.Service)
		}
		if r.Service == a.subject.Service {
			o.AfterSubject = len(members) - 1 - i
			o.Verify = m.Verify
		}
		o.Add(m)
	}
	return o
}

// verifyFor returns today's command, unless the backup has another package: that may lack the program, or its tables.
func (a *attempt) verifyFor(r state.InstanceSpec) state.Argv {
	s := a.cfg.Replica.State()
	now := s.Policy(r.System, r.Service).Verify
	then := a.then.Policy(r.System, r.Service).Verify
	if today, _ := plan.DrillSubject(s, r.System, r.Service); now == then || now == "" || r.Spec.Package == today.Spec.Package {
		return now
	}
	a.notef("the backup has an earlier package of %s, so the current verify command did not run", r.Service)
	return then
}

func (a *attempt) member(b backup.Backup, r state.InstanceSpec) (m Member, err error) {
	m = NewMember(a.then, r)
	m.After = append(a.scope.Prerequisites(r.Service), r.Guest)
	m.Visits = a.then.Systems.At(r.System).Visits(r.Service)
	isTested := r.Managed && a.scope.Verifier(r.Service) != ""
	if isTested {
		m.Verify = a.verifyFor(r).Words()
	}
	if slices.ContainsFunc(r.Spec.Packages(), func(tree string) bool { return !slices.Contains(b.Packages, tree) }) {
		return m, fmt.Errorf("the backup is missing a package of %s", r.Service)
	}
	switch snaps := b.SnapshotsOf(r.CustodyKey()); {
	case !r.Managed:
	case len(b.SnapshotsOf(r.Carrier)) > 0:
		m.Carried = true
	case len(snaps) > 0:
		m.Snapshot = snapshotFor(snaps, isTested)
		if m.Keys = a.reader.SnapshotKeys(a.then, r.CustodyKey()); m.Snapshot.Encrypted && len(m.Keys) == 0 {
			return m, fmt.Errorf("the backup is missing the encryption key for the snapshots of %s", r.Service)
		}
	}
	m.Secrets, err = secrets.ValuesOf(a.then, a.reader.ManagersKeys, r)
	return m, err
}

// snapshotFor chooses among a state's snapshots, the newest first. Like a recovery, it passes over imports that nobody
// has restored. Only a store that is tested gets a bad one, so that the drill fails.
func snapshotFor(snaps []state.Snapshot, isTested bool) state.Snapshot {
	i := slices.IndexFunc(snaps, func(x state.Snapshot) bool { return x.Kind().ServesTakeOver() && (isTested || !x.Bad()) })
	return snaps[max(i, 0)]
}

func placeOf(s *state.State, r state.InstanceSpec) Place {
	n := s.Nodes.At(r.Node)
	return Place{Node: n.Name, DataDir: n.Attributes[state.DataAttribute], Ports: r.Spec.Ports, Hosts: slices.Compact([]string{r.Spec.Host, s.ListenHost(r.Node), n.Host})}
}
