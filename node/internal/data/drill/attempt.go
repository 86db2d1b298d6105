package drill

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/backup/remote"
	"github.com/isonomia-mesh/isonomia/internal/backup/repository"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/internal/data/backup"
)

// errIncomplete is wrapped by the error for a backup that lacks what the service needs.
var errIncomplete = errors.New("the backup is incomplete")

// attempt is one drill on the leader.
type attempt struct {
	*Service
	request
	began time.Time

	reader     *backup.Reader
	then       *state.State // of the backup
	members    []state.InstanceSpec
	unconfined []string
	order      Order

	result  state.Drill
	amounts state.Amounts
	notes   []string
}

func (a *attempt) recordBegun(ctx context.Context) error {
	return a.record(ctx, a.subject.CustodyKey(), func(record *state.Drills) { record.Begun = a.begun })
}

// run sets the result.
func (a *attempt) run(ctx context.Context) {
	err := a.open(ctx)
	if err == nil {
		defer a.reader.Close()
		err = a.read(ctx)
	}
	if err == nil {
		err = a.tryNodes(ctx)
	}
	if err == nil {
		return
	}
	a.result.Verdict, a.result.Reason = state.DrillUntried, err.Error()
	if isDamage(err) || errors.Is(err, errIncomplete) {
		a.result.Verdict = state.DrillFailed
	}
	// Reading all of a remote is costly, so it is not repeated for damage that stays.
	if isDamage(err) && a.cfg.Replica.State().Remotes.At(a.begun.Remote).Damage.Cause == "" {
		if a.propose(ctx, state.RequestTask{Name: a.begun.Remote, Task: state.TaskReadData}) == nil {
			a.notef("remote %s is being checked, and repaired as far as the cluster still has the data", a.begun.Remote)
		}
	}
}

func isDamage(err error) bool {
	return errors.Is(err, repository.ErrDamaged) || errors.Is(err, remote.ErrNotFound)
}

func (a *attempt) notef(format string, args ...any) {
	a.notes = append(a.notes, fmt.Sprintf(format, args...))
}

func (a *attempt) open(ctx context.Context) error {
	s := a.cfg.Replica.State()
	subject, deployed := plan.DrillSubject(s, a.subject.System, a.subject.Service)
	switch {
	case a.begun.Attempts > maxAttempts:
		return fmt.Errorf("it was interrupted %d times", maxAttempts)
	case !deployed || subject.CustodyKey() != a.subject.CustodyKey() || !s.Remotes.Has(a.begun.Remote):
		return errors.New("the service or the remote is gone")
	case !plan.Verifiable(subject.Spec.Type):
		return fmt.Errorf("a service of type %s cannot be cut off from production", subject.Spec.Type)
	}
	a.subject = subject
	a.tell(api.DrillEvent{Step: "reading remote " + a.begun.Remote})
	managers, err := a.cfg.ManagersKeys(s.Cluster)
	if err == nil {
		a.reader, err = backup.Open(ctx, s.Remotes.At(a.begun.Remote).RemoteConfig, managers)
	}
	return err
}

// read chooses a backup, and makes the order from it.
func (a *attempt) read(ctx context.Context) error {
	s, component := a.cfg.Replica.State(), a.subject.CustodyKey()
	refs, err := a.reader.Backups(ctx)
	if err != nil && !errors.Is(err, repository.ErrEmpty) {
		return err
	}
	if last := s.Remotes.At(a.begun.Remote); last.Writable() && last.Last.ID != "" && !slices.ContainsFunc(refs, func(r repository.BackupRef) bool { return r.ID == last.Last.ID }) {
		return fmt.Errorf("%w: the newest backup, %s, is gone", repository.ErrDamaged, last.Last.ID)
	}
	if a.begun.Random {
		rand.Shuffle(len(refs), func(i, j int) { refs[i], refs[j] = refs[j], refs[i] })
	} else {
		refs = refs[:min(len(refs), 1)]
	}
	for _, ref := range refs {
		a.result.Backup = ref.ID
		b, err := a.reader.Backup(ctx, ref)
		if err != nil {
			return err
		}
		if b.Cluster != s.Cluster.ID && s.Remotes.At(a.begun.Remote).ReadOnly == state.ReadOnlyChosen {
			return errors.New("the remote holds the backups of another cluster")
		}
		if len(b.SnapshotsOf(component))+len(b.SnapshotsOf(a.subject.Carrier)) == 0 {
			continue
		}
		a.begun.Backup = ref.ID
		if err = a.recordBegun(ctx); err == nil {
			a.then, err = a.reader.State(ctx, b)
		}
		if err != nil {
			return err
		}
		if r, deployed := plan.DrillSubject(a.then, a.subject.System, a.subject.Service); deployed && r.CustodyKey() == component {
			return a.compose(b, r)
		}
	}
	a.result.Backup = ""
	return fmt.Errorf("the remote has no copy of %s yet; isonomia backup run makes one", a.subject.Service)
}

