package change

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/previews"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// A removal that is not complete, because a node is down, is repeated after pauses between these two.
const (
	minRemovalPause = time.Second
	maxRemovalPause = time.Minute
)

// Lead removes the systems that expire, and takes the internet from the copies that may no longer have it, until ctx ends. Only the leader calls it.
func (n *Previews) Lead(ctx context.Context, _ uint64) {
	changed, stop := n.Cluster.Replica.Watch()
	defer stop()
	var watch previews.Watch
	var checked outgoingInputs
	for pause, began := minRemovalPause, time.Now(); ctx.Err() == nil; {
		s := n.Cluster.Raft.State()
		due, untilNext := watch.Due(s, time.Now(), time.Since(began))
		isComplete := n.withdrawOutgoing(ctx, s, &checked)
		for _, system := range due {
			if err := n.Remove(ctx, system, s.Previews.At(system).Expires); err != nil && ctx.Err() == nil {
				isComplete = false
				n.Log.Info("a system that has expired is not completely removed yet", "system", system, "err", err)
			}
		}
		if isComplete {
			pause = minRemovalPause
			wait.For(ctx, untilNext, changed)
			continue
		}
		wait.For(ctx, pause)
		pause = min(2*pause, maxRemovalPause)
	}
}

// Remove removes a temporary system with its data, snapshots, logs, secrets and history. If expired is not zero, it spares a system whose expiry has changed.
// After an error, the leader goes on with the removal.
func (n *Previews) Remove(ctx context.Context, system string, expired time.Time) error {
	defer n.removing.Lock(system)()
	s, err := n.Cluster.Read(ctx)
	if err != nil {
		return err
	}
	was := s.Previews.At(system)
	if !was.IsTemporary() || !expired.IsZero() && !was.Expires.Equal(expired) {
		return nil
	}
	if err := n.Deployer.storePreviewTerms(ctx, previews.End(s, system)); err != nil {
		return err
	}
	if err := n.undeploy(ctx, s, system); err != nil {
		return err
	}
	// The first request ends the data even on nodes that are down, and the second deletes what only gc does, such as logs.
	for _, req := range []api.GCRequest{{Undeployed: true}, {Keep: new(0), Strays: true}} {
		if req.System = system; !n.Cluster.Raft.State().Previews.At(system).Ending {
			return nil // it was erased, or deployed anew
		}
		done, err := n.Collector.Collect(ctx, req)
		if err != nil {
			return err
		}
		if len(done.Unreached) > 0 && req.Strays {
			return errors.New(strings.Join(done.Unreached, "; "))
		}
	}
	if previews.AwaitsNode(n.Cluster.Raft.State(), system) {
		return errors.New("a node that was down has yet to delete its files")
	}
	if err := n.Cluster.Propose(ctx, state.ErasePreview{System: system}); err != nil {
		return err
	}
	n.Emit(api.Event{Kind: "erased", System: system, Message: "the system was removed with all its data, snapshots and secrets"})
	return nil
}

// undeployPatience is how long one round of a removal waits for the services to stop.
const undeployPatience = time.Minute

func (n *Previews) undeploy(ctx context.Context, s *state.State, system string) error {
	ctx, cancel := context.WithTimeout(ctx, undeployPatience)
	defer cancel()
	sys := s.Systems.At(system)
	if in, _ := s.Intent(system, sys.Intent); len(in.Source.Files) > 0 {
		req := api.DeployRequest{PlanRequest: api.PlanRequest{System: system, Kind: api.KindUndeploy, MergedWith: &sys.Intent},
			Proposal: rand.Text(), Base: sys.Generation, By: state.ByCluster, Why: "the system has expired"}
		u, err := planChange(s, req.PlanRequest, nil)
		if err != nil {
			return err
		}
		req.Digest = u.plan.Digest
		if _, err := n.Deployer.submit(ctx, Submission{DeployRequest: req, Origin: n.Cluster.Self}); err != nil {
			return err
		}
	}
	s, err := n.Cluster.Read(ctx)
	for err == nil && s.Systems.At(system).Settled != s.Systems.At(system).Intent && len(state.AwaitedNodes(s, system)) == 0 {
		s, err = n.Cluster.Raft.Wait(ctx, s.Index+1)
	}
	if err != nil {
		return fmt.Errorf("wait until the services have stopped: %w", err)
	}
	return nil
}
