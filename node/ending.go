package node

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Before raft closes, a stopping agent tells the cluster which of two cases applies. Either its services keep running
// and it will be back soon; then the node is not marked down. Or the machine is shutting down; then the services stop
// in order, and start elsewhere at once.

// ErrPower is the cause of a context that was cancelled because the machine is shutting down.
var ErrPower = errors.New("the machine is about to be switched off")

const (
	farewell   = 3 * time.Second  // for telling the cluster; without an answer the end counts as a death
	stopWithin = time.Minute      // for the services of a machine that is switched off; systemd gives a unit 90 s
	askWithin  = 2 * time.Second  // for asking the service manager
	sendWithin = 20 * time.Second // for passing on the last writes
)

// end tells the cluster why this agent exits. It runs after the loops have ended. told is the context that Run was
// given.
func (n *Node) end(told context.Context) {
	why := ""
	if n.cfg.StopServices {
		why = "the agent is configured to stop the services when it exits"
	} else if told.Err() != nil {
		why = switchedOff(told)
	}
	switch {
	case n.known().IsOutdated(): // no service runs, so there is nothing to announce
		if why != "" {
			n.logClose("keeper", n.stopServices())
		}
	case why != "":
		n.log.Info("the services on this node are stopped", "why", why)
		if err := n.switchOff(); err != nil {
			n.log.Warn("cannot announce this node's shutdown, so the cluster treats it as a failure, and starts its services elsewhere only after a delay", "err", err)
		}
	case told.Err() != nil && n.cfg.BackWithin > 0:
		if err := n.goAway(); err != nil {
			n.log.Warn("cannot announce that this agent is stopping, so the cluster treats the node as failed, and may move its services", "err", err)
			n.emit(api.Event{Kind: "away", Message: "the agent of " + n.cfg.Name + " is stopping, and the cluster will treat the node as failed: " + err.Error()})
		}
	}
}

// switchedOff returns the evidence that the whole machine is shutting down, or "" if only the agent is.
func switchedOff(told context.Context) string {
	switch {
	case errors.Is(context.Cause(told), ErrPower):
		return ErrPower.Error()
	case os.Getpid() == 1:
		return "the agent is process 1, so all processes end with it"
	}
	ctx, cancel := context.WithTimeout(context.Background(), askWithin)
	defer cancel()
	if _, err := os.Stat("/run/systemd/system"); err == nil {
		out, _ := exec.CommandContext(ctx, "systemctl", "is-system-running").Output() // it fails for every answer but "running"
		if strings.TrimSpace(string(out)) == "stopping" {
			return "systemd is shutting down this machine"
		}
		return ""
	}
	out, err := exec.CommandContext(ctx, "runlevel").Output()
	if level := strings.Fields(string(out)); err == nil && len(level) == 2 && (level[1] == "0" || level[1] == "6") {
		return "this machine is in runlevel " + level[1]
	}
	return ""
}

// goAway records in the log when this node will be back. Only then does it extend the keeper's lease to that time.
func (n *Node) goAway() error {
	ctx, cancel := context.WithTimeout(context.Background(), farewell+n.fsm.Slack())
	defer cancel()
	lease := agent.LeaseUntil(keeper.Boottime() + n.cfg.BackWithin)
	if err := n.keeper.CutLease(ctx, lease); err != nil { // a node that comes back must be able to cut its lease
		return fmt.Errorf("ask the keeper: %w", err)
	}
	self := n.fsm.State().Nodes.At(n.id.ID)
	if err := n.cluster.Propose(ctx, state.GoAway{ID: self.ID, Epoch: self.Epoch, Within: n.cfg.BackWithin, At: time.Now().UTC(), Voters: n.cluster.Voters()}); err != nil {
		return err
	}
	return n.agent.RenewKeeper(ctx, lease)
}

// switchOff stops this node's services, and records that in the log.
func (n *Node) switchOff() error {
	ctx, cancel := context.WithTimeout(context.Background(), stopWithin+sendWithin)
	defer cancel()
	stopAll := n.agent.StopAll
	handover := n.agent.Handover(sendWithin)
	if handover != nil && n.leavesQuorum() {
		var serving sync.WaitGroup
		defer serving.Wait()
		defer cancel()
		serving.Go(func() { n.api.ServeSnapshots(ctx) })
		serving.Go(func() { _ = n.fsm.TransferLeadership(ctx) }) // if it leads: its loops have ended, and others need their leases
		stopAll = handover.StopAll
	}
	n.network.Withdraw(ctx)
	if err := errors.Join(stopAll(ctx), n.stopServices()); err != nil || !n.leavesQuorum() {
		return err
	}
	off := state.SwitchOff{ID: n.id.ID, Epoch: n.fsm.State().Nodes.At(n.id.ID).Epoch}
	if handover != nil {
		off.Saved = handover.Await(ctx)
	}
	telling, cancelTelling := context.WithTimeout(context.Background(), farewell+n.fsm.Slack())
	defer cancelTelling()
	return n.cluster.Propose(telling, off)
}

// leavesQuorum reports whether the cluster could start this node's services elsewhere.
func (n *Node) leavesQuorum() bool {
	voters := n.cluster.Voters()
	return !slices.Equal(voters, []string{n.id.ID}) && state.MayBeAway(n.fsm.State(), n.id.ID, voters) == ""
}