// candidates returns the nodes to try, in order.
func (a *attempt) candidates() ([]string, error) {
	s := a.cfg.Replica.State()
	if nodes := plan.DrillNodes(s, a.then, a.members, a.subject.Node); a.node == "" && len(nodes) > 0 {
		return nodes, nil
	}
	n := s.Nodes.At(cmp.Or(a.node, a.subject.Node))
	if why := plan.WhyNoDrill(s, a.then, a.members, n); why != "" {
		return nil, fmt.Errorf("on %s: %s", n.Name, why)
	}
	return []string{n.ID}, nil
}

// tryNodes runs the order until it passes. A failure on another node is checked on the service's own, because the other
// one may only lack a library. The error is one of the remote.
func (a *attempt) tryNodes(ctx context.Context) error {
	nodes, err := a.candidates()
	opening := time.Since(a.began)
	cramped := ""
	for _, node := range nodes {
		if a.result.Verdict == state.DrillPassed || ctx.Err() != nil || a.result.Verdict == state.DrillFailed && node != a.subject.Node {
			continue
		}
		report, err := a.tryNode(ctx, node, opening)
		if err != nil {
			return err
		}
		if report.NoRoom {
			cramped = node
		}
	}
	if a.order.AsStream = cramped != "" && a.result.Verdict == state.DrillUntried && types.HasPlainFiles(a.subject.Spec.Type); a.order.AsStream {
		a.order.Verify = nil
		_, err = a.tryNode(ctx, cramped, opening)
	}
	return err
}

func (a *attempt) tryNode(ctx context.Context, node string, opening time.Duration) (Report, error) {
	name := a.cfg.Replica.State().NodeName(node)
	report, err := a.runOn(ctx, node, func(m Message) {
		a.tell(api.DrillEvent{Step: fmt.Sprintf("%s: %s %s", name, m.Stage, m.What), Done: m.Done, Total: m.Total})
	})
	if err == nil {
		a.take(report, name, opening)
	}
	return report, err
}

// take makes a node's report the result, unless an earlier one says more.
func (a *attempt) take(r Report, node string, opening time.Duration) {
	if r.Verdict == state.DrillFailed && r.Stage != Restoring && len(a.unconfined) > 0 {
		r.Verdict, r.Reason = state.DrillUntried, fmt.Sprintf("it may need %s, which cannot be cut off from production: %s", strings.Join(a.unconfined, ", "), r.Reason)
	}
	if r.Verdict == state.DrillUntried {
		r.Reason = "on " + node + ": " + r.Reason
	}
	switch was := a.result; {
	case was.Verdict == state.DrillFailed && r.Verdict == state.DrillUntried:
		a.notef("could not try %s", r.Reason)
		return
	case was.Verdict == state.DrillUntried:
		a.notef("could not try %s", was.Reason)
	case was.Verdict == state.DrillFailed && r.Verdict == state.DrillPassed:
		a.notef("it failed on %s, so a new machine needs more than the backup: %s", was.Node, was.Reason)
	}
	a.result.Verdict, a.result.Reason, a.result.Node, a.result.Restore, a.amounts = r.Verdict, r.Reason, node, 0, r.Amounts
	if r.Verdict == state.DrillPassed && len(r.Omitted) > 0 {
		a.notef("the restore left out %s", state.BriefReason(strings.Join(r.Omitted, ", ")))
	}
	if r.Verdict == state.DrillPassed && r.Unread != "" {
		a.notef("%s", state.BriefReason(r.Unread))
	}
	if r.Restore > 0 {
		a.result.Restore = opening + r.Restore
	}
}

// enter puts the result into the record. The client gets its reason in full.
func (a *attempt) enter(record *state.Drills) {
	full := a.result.Reason
	a.result.At, a.result.Took, a.result.Reason = time.Now().UTC(), time.Since(a.began), state.BriefReason(full)
	record.Begun = a.begun
	*record, a.result = plan.AfterDrill(*record, a.result, a.amounts)
	a.result.Reason = cmp.Or(full, a.result.Reason)
	if shrink := plan.Shrink(*record); shrink != "" && a.result.Verdict != state.DrillShrunk {
		a.notef("the newest data have shrunk: %s", shrink)
	}
}

func (a *attempt) describe() api.Drill {
	d := a.result
	return api.Drill{System: a.subject.System, Service: a.subject.Service, Verdict: api.DrillVerdict(d.Verdict), Reason: d.Reason, Remote: a.begun.Remote,
		Backup: d.Backup, Generation: d.Generation, Taken: d.Taken, Target: d.Target, Node: d.Node, At: d.At, RestoreSeconds: d.Restore.Seconds(),
		Verify: a.order.Verify, Amounts: a.amounts, Notes: a.notes}
}
