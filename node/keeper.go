package node

import (
	"context"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/net/acceptor"
	"github.com/isonomia-mesh/isonomia/internal/linux/feature"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/api"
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
	n.sendLogLimitsToKeeper(ctx)
	k, err := n.ensureKeeper(ctx)
	for retry := (wait.Backoff{First: time.Second, Most: 5 * time.Second}); feature.IsTransient(err); k, err = n.ensureKeeper(ctx) {
		n.log.Error("cannot start the keeper process, which supervises services; will try again", "err", err)
		if err := retry.Wait(ctx); err != nil {
			return err
		}
	}
	if err != nil {
		return err
	}
	n.keeper, n.keeperStarted = k, make(chan struct{}, 1)
	n.onClose(func() { n.logClose("keeper", k.Close()) })
	return nil
}

// replaceOldKeeper makes sure that the agent never works with a keeper from before release cb9a0d2, which would ignore parts of what it is asked
// to start. It refuses if that would end a service.
func (n *Node) replaceOldKeeper(ctx context.Context) error {
	if old, err := n.keeper.Old(ctx); !old {
		return err
	}
	if busy, err := n.keeper.HasServices(ctx); err != nil {
		return err
	} else if busy {
		return &api.Error{Code: api.CodeConflict, Message: "this node's services run under a keeper process from before release cb9a0d2, which this release cannot work with",
			Hint: "Reboot this machine, which restarts the node's services."}
	}
	if err := n.keeper.Retire(ctx); err != nil {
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
	n.logClose("second keeper client", k.Close())
	wait.Wake(n.keeperStarted)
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
