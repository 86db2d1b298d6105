package drill

import (
	"crypto/rand"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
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

// compose makes the order for the subject as it was at the time of a backup.
func (a *attempt) compose(b backup.Backup, subject state.InstanceSpec) error {
	a.order = NewOrder(a.then, subject.System)
	a.order.Verify = a.verifyFor(subject).Words()
	a.members, a.unconfined = plan.DrillMembers(a.then, subject)
	for _, service := range a.unconfined {
		a.notef("%s cannot be cut off from production, and was left out", service)
	}
	for _, r := range a.members {
		m, err := a.member(b, r)
		if err != nil {
			return fmt.Errorf("%w: %w", errIncomplete, err)
		}
		a.order.Add(m)
	}
	if subject.Spec.Type == types.Volume {
		a.order.AfterSubject = len(a.members) - 1 - slices.IndexFunc(a.members, func(r state.InstanceSpec) bool { return r.Key == subject.Key })
	}
	snap := a.order.Subject().Snapshot
	a.result.Generation, a.result.Taken = snap.Generation, snap.At
	return a.chooseTarget(subject)
}

// verifyFor returns today's command, unless the backup has another package: that may lack the program, or its tables.
func (a *attempt) verifyFor(r state.InstanceSpec) state.Argv {
	now, then := a.cfg.Replica.State().Policy(r.System, r.Service).Verify, a.then.Policy(r.System, r.Service).Verify
	if now == then || now == "" || r.Spec.Package == a.subject.Spec.Package {
		return now
	}
	a.notef("the backup has an earlier package of %s, so the present verify command did not run", r.Service)
	return then
}

func (a *attempt) member(b backup.Backup, r state.InstanceSpec) (m Member, err error) {
	m = NewMember(a.then, r)
	if slices.ContainsFunc(r.Spec.Packages(), func(tree string) bool { return !slices.Contains(b.Packages, tree) }) {
		return m, fmt.Errorf("it lacks a package of %s", r.Service)
	}
	switch snaps := b.SnapshotsOf(r.CustodyKey()); {
	case !r.Managed:
	case len(b.SnapshotsOf(r.Carrier)) > 0:
		m.Carried = true
	case len(snaps) == 0:
		a.notef("the backup has no data of %s, which started empty", r.Service)
	default:
		m.Snapshot = snapshotFor(snaps, r.Service == a.subject.Service)
		if m.Keys = a.reader.SnapshotKeys(a.then, r.CustodyKey()); m.Snapshot.Encrypted && len(m.Keys) == 0 {
			return m, fmt.Errorf("it lacks the key of the snapshots of %s", r.Service)
		}
	}
	m.Secrets, err = secrets.ValuesOf(a.then, a.reader.ManagersKeys, r)
	return m, err
}

// snapshotFor chooses among a state's snapshots, the newest first. Like a recovery, it passes over imports that nobody
// has restored. Only the subject gets a bad one, so that its drill fails.
func snapshotFor(snaps []state.Snapshot, isSubject bool) state.Snapshot {
	i := slices.IndexFunc(snaps, func(x state.Snapshot) bool { return x.Kind().ServesTakeOver() && (isSubject || !x.Bad()) })
	return snaps[max(i, 0)]
}

func placeOf(s *state.State, r state.InstanceSpec) Place {
	n := s.Nodes.At(r.Node)
	return Place{Node: n.Name, DataDir: n.Attributes[state.DataAttribute], Ports: r.Spec.Ports, Hosts: slices.Compact([]string{r.Spec.Host, s.ListenHost(r.Node), n.Host})}
}
