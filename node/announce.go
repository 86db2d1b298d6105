package node

import (
	"context"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/security/access"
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
		looked := n.looks.begin()
		told, err := n.announce(ctx, have, sick, sick != last)
		close(looked)
		if err == nil && told {
			last = sick
			retry.Reset()
		}
		switch {
		case err != nil:
			n.log.Debug("cannot report this node's address and attributes to the cluster", "err", err)
			wait.For(ctx, retry.Next())
		case told && !n.maySoonSupportRedirects():
			wait.Until(ctx, time.Now().Add(time.Minute), n.disk.Changed(), n.agent.Strangers.Changed(), n.agent.Lacks.Found(), n.agent.Servers.Changed(), n.keeperStarted, n.address.changed, n.looks.wanted)
		default:
			wait.For(ctx, factsEvery, n.disk.Changed(), n.agent.Strangers.Changed(), n.agent.Lacks.Found(), n.agent.Servers.Changed(), n.keeperStarted, n.address.changed, n.looks.wanted)
		}
	}
	return nil
}

// looks lets others wait for a round of announceLoop that begins after they ask.
type looks struct {
	wanted chan struct{}                 // capacity 1
	next   atomic.Pointer[chan struct{}] // closed at the end of the round that begins next
}

func newLooks() *looks {
	l := &looks{wanted: make(chan struct{}, 1)}
	l.next.Store(new(make(chan struct{})))
	return l
}

// begin returns the channel to close at the end of this round.
func (l *looks) begin() chan struct{} { return *l.next.Swap(new(make(chan struct{}))) }

// lookAgain returns when this node has examined its machine anew, and has tried to announce any change.
func (n *Node) lookAgain(ctx context.Context) error {
	n.agent.Lacks.Expire()
	n.agent.AwaitFreedSpace(ctx, time.Second)
	n.disk.CheckForRoom()
	looked := *n.looks.next.Load()
	wait.Wake(n.looks.wanted)
	wait.Until(ctx, time.Time{}, looked)
	return ctx.Err()
}

// announce updates this node's record in State if it is out of date, or if force is set.
func (n *Node) announce(ctx context.Context, have state.Node, sick string, force bool) (done bool, err error) {
	now := selfNode(n.cfg, n.id, n.address.currentHosts(), have.Attributes)
	if delete(now.Attributes, state.AttrNetwork); n.supportsConnectionRedirects(ctx, have) {
		now.Attributes[state.AttrNetwork] = "yes"
	}
	now.Taken = n.agent.Strangers.PortsTaken(ctx, have)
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
