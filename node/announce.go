package node

import (
	"context"
	"maps"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/access"
)

// factsEvery is how often a node checks whether its announced facts still hold.
const factsEvery = 5 * time.Second

// announceLoop announces changes to this node's attributes and version, at most once a minute. It announces a
// change of address or of disk health at once.
func (n *Node) announceLoop(ctx context.Context) error {
	changed, stop := n.fsm.Watch()
	defer stop()
	last := "" // the sickness announced last: a node whose disk takes no writes may not see it in its own State
	retry := wait.Backoff{First: time.Second, Most: factsEvery}
	for ctx.Err() == nil {
		have, member := n.fsm.State().Nodes.Get(n.id.ID)
		if !member {
			wait.For(ctx, factsEvery, changed)
			continue
		}
		sick := n.disk.Sick()
		told, err := n.announce(ctx, have, sick, sick != last)
		if err == nil && told {
			last = sick
			retry.Reset()
		}
		switch {
		case err != nil:
			n.log.Debug("announcing", "err", err)
			wait.For(ctx, retry.Next())
		case told && !n.awaitsRedirects():
			wait.Until(ctx, time.Now().Add(time.Minute), n.disk.Changed(), n.agent.PortTaken(), n.agent.Lacks.Found(), n.agent.Servers.Changed(), n.keeperStarted, n.address.changed)
		default:
			wait.For(ctx, factsEvery, n.disk.Changed(), n.agent.PortTaken(), n.agent.Lacks.Found(), n.agent.Servers.Changed(), n.keeperStarted, n.address.changed)
		}
	}
	return nil
}

// announce updates this node's record in State if it is out of date, or if force is set.
func (n *Node) announce(ctx context.Context, have state.Node, sick string, force bool) (done bool, err error) {
	now := selfNode(n.cfg, n.id, n.address.hosts(), have.Attributes)
	if n.oldKeeper.Load() {
		maps.Copy(now.Attributes, map[string]string{state.AttrKeeper: state.OldKeeper, state.AttrLimits: state.None, state.AttrImages: "no"})
	}
	if delete(now.Attributes, state.AttrNetwork); n.redirects(ctx, have) {
		now.Attributes[state.AttrNetwork] = "yes"
	}
	if n.oldKeeper.Load() || n.fsm.State().Version < state.ContainerVersion {
		delete(now.Attributes, state.AttrRuntime)
	}
	if n.fsm.State().Version >= 3 {
		now.Taken = n.agent.PortsTaken(ctx, have)
	}
	if lacks := n.agent.Lacks.Still(ctx, have.Attributes[state.AttrLacks]); lacks != "" {
		now.Attributes[state.AttrLacks] = lacks
	}
	if outlook := n.disk.Outlook(); outlook != "" {
		now.Attributes[state.AttrDiskOutlook] = outlook
	}
	if versions := n.agent.Servers.Attribute(); versions != "" && n.cfg.Attributes[state.AttrServerVersions] == "" {
		now.Attributes[state.AttrServerVersions] = versions
	}
	now.Attributes[types.AttrPostgreSQL] += n.agent.Collations.Announcement(n.fsm.State(), n.id.ID)
	if !force && slices.Equal(have.Taken, now.Taken) && sick == have.Sick && maps.Equal(have.Attributes, now.Attributes) && have.Host == now.Host && have.Version == now.Version && have.StateMax == now.StateMax {
		return false, nil
	}
	told := state.UpdateNode{ID: n.id.ID, Attributes: now.Attributes, Host: now.Host, Version: now.Version, StateMax: now.StateMax, Sick: sick, Taken: now.Taken}
	if err := access.Vet(n.fsm.State(), n.id.ID, told); err != nil {
		n.log.Error("the cluster refuses this node's address or attributes: correct them, and restart the agent", "err", err)
		return true, nil // a try every second would not help
	}
	err = n.proposeFacts(ctx, told)
	return err == nil, err
}

// announceTry bounds one try to announce.
const announceTry = 5 * time.Second

func (n *Node) proposeFacts(ctx context.Context, what state.UpdateNode) error {
	ctx, cancel := context.WithTimeout(ctx, n.fsm.CommitTimeout(announceTry))
	defer cancel()
	propose := n.fsm.Propose
	if what.Sick != "" {
		propose = n.fsm.ProposeAround
	}
	res, err := propose(ctx, what)
	if err != nil {
		return err
	}
	return res[0].Err()
}
