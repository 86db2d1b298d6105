package reconcile

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// AwaitsComparison is the Failure text for the cause state.PrimaryCompares. Before Version 17 the text served as the code, so it must never change.
const AwaitsComparison = "after its crash it waits to compare its data with a replica's"

// WaitsForAReplica reports whether a primary could start, but waits because a replica has, or may have, newer data.
func WaitsForAReplica(all state.Replication) bool {
	return all.Behind || causeOfPrimaryFailure(all) == state.PrimaryCompares
}

// causeOfPrimaryFailure returns the cause of a primary's failure. For reports of older releases, which have no Cause, it derives one from the text.
func causeOfPrimaryFailure(all state.Replication) state.PrimaryCause {
	switch {
	case all.Failure == "":
		return ""
	case all.Cause != "":
		return all.Cause
	case strings.HasPrefix(all.Failure, AwaitsComparison):
		return state.PrimaryCompares
	}
	return state.PrimaryFaulty
}

// Nominee returns the node whose replica a user may choose to promote although it may lack commits. It returns "" if a live node has all commits, or
// if the WAL archive is newer than every replica.
func Nominee(s *state.State, component string, copies Copies) string {
	best := cmp.Or(BestCopies(s, component, copies)...)
	replica, _ := s.Replication.At(component).Replica(best)
	c, answered := copies[best]
	stored, archived := s.Copies(component).Best(func(x state.Copy) bool { return x.Loads() && !x.Wanted })
	chain := stored.Snapshot
	if !answered || replica.HasAll() || archived && chain.Archive.Lineage == c.Lineage && c.Compare(chain.Archive.Reach()) < 0 {
		return ""
	}
	return best
}

// WithBestCopy returns a copy of s for planning the replacement of a server's primary, in which damaged replicas count as out of sync. If no live
// replica with all commits remains, the Nominee becomes the promotion candidate.
func WithBestCopy(s *state.State, component string, copies Copies) *state.State {
	all, then := s.Replication.At(component), *s
	all.Replicas = slices.Clone(all.Replicas)
	for i, x := range all.Replicas {
		if copies[x.Node].Fault != "" {
			all.Replicas[i].Status, all.Replicas[i].Whole, all.Replicas[i].Unproven = state.Async, false, false
		}
	}
	then.Replication = s.Replication.Set(component, all)
	return then.WithNominee(component, Nominee(&then, component, copies))
}

// PromoteRequest is a user's request to make another node the primary of a server.
type PromoteRequest struct {
	System, Service string
	To              string // the node's id; empty to choose the best replica
}

// PromoteMethod is how a primary is replaced.
type PromoteMethod string

// The values of PromoteMethod.
const (
	PromoteBySwitchover PromoteMethod = "switchover" // the primary is healthy, and hands over in a deployment
	PromoteByDeposal    PromoteMethod = "deposal"    // the primary's node is up, but the primary is replaced without its cooperation
	PromoteByFailover   PromoteMethod = "failover"   // the primary's node is down
	PromoteInPlace      PromoteMethod = "in place"   // the primary stays, and starts without the replica that it was waiting for
)

// PromotePlan describes a promotion. Holder is the node of the current primary, and Heir.Node is the node of the new one.
type PromotePlan struct {
	RestorePlan
	By PromoteMethod
}

// ServerOf returns the instance of the named replicated server, or of the server or mirror that stores the named service's data.
func ServerOf(s *state.State, system, service string) (state.Instance, error) {
	r, err := StateInstance(s, system, service)
	if slices.ContainsFunc(s.ServiceInstances(system, service), func(o state.Instance) bool { return o.Mirrored && !o.Obsolete }) {
		r, err = StateInstance(s, system, state.MirrorService)
	}
	if err == nil && r.Carrier != "" {
		_, server, _ := state.SplitCustodyKey(r.Carrier)
		r, err = StateInstance(s, system, server)
	}
	if r.Service != "" && !r.Replicates {
		err = &Refusal{Message: service + " is not a database server or mirror with a primary", Hint: "Only PostgreSQL servers and mirrors have replicas. For other data, see isonomia restore --take-over."}
	}
	return r, err
}

