package drill

import (
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/model/drills"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/security/secrets"
)

// A drill's timeout is baseDrillTimeout plus one second per minRestoreBytesPerSecond bytes of data, and at most maxDrillTimeout.
const (
	baseDrillTimeout         = time.Hour
	maxDrillTimeout          = 24 * time.Hour
	minRestoreBytesPerSecond = 1 << 20
)

// NewOrder returns an empty Order, the request with which a node runs a restore drill of a system. Add puts the system's services into it.
func NewOrder(s *state.State, system string) Order {
	c := s.Cluster
	o := Order{ID: rand.Text(), Version: s.Version, Cluster: state.Cluster{ID: c.ID, StoreKey: c.StoreKey, ServerSQL: c.ServerSQL}, Timeout: baseDrillTimeout}
	o.Names = slices.DeleteFunc(routing.Build(s, routing.Local{}, routing.Table{}).Names, func(n routing.Name) bool {
		return n.Node != "" && n.System != system // leave out other systems' per-node DNS names, to keep the drill request small
	})
	return o
}

// Add appends a service to the order, and extends the timeout by the time needed to restore its data.
func (o *Order) Add(m Member) {
	o.Members = append(o.Members, m)
	o.Timeout = min(o.Timeout+time.Duration(m.Snapshot.Size/minRestoreBytesPerSecond)*time.Second, maxDrillTimeout)
}

// NewMember describes a service instance for a drill order. The caller adds its snapshot and secrets.
func NewMember(s *state.State, r state.InstanceSpec) Member {
	m := Member{Spec: r, Places: []Place{productionAddresses(s, r)}, Addresses: s.ContainerAddresses(r)}
	for _, other := range s.ServiceInstances(r.System, r.Service) {
		if other.Node != r.Node && !other.Obsolete && other.Index == 0 {
			m.Places = append(m.Places, productionAddresses(s, other.InstanceSpec))
		}
	}
	return m
}

// collectApplicationServices finds the services that made up the tested service's application when the backup was made.
func (a *drillRun) collectApplicationServices(subject state.InstanceSpec) error {
	services := query.ApplicationOf(a.backupState, subject.System, subject.Service)
	a.scope = drills.ScopeOfDrill(a.backupState, subject, services)
	a.members = map[string]Member{}
	incomplete := map[string]string{}
	chosen := snapshotsToRestore(a.cfg.Replica.State(), snapshots.RestoreSource{State: a.backupState, System: subject.System, Snapshots: a.contents.Snapshots})
	for _, r := range a.scope.Members() {
		m, err := a.serviceFromBackup(r, chosen)
		switch {
		case err != nil && a.scope.IsOwn(r.Service):
			return fmt.Errorf("%w: %w", errIncompleteBackup, err)
		case err != nil:
			incomplete[r.Service] = fmt.Sprintf("%v: %v", errIncompleteBackup, err)
		case r.Managed && !m.Carried && m.Snapshot.ID == "":
			a.scope.LeftOut[r.Service] = "the backup has no data for this service, so it started empty"
		}
		a.members[r.Service] = m
	}
	a.scope = a.scope.Without(incomplete)
	return a.setRecoveryTimes()
}

func (a *drillRun) buildDrillOrder(scope drills.DrillScope) Order {
	o := NewOrder(a.backupState, a.subject.System)
	o.Whole = true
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

// verifyCommandFor returns the service's current verify command. If the backup has a different package, it returns the command from the backup,
// because the old package may lack the program or the tables that the current command needs.
func (a *drillRun) verifyCommandFor(r state.InstanceSpec) state.Argv {
	s := a.cfg.Replica.State()
	now := s.Policy(r.System, r.Service).Verify
	then := a.backupState.Policy(r.System, r.Service).Verify
	if today, _ := drills.DrillSubject(s, r.System, r.Service); now == then || now == "" || r.Spec.Package == today.Spec.Package {
		return now
	}
	a.addNote("the backup has an earlier package of %s, so the current verify command did not run", r.Service)
	return then
}

func (a *drillRun) serviceFromBackup(r state.InstanceSpec, chosen map[string]state.Snapshot) (m Member, err error) {
	m = NewMember(a.backupState, r)
	m.After = append(a.scope.Prerequisites(r.Service), r.Guest)
	m.Visits = a.backupState.Systems.At(r.System).Visits(r.Service)
	if isTested := r.Managed && a.scope.Verifier(r.Service) != ""; isTested {
		m.Verify = a.verifyCommandFor(r).Words()
	}
	if slices.ContainsFunc(r.Spec.Packages(), func(tree string) bool { return !slices.Contains(a.contents.Packages, tree) }) {
		return m, fmt.Errorf("the backup is missing a package of %s", r.Service)
	}
	switch snap, has := chosen[r.CustodyKey()]; {
	case !r.Managed:
	case chosen[r.Carrier].ID != "":
		m.Carried = true
	case has:
		m.Snapshot = snap
		if m.Keys = a.reader.SnapshotKeys(a.backupState, r.CustodyKey()); m.Snapshot.Encrypted && len(m.Keys) == 0 {
			return m, fmt.Errorf("the backup is missing the encryption key for the snapshots of %s", r.Service)
		}
	}
	m.Secrets, err = secrets.ValuesOf(a.backupState, a.reader.ManagersKeys, r)
	return m, err
}

func productionAddresses(s *state.State, r state.InstanceSpec) Place {
	n := s.Nodes.At(r.Node)
	return Place{Node: n.Name, DataDir: n.Attributes[state.DataAttribute], Ports: r.Spec.Ports, Hosts: slices.Compact([]string{r.Spec.Host, s.ListenHost(r.Node), n.Host})}
}
