package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/text/words"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// maxFollowedSystems is of how many systems a drain shows the remaining services. Systems move in the order of their names, a few at a time.
const maxFollowedSystems = 3

// drainProgress finds out what is left on a drained node. It asks about few systems each time, because the nodes are busy with the moves.
type drainProgress struct {
	node    string
	several bool     // there are several systems, so each list of services begins with its system's name
	systems []string // those that may still have something on the node
	staying []string // describes the replicas on the node that cannot be replaced

	moves        map[[2]string]bool   // the systems and services that the plans move
	restarts     map[[2]string]bool   // those that they restart
	lastUnderWay map[string]time.Time // by system: see arriving
	lastAsked    time.Time            // see isUndone
}

func newDrainProgress(node string, plans []api.Plan) *drainProgress {
	d := &drainProgress{node: node, several: len(plans) > 1, moves: map[[2]string]bool{}, restarts: map[[2]string]bool{}, lastUnderWay: map[string]time.Time{}, lastAsked: time.Now()}
	for _, p := range plans {
		d.systems = append(d.systems, p.System)
		for _, c := range p.Changes {
			if c.Action == string(diff.ActMove) {
				d.moves[[2]string{p.System, c.Service}] = true
			} else if c.Action == string(diff.ActRestart) {
				d.restarts[[2]string{p.System, c.Service}] = true
			}
		}
	}
	return d
}

// look returns the services that the first systems still have on the node, with their phases, and the number of further systems.
func (d *drainProgress) look(ctx context.Context, client *api.Client) (left []string, err error) {
	for i := 0; i < len(d.systems); {
		if i == maxFollowedSystems {
			return append(left, "and up to "+words.Count(len(d.systems)-i, "more system")), nil
		}
		status, err := client.Status(ctx, d.systems[i], false)
		if err != nil {
			return nil, err
		}
		if err := d.failedMove(status); err != nil {
			return nil, err
		}
		services, staying := instancesOn(status, d.node)
		if len(services) == 0 {
			services = d.arriving(d.systems[i], status)
		}
		if len(services) == 0 {
			d.systems, d.staying = slices.Delete(d.systems, i, i+1), append(d.staying, staying...)
			continue
		}
		if d.several {
			services[0] = d.systems[i] + ": " + services[0]
		}
		left = append(left, services...)
		i++
	}
	return left, nil
}

// failedMove returns an error if a service has failed on its new node, and can neither go on nor back.
func (d *drainProgress) failedMove(status api.Status) error {
	for _, i := range status.Instances {
		if i.Node == d.node || i.Phase != api.PhaseFailed || i.MovingFrom != "" && !i.Retried || i.Obsolete {
			continue
		}
		// A repeated drain plans no move, because the move has begun already.
		isLeaving := func(old api.Instance) bool { return old.Service == i.Service && old.Node == d.node && old.Obsolete }
		if d.moves[[2]string{status.System, i.Service}] || slices.ContainsFunc(status.Instances, isLeaving) {
			return &api.Error{Code: api.CodeFailed, Message: fmt.Sprintf("%s of system %s cannot move to %s: %s", cmp.Or(i.Label, i.Service), status.System, i.Node, i.Reason),
				Hint: fmt.Sprintf("Do not reboot %[1]s yet; see isonomia status. To allow services on %[1]s again: isonomia drain --undo %[1]s", d.node)}
		}
	}
	return nil
}

// arrivalPatience is how long a drain waits for an instance that nothing is known to replace, and whose node does not begin to restore or start it.
const arrivalPatience = 5 * time.Second

