package access

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"strings"
	"time"
	"unicode"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/parsed"
	"github.com/isonomia-mesh/isonomia/node/security/trust"
)

// MaxAway bounds the absence of an agent, during which its exclusive services start nowhere else. It is the longest
// lease that a keeper accepts.
const MaxAway = time.Hour

// Vet returns why a command of a node must not reach the log; nil if it may. from is "" for a machine that asks to join.
//
// state.MayPropose decides which commands a worker may send; Vet checks their content. The leader calls Vet before it
// appends an entry, so a new rule here does not change how an old log is applied.
func Vet(s *state.State, from string, c state.Command) error {
	if isManager(s, from) || from != "" && !s.HasRoles() {
		return nil
	}
	switch c := c.(type) {
	case state.Admit:
		return vetNewcomer(c.Node)
	case state.Enrol:
		return vetID(c.ID, c.Key)
	case state.UpdateNode:
		return vetFacts(c.Host, c.Version, c.Attributes)
	case state.GoAway:
		if c.Within > MaxAway {
			return fmt.Errorf("an agent can announce an absence of at most %v", MaxAway)
		}
	case state.ReportEntrance:
		return vetEntrance(c.Entrance)
	case state.TakeSnapshot:
		return vetStray(s, from, c)
	case state.HoldSnapshots:
		trusted := plan.TrustIn(parsed.Model, s)
		for _, h := range c.Items {
			if snap, ok := s.Snapshots.Get(h.Key); ok && !h.Lost && !trusted.MayHold(from, snap) {
				return fmt.Errorf("%s was not asked to keep a copy of %s", s.NodeName(from), snap.Service)
			}
		}
	}
	return nil
}

// vetID ties an id to its key. A token signs the key only, so the node that passes a request on could put another id beside it.
func vetID(id string, key []byte) error {
	if id != mesh.NodeID(key) {
		return errors.New("the id in the request does not match its key")
	}
	return nil
}

func vetNewcomer(n state.Node) error {
	switch {
	case !trust.NodeName().MatchString(n.Name):
		return fmt.Errorf("%.80q is not a node name", n.Name)
	case n.Removed || n.Fenced || n.Off || n.Draining || n.Away != 0 || len(n.Systems) > 0:
		return errors.New("the request sets a node status that only the cluster may set")
	}
	return errors.Join(vetID(n.ID, n.Key), vetFacts(n.Host, n.Version, n.Attributes))
}

// maxFacts bounds the bytes of a node's attributes and version. Every member keeps them.
const maxFacts = 64 << 10

var hostName = regexp.MustCompile(`^[\w:][\w.:%-]*$`) // a bound in the pattern would cost each process 200 kB

// vetFacts checks texts that expressions can put into the files and variables of services. A text with braces could be
// taken for a secret's placeholder.
func vetFacts(host, version string, attributes map[string]string) error {
	if len(host) > 255 || !hostName.MatchString(host) {
		return fmt.Errorf("%.80q is not a host name or an IP address (--advertise)", host)
	}
	if listen, ok := attributes[state.AttrListen]; ok && !hostName.MatchString(listen) {
		return fmt.Errorf("%.80q is not a host name or an IP address (--bind)", listen)
	}
	odd := func(r rune) bool { return unicode.IsControl(r) || r == '{' || r == '}' }
	size := len(version)
	for name, value := range attributes {
		if size += len(name) + len(value); strings.ContainsFunc(name+value, odd) {
			return fmt.Errorf("the attribute %.80q has a brace or a control character", name)
		}
	}
	switch {
	case size > maxFacts:
		return fmt.Errorf("the attributes have %d bytes, and the limit is %d", size, maxFacts)
	case strings.ContainsFunc(version, odd):
		return fmt.Errorf("%.80q is no version", version)
	case strings.ContainsAny(attributes[state.DataAttribute], "\"'`$;&|<>\\"): // services on other nodes are told paths below it
		return errors.New("the path of the data directory contains a shell metacharacter: choose another path (--data)")
	}
	return nil
}

// vetEntrance keeps a report that Apply would refuse out of the log, and control characters out of the problems.
func vetEntrance(e state.Entrance) error {
	if len(e.Obstacles) > state.MaxObstacles || e.HTTPPort < 0 || e.HTTPPort > math.MaxUint16 {
		return fmt.Errorf("a report on a node's public ports must have a port, and at most %d problems", state.MaxObstacles)
	}
	for _, o := range e.Obstacles {
		if len(o.Detail) > state.MaxObstacleDetail || strings.ContainsFunc(o.Detail, unicode.IsControl) {
			return fmt.Errorf("the description of a problem with a port must be one line of at most %d bytes", state.MaxObstacleDetail)
		}
	}
	return nil
}

// vetStray accepts the snapshot of a stale copy only from a node that had the data. It refuses known content, because a
// second record would hide the first.
func vetStray(s *state.State, from string, c state.TakeSnapshot) error {
	if !c.Foreign {
		return nil // Apply asks for custody
	}
	component := state.CustodyKey(c.Snapshot.System, c.Snapshot.Service, c.Snapshot.Container)
	if !s.Keys.At(component).ReadBy(from) {
		return fmt.Errorf("%s never had the data of %.80q", s.NodeName(from), component)
	}
	if snap, known := s.SnapshotByID(component, c.Snapshot.ID); known && !snapshots.Hosts(s, from, component) {
		return fmt.Errorf("snapshot %d of %s already contains this data", snap.Generation, snap.Service)
	}
	return nil
}
