package state

import (
	"fmt"
	"time"
)

// Roles of nodes. Managers are trusted: they hold the log and may sign, and root on a manager operates the cluster. A worker runs
// services, and may speak about itself only.
const (
	RoleManager = "manager"
	RoleWorker  = "worker"
)

// Role returns the node's role.
func (n Node) Role() string {
	if n.Server {
		return RoleManager
	}
	return RoleWorker
}

// From names the node from which the leader got the commands that follow in its entry, as the connection proved it. The leader, which is a
// manager, writes it. An entry without it is the leader's own.
type From struct {
	Node string `cbor:"1,keyasint"`
}

func (From) command() {}

// MayPropose returns why a node may not propose a command; "" if it may.
func MayPropose(s *State, node string, c Command) string {
	n, ok := s.Nodes.Get(node)
	switch {
	case !ok || n.Removed:
		return fmt.Sprintf("node %s is not a member", s.NodeName(node))
	case n.Server || speaksOf(c, node) && !knownToAll(s, c):
		return ""
	}
	return fmt.Sprintf("%s is a worker, and speaks about itself only", n.Name)
}

// speaksOf reports whether a command is a node's word about itself, or proves its right by itself. It is the table of what workers may propose.
func speaksOf(c Command, node string) bool {
	switch c := c.(type) {
	case Admit, Enrol:
		return true // a token proves it
	case UpdateNode:
		return c.ID == node
	case GoAway:
		return c.ID == node
	case ComeBack:
		return c.ID == node
	case SwitchOff:
		return c.ID == node
	case Leave:
		return c.ID == node
	case Rejoin:
		return c.ID == node
	case Claims:
		return c.Node == node
	case Reports:
		return c.Node == node
	case HoldSnapshots:
		return c.Node == node
	case GiveUpState:
		return c.Node == node
	case TakeSnapshot:
		return c.Snapshot.Node == node && (!c.Foreign || c.Snapshot.Stray) // an import is an operator's word
	}
	return false
}

// knownToAll reports whether a command proves its right by what every member reads in State. The tokens of earlier releases are like that.
func knownToAll(s *State, c Command) bool {
	id := ""
	switch c := c.(type) {
	case Admit:
		id = c.Token
	case Enrol:
		id = c.Token
	}
	tok, ok := s.Tokens.Get(id)
	return ok && len(tok.Key) == 0
}

// StampedBy returns a command with the leader's time, where time decides whether it is taken: another node could say any.
func StampedBy(leader time.Time, c Command) Command {
	switch c := c.(type) {
	case Admit:
		c.Now = leader
		return c
	case Enrol:
		c.Now = leader
		return c
	}
	return c
}
