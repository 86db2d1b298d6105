package health

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// maxClockOffset is well above the error of a measurement over a slow link. Beyond it, merged logs mislead.
const maxClockOffset = 5 * time.Second

const (
	seeMembers = "isonomia members"
	seeDoctor  = "isonomia doctor" // it tells a stopped agent from a blocked way
)

// Quorum counts the voters. Standbys do not count: it takes a quorum to give one a vote.
type Quorum struct{ Voters, Up int }

// Needed returns the smallest majority.
func (q Quorum) Needed() int { return q.Voters/2 + 1 }

// Spare returns how many more voters may fail. It is negative if the quorum is lost.
func (q Quorum) Spare() int { return q.Up - q.Needed() }

// CountQuorum counts the voters that are up in State and not silent.
func CountQuorum(s *state.State, seen Observations) Quorum {
	return Quorum{Voters: len(seen.Voters), Up: len(votersUp(s, seen))}
}

func votersUp(s *state.State, seen Observations) (names []string) {
	for _, id := range seen.Voters {
		// Without a leader nobody marks a node as up again.
		if down := s.Nodes.At(id).Down && seen.Leader != ""; !down && !seen.Nodes[id].Silent {
			names = append(names, s.NodeName(id))
		}
	}
	slices.Sort(names)
	return names
}

func (e *examination) checkQuorum() {
	q := CountQuorum(e.s, e.seen)
	switch {
	case e.seen.Leader == "":
		cause := "this node is not in contact with a cluster leader"
		if q.Voters > 0 && q.Spare() < 0 {
			cause = fmt.Sprintf("no quorum: this node reaches %d of %d voters, and needs %d to elect a leader", q.Up, q.Voters, q.Needed())
		}
		e.add(Problem{Code: NoQuorum, Since: e.seen.LeaderHeard, Hint: seeMembers,
			Message: cause + "; services keep running unless they need a lease (a permission that the leader renews), but no service can fail over and nothing can be changed" +
				". Start the missing voters or repair the network. If those nodes are permanently lost, see isonomia recover --help"})
	case q.Voters == 1 && e.members() > 1:
		voter := e.s.NodeName(e.seen.Voters[0])
		e.add(Problem{Code: SingleVoter, Node: voter, Hint: "isonomia whatif down " + voter,
			Message: voter + " is the only voter: if that node fails, the cluster has no leader, so no service can fail over and nothing can be changed"})
	case q.Voters > 1 && q.Spare() <= 0:
		e.add(Problem{Code: QuorumAtRisk, Hint: seeMembers,
			Message: fmt.Sprintf("%d of %d voters are up: if %s fails, the cluster loses its quorum and cannot elect a leader", q.Up, q.Voters, strings.Join(votersUp(e.s, e.seen), " or "))})
	}
}

func (e *examination) members() (count int) {
	for _, n := range e.s.Nodes.All() {
		if !n.Left && !n.Removed {
			count++
		}
	}
	return count
}

func (e *examination) checkNode(n state.Node) {
	seen := e.seen.Nodes[n.ID]
	absent := func(code Code, how, hint string) {
		e.add(e.withAdvice(Problem{Code: code, Node: n.Name, Since: seen.GoneSince, Message: n.Name + how, Hint: hint}))
	}
	switch {
	case n.Left || n.Removed:
	case e.seen.Leader == "" && !seen.Silent: // State is out of date, and the node answers
		e.checkLiveNode(n, seen)
	case n.Off:
		absent(NodeDown, " is switched off", seeMembers)
	case n.Down:
		absent(NodeDown, " is down, or cannot be reached", seeDoctor)
	case n.Away > 0 && e.seen.Leader != "":
		absent(NodeAway, " is away: its agent is stopped for a while, and the services on the node keep running", seeMembers)
	case seen.Silent:
		absent(NodeUnreachable, " does not answer requests from node "+e.s.NodeName(e.seen.Self), seeDoctor)
	default:
		e.checkLiveNode(n, seen)
	}
}

func (e *examination) checkLiveNode(n state.Node, seen Node) {
	add := func(code Code, message, hint string) {
		e.add(Problem{Code: code, Node: n.Name, Message: message, Hint: hint})
	}
	if seen.Fault != "" {
		add(NodeFaulty, n.Name+" has stopped applying the cluster's changes (the raft log): "+seen.Fault, seeMembers)
	}
	if seen.Sick != "" {
		p := Problem{Code: NodeSick, Node: n.Name, Message: n.Name + " accepts no new services or snapshots: " + seen.Sick, Hint: seeMembers}
		if n.Sick = seen.Sick; n.HasBrokenDisk() || strings.HasPrefix(n.Sick, state.SickFull) { // a stall may pass
			p.Severity = Critical
		}
		e.add(p)
	} else if outlook := n.Attributes[state.AttrDiskOutlook]; outlook != "" {
		add(DiskFilling, "the disk of "+n.Name+" "+PlainText(outlook, maxAlertText), "isonomia gc")
	}
	if n.HasOldKeeper() {
		add(KeeperOutdated, "the keeper process on "+n.Name+" is too old to be replaced in place: the old keeper enforces no resource limits, and updates of services on that node interrupt clients; "+
			"replacing the keeper restarts the node's services", "isonomia upgrade-keeper "+n.Name)
	}
	e.checkListener(n)
	e.checkProxy(n)
	if offset := seen.ClockOffset.Abs(); offset > maxClockOffset {
		add(ClockOffset, fmt.Sprintf("the clocks of %s and %s are %v apart", n.Name, e.s.NodeName(e.seen.Self), offset.Round(time.Second)), seeMembers)
	}
}

func (e *examination) checkSharedPorts() {
	for key, nodes := range e.seen.Unanswered {
		r, _ := plan.RelayedPort(e.s, key) // one that is gone has no system
		if _, examined := e.seen.Systems[r.System]; !examined {
			continue
		}
		for node, why := range nodes {
			e.add(Problem{Code: PortUnanswered, System: r.System, Service: r.Service, Node: node, Hint: "isonomia ports",
				Message: fmt.Sprintf("%s does not answer %s port %d (%s.%s): %s", node, r.Scope, r.Number, r.Service, r.Name, strings.TrimSpace(why))})
		}
	}
}