// PlanPromotion decides how to carry out a user's request for a new primary. Its error is a *Refusal.
func PlanPromotion(s *state.State, req PromoteRequest, copies Copies) (p PromotePlan, err error) {
	r, err := ServerOf(s, req.System, req.Service)
	if err != nil {
		return p, err
	}
	component := r.CustodyKey()
	all := s.Replication.At(component)
	primary, _ := ReplicatedServer(s, component)
	p.RestorePlan = RestorePlan{Method: RestoreByPromotion, Instance: r, Holder: s.Nodes.At(all.Primary)}
	switch status := "See isonomia status --system " + r.System + "."; {
	case all.Primary == "":
		return p, &Refusal{Message: r.Service + " has no primary at the moment, because it is being created, moved or restored", Hint: status}
	case r.Halted != "":
		return p, &Refusal{Message: fmt.Sprintf("%s was stopped by %s", r.Service, r.Halted), Hint: fmt.Sprintf("Start the service first: isonomia start %s --system %s.", r.Service, r.System)}
	case req.To == all.Primary && !p.Holder.Down && WaitsForAReplica(all):
		p.By, p.Heir = PromoteInPlace, state.Replica{Node: all.Primary, Status: state.Async, Unproven: true, Revision: all.Revision}
		p.Node = all.Primary
		return p, nil
	case req.To == all.Primary:
		return p, &Refusal{Message: fmt.Sprintf("the primary of %s is on %s already", r.Service, p.Holder.Name), Hint: status}
	case req.To != "" && s.Nodes.At(req.To).Down:
		return p, &Refusal{Message: s.NodeName(req.To) + " is down", Hint: "Start that node, or choose another node."}
	case p.Holder.Down:
		p.By = PromoteByFailover
	case all.Failure == "" && primary.Node == all.Primary && primary.Phase == state.Active:
		p.By = PromoteBySwitchover
	default:
		p.By = PromoteByDeposal
	}
	if p.Heir, err = p.chooseNewPrimary(s, req.To, copies); err != nil {
		return p, err
	}
	if p.Node = p.Heir.Node; p.By == PromoteByFailover && !p.Holder.Fenced {
		return p, p.notFencedError()
	}
	return p, nil
}

// chooseNewPrimary picks the replica to promote. Unless the user names one, it picks a replica that may lack commits only if no other node is known
// to have them.
func (p PromotePlan) chooseNewPrimary(s *state.State, to string, copies Copies) (state.Replica, error) {
	r, component := p.Instance, p.Instance.CustodyKey()
	best, known := BestCopies(s, component, copies), state.Heir(s, component)
	heir, _ := s.Replication.At(component).Replica(cmp.Or(to, cmp.Or(best...)))
	heir.Node = cmp.Or(to, cmp.Or(best...))
	command := fmt.Sprintf("isonomia promote %s --to %s --system %s", r.Service, s.NodeName(cmp.Or(heir.Node, "NODE")), r.System)
	switch {
	case p.By == PromoteBySwitchover && (to != "" || heir.HasAll()):
		return state.Replica{Node: heir.Node, Status: state.Sync}, nil // a switchover waits until the replica is in sync
	case p.By == PromoteBySwitchover:
		return heir, &Refusal{Message: "no replica of " + r.Service + " is in sync", Hint: "To wait until a replica on a node of your choice is in sync, and then promote it: " + command}
	case to != "" && !slices.Contains(best, to):
		return heir, &Refusal{Message: fmt.Sprintf("%s has no usable copy of %s: %s", s.NodeName(to), r.Service, cmp.Or(copies[to].Fault, "the node does not answer, or has different data")),
			Hint: "Leave out --to, and Isonomia chooses the best replica."}
	case heir.HasAll():
		return heir, nil
	case to == "" && (heir.Node == "" || !heir.Unproven && Nominee(s, component, copies) == ""):
		return heir, p.noPromotableCopyError()
	case to == "" && (known.HasAll() || !p.Holder.Down):
		has := cmp.Or(known.Node, p.Holder.ID)
		return heir, &Refusal{Message: fmt.Sprintf("the copy of %s on %s may lack %ss that %s has", r.Service, s.NodeName(heir.Node), diff.WriteNoun(component), s.NodeName(has)),
			Hint: fmt.Sprintf("Bring %s back online if you can. To continue without those %ss: %s", s.NodeName(has), diff.WriteNoun(component), command)}
	}
	heir.Status, heir.Unproven = cmp.Or(heir.Status, state.Async), true
	return heir, nil
}

func (p PromotePlan) noPromotableCopyError() error {
	r := p.Instance
	if r.IsMirror() {
		hint := fmt.Sprintf("See isonomia status --system %s.", r.System)
		if p.Holder.Down {
			hint = fmt.Sprintf("Start %s, or continue from snapshots: isonomia restore --take-over --dry-run --system %s", p.Holder.Name, r.System)
		}
		return &Refusal{Cause: RefusedNotFound, Message: "no other node that is up has a complete copy of the mirror", Hint: hint}
	}
	hint := fmt.Sprintf("Start %s, or continue from the WAL archive: isonomia restore %s --take-over --dry-run --system %s", p.Holder.Name, r.Service, r.System)
	if !p.Holder.Down {
		hint = fmt.Sprintf("See isonomia logs %s --system %s.", r.Service, r.System)
	}
	return &Refusal{Cause: RefusedNotFound, Message: "no other node that is up has a copy of " + r.Service + " that is newer than its WAL archive", Hint: hint}
}
