package node

import (
	"context"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/acceptor"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
)

// RunKeeper runs the keeper's process.
func RunKeeper(dir string) error { return keeper.Main(dir) }

// RunAcceptor runs a program for each connection to the socket that this process was handed, at most atOnce at one time.
func RunAcceptor(atOnce int, program []string) error { return acceptor.Run(atOnce, program) }

// CheckKeeper returns an error unless this program can take over from a keeper whose handover file has that version.
func CheckKeeper(version string) error {
	if !keeper.Understands(version) {
		return fmt.Errorf("this release cannot take over from a running keeper process whose handover file has version %s", version)
	}
	return nil
}

// openKeeper finds the keeper of this data directory, or starts it. The keeper outlives the agent.
func (n *Node) openKeeper(ctx context.Context) error {
	n.sendLogLimitsToKeeper()
	k, err := n.ensureKeeper(ctx)
	if err != nil {
		return err
	}
	n.keeper, n.keeperStarted = k, make(chan struct{}, 1)
	n.onClose(func() { n.logClose("keeper", k.Close()) })
	old, err := k.Old(ctx)
	if !old {
		return err
	}
	n.oldKeeper.Store(true)
	if starts, err := k.List(ctx); err != nil || len(starts) > 0 {
		return err
	}
	if err := k.Retire(ctx); err != nil { // it has no processes, so nothing restarts
		return fmt.Errorf("stop the old keeper process: %w", err)
	}
	return n.startKeeper(ctx)
}

// startKeeper starts a keeper in the place of a dead one. The existing client connects to it.
func (n *Node) startKeeper(ctx context.Context) error {
	k, err := n.ensureKeeper(ctx)
	if err != nil {
		return err
	}
	defer func() { n.logClose("second keeper client", k.Close()) }()
	old, err := k.Old(ctx)
	if err != nil {
		return err
	}
	n.oldKeeper.Store(old)
	select {
	case n.keeperStarted <- struct{}{}:
	default:
	}
	return nil
}

func (n *Node) ensureKeeper(ctx context.Context) (*keeper.Client, error) {
	exe, err := executable()
	if err != nil {
		return nil, err
	}
	return keeper.Ensure(ctx, n.cfg.Dir, exe, []string{"keeper", n.cfg.Dir})
}

// retirePatience is how long the agent of a former member waits for its services to end. The keeper goes on without it.
const retirePatience = 5 * time.Minute

// retire ends every service of this node within its own grace time, and then the keeper.
func (n *Node) retire() error {
	ctx, cancel := context.WithTimeout(context.Background(), retirePatience)
	defer cancel()
	return n.keeper.Retire(ctx)
}

// stopServices is like retire, but for a machine that is being switched off and cannot wait.
func (n *Node) stopServices() error {
	ctx, cancel := context.WithTimeout(context.Background(), 30*time.Second)
	defer cancel()
	return n.keeper.Shutdown(ctx, 10*time.Second)
}
