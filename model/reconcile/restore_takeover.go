package reconcile

import (
	"cmp"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file plans a manual take-over: the restore of data whose node is down, or whose mirror does not mount. It promotes a replica if it can.

// maxLeaseWait is the longest lease term for whose expiry a take-over request waits. With a longer term the request is refused.
const maxLeaseWait = 5 * time.Minute

// nodeWithUnreachableData reports whether r's newest data is unreachable, and on which node: the data's owner (custody), or the only holder of the snapshot that
// has custody. That node is down, unless the data is on a mirror that does not mount.
func nodeWithUnreachableData(s *state.State, r state.Instance) (holder state.Node, stranded bool) {
	c := s.Custody.At(r.CustodyKey())
	if s.IsLost(r.CustodyKey()) {
		return state.Node{ID: c.LostWith, Name: s.NodeName(c.LostWith), Down: true, Fenced: true, Removed: true}, true
	}
	holder = s.Nodes.At(cmp.Or(c.Node, c.From))
	onItsWay := c.Node == "" && state.HolderUp(s, r, c)
	return holder, holder.Down && !onItsWay || usesUnmountableMirror(s, r)
}

// usesUnmountableMirror reports whether r is a mirror that does not mount, or has its data on such a mirror.
func usesUnmountableMirror(s *state.State, r state.Instance) bool {
	c := s.Custody.At(r.CustodyKey())
	return c.Node != "" && state.IsUnmountable(s, cmp.Or(c.Carrier, r.CustodyKey()))
}

// planRestoreWithoutMirror plans to continue a service from a snapshot, because its mirror does not mount although the mirror's node is up.
func planRestoreWithoutMirror(s *state.State, r state.Instance, holder state.Node, req RestoreRequest) (p RestorePlan, err error) {
	mirror := state.MirrorKey(r.System)
	if other := state.UntriedCopy(s, mirror); other != "" && req.Generation == 0 {
		return p, &Refusal{Message: fmt.Sprintf("the mirror cannot be mounted on %s, but %s has another copy", holder.Name, s.NodeName(other)),
			Hint: fmt.Sprintf("Try that copy first: isonomia promote %s --to %s --system %s. To continue from snapshots instead, specify a snapshot for each of %s: isonomia restore SERVICE@NUMBER --take-over --system %[3]s.",
				state.MirrorService, s.NodeName(other), r.System, joinMirroredServiceNames(s, r.System))}
	}
	p = RestorePlan{Method: RestoreByTakeOver, Instance: r, Present: LeftOnHolder, Holder: holder}
	if p.Source, err = chooseSnapshotForTakeOver(s, r, req.Generation); err != nil {
		return p, err
	}
	p.Source = s.WithBackup(p.Source)
	switch {
	case !req.TakeOver:
		return p, &Refusal{Message: fmt.Sprintf("the data of %s is on the mirror, which cannot be mounted on %s", req.Service, holder.Name),
			Hint: fmt.Sprintf("To continue from snapshot %d, taken at %s, without the data that was written since, add --take-over.", p.Source.Generation, formatSnapshotTime(p.Source))}
	case !state.HeldByOther(s, p.Source, ""):
		return p, p.snapshotUnreachableError()
	}
	return p, nil
}

// IsStranded reports whether r's data is unreachable on its node, so that the service can only continue through a take-over.
func IsStranded(s *state.State, r state.Instance) bool {
	if !r.Managed || r.Obsolete {
		return false
	}
	_, stranded := nodeWithUnreachableData(s, r)
	return stranded
}

func planTakeOver(s *state.State, r state.Instance, holder state.Node, req RestoreRequest) (p RestorePlan, err error) {
	if !holder.Down {
		return planRestoreWithoutMirror(s, r, holder, req)
	}
	held := s.Custody.At(r.CustodyKey())
	followsMirror := state.IsMirror(held.Carrier) && req.Generation == 0 && state.Heir(s, held.Carrier).Node != ""
	if carrier := held.Carrier; held.Server() != "" || followsMirror {
		return planTakeOverOfHostingServer(s, carrier, holder, req)
	}
	if heir := state.Heir(s, held.Carrier); heir.HasAll() && !s.Nodes.At(heir.Node).Down { // loading a snapshot would have to wait for the mirror's promotion anyway
		return p, &Refusal{Message: fmt.Sprintf("%s is down, but the mirror on %s has all writes of %s", holder.Name, s.NodeName(heir.Node), r.Service),
			Hint: fmt.Sprintf("To continue from the mirror: isonomia restore --take-over --system %s. You can restore a snapshot afterwards.", r.System)}
	}
	p = RestorePlan{Method: RestoreByTakeOver, Instance: r, Present: LeftOnHolder, Holder: holder, Heir: state.Heir(s, r.CustodyKey())}
	if s.IsLost(r.CustodyKey()) {
		p.Present = LostAlready
		req.TakeOver = true // the user need not confirm the take-over, because the data is already lost
	}
	if p.Heir.Node != "" && req.Generation == 0 {
		p.Method, p.Node = RestoreByPromotion, p.Heir.Node
		return p, p.checkPromotion(s, req)
	}
	if p.Source, err = chooseSnapshotForTakeOver(s, r, req.Generation); err != nil {
		return p, err
	}
	p.Source = s.WithBackup(p.Source)
	return p, p.checkTakeOver(s, req)
}

// planTakeOverOfHostingServer turns the take-over of a database or mirrored volume into the take-over of the server or mirror that stores it (its carrier).
func planTakeOverOfHostingServer(s *state.State, carrier string, holder state.Node, req RestoreRequest) (RestorePlan, error) {
	_, server, _ := state.SplitCustodyKey(carrier)
	if req.Generation != 0 || !req.TakeOver && !state.IsMirror(carrier) {
		return RestorePlan{}, &Refusal{Message: fmt.Sprintf("%s is in the database server %s on %s, which is down", req.Service, server, holder.Name),
			Hint: fmt.Sprintf("The database server must be running first. See isonomia restore %s --take-over --dry-run --system %s.", server, req.System)}
	}
	req.Service = server
	return PlanRestore(s, req)
}

func (p RestorePlan) checkTakeOver(s *state.State, req RestoreRequest) error {
	switch snap := p.Source; {
	case !req.TakeOver:
		return &Refusal{Message: fmt.Sprintf("the data of %s is on %s, which is down", req.Service, p.Holder.Name),
			Hint: fmt.Sprintf("To continue on another node from snapshot %d, taken at %s, without the data that %s wrote since, add --take-over.", snap.Generation, formatSnapshotTime(snap), p.Holder.Name)}
	case !p.Holder.Fenced:
		return p.notFencedError()
	case !state.HeldByOther(s, snap, p.Holder.ID):
		return p.snapshotUnreachableError()
	}
	return nil
}

func (p RestorePlan) snapshotUnreachableError() error {
	return &Refusal{Cause: RefusedNotFound, Message: fmt.Sprintf("no node that is up has snapshot %d of %s", p.Source.Generation, p.Instance.Service),
		Hint: "See isonomia snapshots " + p.Instance.Service + "."}
}

func (p RestorePlan) checkPromotion(s *state.State, req RestoreRequest) error {
	noun := diff.WriteNoun(p.Instance.CustodyKey())
	switch node := s.Nodes.At(p.Heir.Node); {
	case node.Down && len(BestCopies(s, p.Instance.CustodyKey(), nil)) > 0:
		other := s.NodeName(BestCopies(s, p.Instance.CustodyKey(), nil)[0])
		return &Refusal{Message: fmt.Sprintf("%s is down, and so is %s, which has the replica of %s", p.Holder.Name, node.Name, req.Service),
			Hint: fmt.Sprintf("Start one of the two nodes. To continue without the newest %ss: isonomia promote %s --to %s --system %s.", noun, req.Service, other, req.System)}
	case node.Down && p.Instance.IsMirror():
		return &Refusal{Message: fmt.Sprintf("%s is down, and so is %s, which has the other copy of the mirror", p.Holder.Name, node.Name),
			Hint: fmt.Sprintf("Start one of the two nodes. To continue without the newest writes, specify a snapshot for each of %s: isonomia restore SERVICE@NUMBER --take-over --system %s.",
				joinMirroredServiceNames(s, req.System), req.System)}
	case node.Down: // do not fall back to a snapshot: both down nodes may still have newer commits
		return &Refusal{Message: fmt.Sprintf("%s is down, and so is %s, which has the replica of %s", p.Holder.Name, node.Name, req.Service),
			Hint: fmt.Sprintf("Start one of the two nodes. To continue without the newest commits, specify a snapshot: isonomia restore %s@NUMBER --take-over --system %s.", req.Service, req.System)}
	case !req.TakeOver:
		loss := "no acknowledged " + noun + " is lost"
		if p.Heir.Unproven || p.Heir.Problem == Unconfirmed {
			loss = "the replica may lack " + noun + "s"
		}
		return &Refusal{Message: fmt.Sprintf("the primary of %s is on %s, which is down", req.Service, p.Holder.Name),
			Hint: fmt.Sprintf("To promote the replica on %s, add --take-over: %s.", node.Name, loss)}
	case !p.Holder.Fenced:
		return p.notFencedError()
	}
	return nil
}

func (p RestorePlan) notFencedError() error {
	return &Refusal{Message: fmt.Sprintf("%s may still be running on %s, because that node has only just gone down", p.Instance.Service, p.Holder.Name),
		Hint: fmt.Sprintf("Try again when the node has been marked down for %v.", FenceAfter)}
}

// LeaseWait says whether a take-over or promotion must wait for the lease of a fenced node to expire.
type LeaseWait struct {
	Term   time.Duration // the term of the lease to wait for, or 0 if there is no wait
	MayRun bool          // the old instance may still run: its lease never ends, or the user forced the request
}

// Lease returns the down node's service lease whose expiry a failover or promotion must still await in s, which may be newer than the plan.
func (p RestorePlan) Lease(s *state.State, force bool) (LeaseWait, error) {
	r, now := p.Instance, s.Nodes.At(p.Holder.ID)
	switch term := state.BindingTerm(s, r.LeaseKey(), p.Holder.ID); {
	case p.Present == LostAlready, !now.Down && usesUnmountableMirror(s, r):
		return LeaseWait{}, nil
	case !now.Down || now.Epoch != p.Holder.Epoch:
		return LeaseWait{}, &Refusal{Message: fmt.Sprintf("node %s came back online or was removed in the meantime, so nothing was done", p.Holder.Name),
			Hint: "See isonomia status --system " + r.System + "."}
	case term == 0 || term == state.Unlimited || force:
		return LeaseWait{MayRun: term > 0}, nil
	case term > maxLeaseWait:
		return LeaseWait{}, &Refusal{Message: fmt.Sprintf("%s may still be running on %s: the service's lease allows it to keep running for %v after the cluster has declared that node dead", r.Service, p.Holder.Name, term),
			Hint: "Wait until the lease has expired. Or make sure that the machine is off, and add --force."}
	default:
		return LeaseWait{Term: term}, nil
	}
}

// TakeOver returns the command for a restore by take-over. If exact is true, the cluster may not fall back to another snapshot.
func (p RestorePlan) TakeOver(s *state.State, lease LeaseWait, exact bool, now time.Time) state.TakeOver {
	r := p.Instance
	cmd := state.TakeOver{System: r.System, Service: r.Service, Container: r.Container, Node: p.Holder.ID, Epoch: p.Holder.Epoch,
		Snapshot: p.Source.Generation, At: now, Forced: lease.MayRun}
	cmd.Manual, cmd.Exact = true, exact
	return cmd
}

// Promote returns the command of a restore by promotion.
func (p RestorePlan) Promote(lease LeaseWait) state.Promote {
	return state.Promote{Component: p.Instance.CustodyKey(), Node: p.Heir.Node, Base: p.Heir.Revision, Unproven: p.Heir.Unproven, Forced: lease.MayRun}
}

// After returns a copy of s with the data ownership (custody) that the take-over or promotion would produce. It is used for forecasts.
func (p RestorePlan) After(s *state.State) *state.State {
	if p.Method == RestoreByPromotion {
		return s.WithPrimary(p.Instance.CustodyKey(), p.Heir.Node)
	}
	then := *s
	then.Custody = s.Custody.Set(p.Instance.CustodyKey(), state.Custody{Snapshot: p.Source.ID, Timeline: state.TakenOver(s.Index, p.Source)})
	return &then
}
