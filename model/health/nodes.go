package health

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// maxClockOffset is the largest tolerated difference between two nodes' clocks. It is well above the measuring error on a slow link; a larger offset
// would misorder merged logs.
const maxClockOffset = 5 * time.Second

const (
	membersHint = "isonomia members"
	doctorHint  = "isonomia doctor" // the doctor command can tell a stopped agent from a blocked network
)

// Quorum counts the raft voters, and how many of them are up. Standbys do not count, because promoting one to a voter needs a quorum.
type Quorum struct{ Voters, Up int }

// Needed returns the number of voters that form a majority.
func (q Quorum) Needed() int { return q.Voters/2 + 1 }

// Spare returns how many more voters may fail. It is negative if the quorum is lost.
func (q Quorum) Spare() int { return q.Up - q.Needed() }

// CountQuorum counts all voters, and those that are neither marked down in State nor unreachable from this node.
func CountQuorum(s *state.State, seen Observations) Quorum {
	return Quorum{Voters: len(seen.Voters), Up: len(liveVoterNames(s, seen))}
}

func liveVoterNames(s *state.State, seen Observations) (names []string) {
	for _, id := range seen.Voters {
		// Without a leader, nobody marks a returning node as up, so Down is ignored.
		if down := s.Nodes.At(id).Down && seen.Leader != ""; !down && !seen.Nodes[id].Silent {
			names = append(names, s.NodeName(id))
		}
	}
	slices.Sort(names)
	return names
}

func (e *problemChecker) checkQuorum() {
	q := CountQuorum(e.s, e.seen)
	switch {
	case e.seen.Leader == "":
		cause := "this node is not in contact with a cluster leader"
		if q.Voters > 0 && q.Spare() < 0 {
			cause = fmt.Sprintf("no quorum: this node reaches %d of %d voters, and needs %d to elect a leader", q.Up, q.Voters, q.Needed())
		}
		e.addProblem(Problem{Code: NoQuorum, Since: e.seen.LeaderHeard, Hint: membersHint,
			Message: cause + "; services keep running unless they need a lease (a permission that the leader renews), but no service can fail over and nothing can be changed" +
				". Start the missing voters or repair the network. If those nodes are permanently lost, see isonomia recover --help"})
	case q.Voters == 1 && e.countMembers() > 1:
		voter := e.s.NodeName(e.seen.Voters[0])
		e.addProblem(Problem{Code: SingleVoter, Node: voter, Hint: "isonomia whatif down " + voter,
			Message: voter + " is the only voter: if that node fails, the cluster has no leader, so no service can fail over and nothing can be changed"})
	case q.Voters > 1 && q.Spare() <= 0:
		e.addProblem(Problem{Code: QuorumAtRisk, Hint: membersHint,
			Message: fmt.Sprintf("%d of %d voters are up: if %s fails, the cluster loses its quorum and cannot elect a leader", q.Up, q.Voters, strings.Join(liveVoterNames(e.s, e.seen), " or "))})
	}
}

func (e *problemChecker) countMembers() (count int) {
	for _, n := range e.s.Nodes.All() {
		if !n.Left && !n.Removed {
			count++
		}
	}
	return count
}

func (e *problemChecker) checkNode(n state.Node) {
	seen := e.seen.Nodes[n.ID]
	absent := func(code Code, how, hint string) {
		if n.Draining {
			how += "; the node is drained"
		}
		e.addProblem(e.withDownNodeAdvice(Problem{Code: code, Node: n.Name, Since: seen.GoneSince, Message: n.Name + how, Hint: hint}))
	}
	switch {
	case n.Left || n.Removed:
	case e.seen.Leader == "" && !seen.Silent: // without a leader State may be stale, so trust that the node answers
		e.checkLiveNode(n, seen)
	case n.Off:
		absent(NodeDown, " is switched off", membersHint)
	case n.Down:
		absent(NodeDown, " is down, or cannot be reached", doctorHint)
	case n.Away > 0 && e.seen.Leader != "":
		absent(NodeAway, " is away: its agent is stopped for a while, and the services on the node keep running", membersHint)
	case seen.Silent:
		absent(NodeUnreachable, " does not answer requests from node "+e.s.NodeName(e.seen.Self), doctorHint)
	default:
		e.checkLiveNode(n, seen)
	}
}

func (e *problemChecker) checkLiveNode(n state.Node, seen Node) {
	add := func(code Code, message, hint string) {
		e.addProblem(Problem{Code: code, Node: n.Name, Message: message, Hint: hint})
	}
	if seen.Fault != "" {
		add(NodeFaulty, n.Name+" has stopped applying the cluster's changes (the raft log): "+seen.Fault, membersHint)
	}
	if seen.Sick != "" {
		p := Problem{Code: NodeSick, Node: n.Name, Message: n.Name + " accepts no new services or snapshots: " + seen.Sick, Hint: membersHint}
		if state.IsDiskFull(seen.Sick) {
			p.Hint = e.checkFullDisk(n)
		}
		if n.Sick = seen.Sick; n.HasBrokenDisk() || state.IsDiskFull(n.Sick) { // a full or broken disk is critical, unlike a slow disk, which may recover by itself
			p.Severity = Critical
		}
		e.addProblem(p)
	} else if outlook := n.Attributes[state.AttrDiskOutlook]; outlook != "" {
		add(DiskFilling, "the disk of "+n.Name+" "+PlainText(outlook, maxAlertTextBytes), "isonomia gc")
	}
	e.checkAPIListener(n)
	e.checkProxy(n)
	if offset := seen.ClockOffset.Abs(); offset > maxClockOffset {
		add(ClockOffset, fmt.Sprintf("the clocks of %s and %s are %v apart", n.Name, e.s.NodeName(e.seen.Self), offset.Round(time.Second)), membersHint)
	}
}

func (e *problemChecker) checkSharedPorts() {
	for key, nodes := range e.seen.Unanswered {
		r, _ := plan.RelayedPort(e.s, key) // r.System is empty if the port no longer exists
		if _, examined := e.seen.Systems[r.System]; !examined {
			continue
		}
		for node, why := range nodes {
			e.addProblem(Problem{Code: PortUnanswered, System: r.System, Service: r.Service, Node: node, Hint: "isonomia ports",
				Message: fmt.Sprintf("%s does not answer %s port %d (%s.%s): %s", node, r.Scope, r.Number, r.Service, r.Name, strings.TrimSpace(why))})
		}
	}
}
