package plan

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// DefaultTakeOver is how long a node must have been fenced before another node goes on from a copy of its state. It is longer
// than a machine takes to start again.
const DefaultTakeOver = 2 * time.Minute

// takeOverAfter returns how long a node must have been fenced before this policy lets its state go; ok is false for never.
func takeOverAfter(p state.StatePolicy) (wait time.Duration, ok bool) {
	switch {
	case p.TakeOver > 0:
		return p.TakeOver, true
	case p.TakeOver == 0 && p.Every > 0 && p.Copies > 1:
		return DefaultTakeOver, true
	}
	return 0, false
}

// mayLose returns how old a snapshot may be for a take-over that asks nobody, if its policy has a schedule: one
// snapshot may have failed.
func mayLose(p state.StatePolicy, wait time.Duration) time.Duration {
	return 2*p.Every + wait + time.Minute
}

// TakeOverOf returns the command that lets a component's state go on from a copy, and how long its node must have been
// fenced. why is "", or says for people why there is no such command.
func TakeOverOf(s *state.State, key string, now time.Time) (cmd state.TakeOver, wait time.Duration, why string) {
	system, service, container := state.SplitCustodyKey(key)
	c := s.Custody.At(key)
	holder := cmp.Or(c.Node, c.From)
	n, member := s.Nodes.Get(holder)
	policy := s.Policy(system, service)
	wait, ever := takeOverAfter(policy)
	switch {
	case !member || !n.Down:
		return cmd, 0, "its node is up"
	case c.Node == "" && heldElsewhere(s, key, c.Snapshot, holder):
		return cmd, 0, "it is on its way already"
	case !ever && policy.TakeOver < 0:
		return cmd, 0, "its model says take_over = \"never\""
	case !ever:
		return cmd, 0, "it has no schedule (every) with copies on other nodes"
	case !slices.ContainsFunc(s.ServiceInstances(system, service), func(r state.Instance) bool { return !r.Obsolete && r.Managed && r.Container == container }):
		return cmd, 0, "it is not deployed"
	}
	snap, ok := takeOverFrom(s, key, c, holder)
	switch age := now.Sub(snap.At); {
	case !ok:
		return cmd, 0, "no other node that is up has a snapshot of it"
	case policy.Every > 0 && age > mayLose(policy, wait):
		return cmd, 0, fmt.Sprintf("the newest snapshot elsewhere is of %s, older than twice its schedule", snap.At.UTC().Format(time.RFC3339))
	case !n.Fenced:
		return cmd, 0, "its node is not fenced yet"
	}
	return state.TakeOver{System: system, Service: service, Container: container, Node: holder, Epoch: n.Epoch, Snapshot: snap.Generation, At: now}, wait, ""
}

// GoesOnFrom says, for people, from which copy of a node's state a service goes on, and what may be lost.
func GoesOnFrom(s *state.State, snap state.Snapshot, node string) string {
	return fmt.Sprintf("its state goes on from snapshot %d, of %s: what was written after that is on %s only",
		snap.Generation, snap.At.UTC().Format(time.RFC3339), s.NodeName(node))
}

// takeOverFrom returns the snapshot that a state goes on from: that which was asked for, or the newest of its own that others have.
func takeOverFrom(s *state.State, key string, c state.Custody, holder string) (state.Snapshot, bool) {
	elsewhere := func(snap state.Snapshot) bool { return state.HeldByOther(s, snap, holder) }
	if c.Wanted != "" {
		if snap, ok := s.NewestSnapshot(key, func(snap state.Snapshot) bool { return snap.ID == c.Wanted && elsewhere(snap) }); ok {
			return snap, true
		}
	}
	return s.NewestOwn(key, elsewhere)
}

func heldElsewhere(s *state.State, key, id, holder string) bool {
	_, ok := s.NewestSnapshot(key, func(snap state.Snapshot) bool { return snap.ID == id && state.HeldByOther(s, snap, holder) })
	return ok
}
