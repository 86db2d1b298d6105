package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/text/words"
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
	lastUnderWay map[string]time.Time // by system: see arriving
}

func newDrainProgress(node string, plans []api.Plan) *drainProgress {
	d := &drainProgress{node: node, several: len(plans) > 1, moves: map[[2]string]bool{}, lastUnderWay: map[string]time.Time{}}
	for _, p := range plans {
		d.systems = append(d.systems, p.System)
		for _, c := range p.Changes {
			if c.Action == string(diff.ActMove) {
				d.moves[[2]string{p.System, c.Service}] = true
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

// failedMove returns an error if a service has failed on its new node even when it was tried again, which happens only if no other node is left.
func (d *drainProgress) failedMove(status api.Status) error {
	for _, i := range status.Instances {
		if i.Node == d.node || i.Phase != api.PhaseFailed || !i.Retried || i.Obsolete {
			continue
		}
		// A repeated drain plans no move, because the move has begun already.
		isLeaving := func(old api.Instance) bool { return old.Service == i.Service && old.Node == d.node && old.Obsolete }
		if d.moves[[2]string{status.System, i.Service}] || slices.ContainsFunc(status.Instances, isLeaving) {
			return &api.Error{Code: api.CodeFailed, Message: fmt.Sprintf("%s of system %s cannot move to %s: %s", cmp.Or(i.Label, i.Service), status.System, i.Node, i.Reason),
				Hint: fmt.Sprintf("The move is retried until you mend that. To keep the service on %[1]s: isonomia drain --undo %[1]s", d.node)}
		}
	}
	return nil
}

// arrivalPatience is how long a drain waits for a service that has left the node, and whose new node does not begin to restore or start it.
const arrivalPatience = 5 * time.Second

// arriving returns the services of a system that have left the node, and are about to run on another one. The user may switch the node off as soon
// as the drain has ended, and expects them to answer by then.
func (d *drainProgress) arriving(system string, status api.Status) (services []string) {
	isUnderWay := false
	for _, i := range status.Instances {
		isBusy := i.Phase == api.PhaseRestoring || i.Phase == api.PhaseStarting
		if d.moves[[2]string{system, i.Service}] && (isBusy || i.Phase == api.PhasePrepared || i.Phase == api.PhaseRestored) {
			services, isUnderWay = append(services, fmt.Sprintf("%s (moving to %s)", cmp.Or(i.Label, i.Service), i.Node)), isUnderWay || isBusy
		}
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
		default:
			left = append(left, cmp.Or(i.Label, i.Service)+" ("+i.Phase+")")
		}
	}
	slices.Sort(left)
	return slices.Compact(left), staying
}