// arriving returns the services of a system that the drain has moved or restarted, and that are not healthy yet. The user may switch the node off
// as soon as the drain has ended, and expects them to answer by then.
func (d *drainProgress) arriving(system string, status api.Status) (services []string) {
	isUnderWay := false
	for _, i := range status.Instances {
		name, isMoving := [2]string{system, i.Service}, i.MovingFrom == d.node
		isBusy := i.Phase == api.PhaseRestoring || i.Phase == api.PhaseStarting
		isComing := isBusy || i.Phase == api.PhasePlanned || i.Phase == api.PhasePrepared || i.Phase == api.PhaseRestored
		switch {
		case isMoving || isComing && d.moves[name]:
			services = append(services, fmt.Sprintf("%s (moving to %s)", cmp.Or(i.Label, i.Service), i.Node))
		case isComing && d.restarts[name]:
			services = append(services, fmt.Sprintf("%s (restarting on %s)", cmp.Or(i.Label, i.Service), i.Node))
		default:
			continue
		}
		isUnderWay = isUnderWay || isBusy || isMoving
	}
	if isUnderWay || d.lastUnderWay[system].IsZero() {
		d.lastUnderWay[system] = time.Now()
	}
	if time.Since(d.lastUnderWay[system]) > arrivalPatience {
		return nil
	}
	return services
}

// instancesOn returns a system's services on a node with their phases, sorted and without duplicates.
// staying describes the replicas there that cannot be replaced.
func instancesOn(status api.Status, node string) (left, staying []string) {
	for _, r := range status.DrainedReplicas {
		if r.Node == node && r.Stays {
			staying = append(staying, r.Message)
		} else if r.Node == node && r.Service == state.MirrorService { // the drain also waits for its successor on another node
			left = append(left, r.Message)
		} else if r.Node == node {
			left = append(left, r.Service+" (replica)")
		}
	}
	for _, i := range status.Instances {
		switch {
		case i.Node != node:
		case i.Container == types.Job && i.Phase == api.PhaseDone: // only the record of its last run, which never moves
		case i.Phase == "failed":
			left = append(left, fmt.Sprintf("%s (%s: %s)", cmp.Or(i.Label, i.Service), i.Phase, i.Reason))
		case i.StaysDown:
			left = append(left, cmp.Or(i.Label, i.Service)+" (exited)")
		default:
			left = append(left, cmp.Or(i.Label, i.Service)+" ("+i.Phase+")")
		}
	}
	slices.Sort(left)
	return slices.Compact(left), staying
}

// isUndone reports whether the node is known to accept services again. It asks once a second, because the answer involves all nodes.
func (d *drainProgress) isUndone(ctx context.Context, client *api.Client) bool {
	if time.Since(d.lastAsked) < time.Second {
		return false
	}
	defer func() { d.lastAsked = time.Now() }()
	all, _ := client.Members(ctx) // without an answer, the next look asks again
	return slices.ContainsFunc(all.Members, func(m api.Member) bool { return m.Name == d.node && m.Drain == nil && m.Status == "alive" })
}

// whyDrainIsUndone returns the error of a drain that has been undone. If the cluster has done that, it first waits for the services that go back.
func whyDrainIsUndone(ctx context.Context, client *api.Client, node string, plans []api.Plan) error {
	for _, p := range plans {
		status, _ := client.Status(ctx, p.System, false) // without an answer, the error lacks only its reason
		i := slices.IndexFunc(status.FailedDrains, func(f api.FailedDrain) bool { return f.Node == node })
		if i < 0 {
			continue
		}
		reason := status.FailedDrains[i].Reason
		isComingBack := func(i api.Instance) bool {
			return i.MovingFrom == node && i.Phase != api.PhaseLost && (i.Phase != api.PhaseFailed || i.Node != node && !i.Retried)
		}
		for ctx.Err() == nil && slices.ContainsFunc(status.Instances, isComingBack) {
			wait.For(ctx, firstPollInterval)
			status, _ = client.Status(ctx, p.System, false)
		}
		return &api.Error{Code: api.CodeFailed, Message: fmt.Sprintf("the drain of %s has failed, and is undone: in system %s, %s", node, p.System, reason),
			Hint: fmt.Sprintf("Do not reboot %s yet. See isonomia status and isonomia logs. Mend the cause, or stop that service, and drain the node again.", node)}
	}
	return &api.Error{Code: api.CodeAborted, Message: fmt.Sprintf("node %s is no longer being drained", node)}
}
