package provision

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"golang.org/x/mod/semver"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Values of api.Member's fields Status and Role.
const (
	statusAlive    = "alive"
	statusDraining = "draining"
	statusLeft     = "left"
	statusRemoved  = "removed"
	roleLeader     = "leader"
	roleVoter      = "voter"
)

func isAlive(n api.Member) bool        { return n.Status == statusAlive || n.Status == statusDraining }
func hasLeftCluster(n api.Member) bool { return n.Status == statusLeft || n.Status == statusRemoved }
func isVoter(n api.Member) bool        { return n.Role == roleLeader || n.Role == roleVoter }

// resolveUpgradeTargets fills in the given targets with the ssh destinations remembered for their nodes. If none is given, it returns all members.
func resolveUpgradeTargets(given []Target, options []string, members []api.Member, known map[string]Target) ([]Target, error) {
	targets := slices.Clone(given)
	var unknown []string
	for _, n := range members {
		way, ok := known[n.ID]
		if way.Name = n.Name; options != nil {
			way.Options = options
		}
		i := slices.IndexFunc(given, func(t Target) bool { return t.Destination == n.Name || t.Destination == way.Destination })
		switch {
		case hasLeftCluster(n):
		case ok && i >= 0:
			targets[i] = way
		case ok && given == nil:
			targets = append(targets, way)
		case given == nil:
			unknown = append(unknown, n.Name)
		}
	}
	if unknown != nil {
		return nil, usageErrorf("give the SSH addresses once, and this computer remembers them: isonomia node upgrade USER@HOST...", "no SSH address is known for %s", strings.Join(unknown, ", "))
	}
	return targets, nil
}

// upgradeSteps returns the steps needed to make a node of cluster c run the new version of the program.
func upgradeSteps(m *machine, c clusterInfo, allowDowngrade bool) ([]Step, error) {
	f := m.facts
	switch {
	case f.Cluster == "":
		return nil, Failf("to make the machine a node, use isonomia node add", "this machine is not a node")
	case f.Cluster != c.id:
		return nil, Failf("", "this machine is node %s of another cluster (%.8s)", f.Name, f.Cluster)
	case m.Name != "" && m.Name != f.Name:
		return nil, Failf("give "+m.Name+"'s machine as USER@HOST", "this machine is node %s, not %s", f.Name, m.Name)
	case f.Left:
		return nil, Failf("", "node %s has left the cluster, or was removed", f.Name)
	case f.OutdatedState:
		return nil, Failf("upgrade it cold: replace the program on every node, and then reboot all of them; see docs/guides/UPGRADE.md",
			"the cluster cannot be upgraded node by node, because it runs a release before fd2b74a5, or has not finished its upgrade to fd2b74a5")
	case f.ByHand || !f.HasUnit:
		return nil, Failf("upgrade this node by hand: see docs/guides/UPGRADE.md", "the node's agent does not run as the systemd unit isonomia.service")
	case f.Running == f.Offered && f.Installed == f.Offered:
		return nil, nil
	case f.StopsServices:
		return nil, Failf("drain the node, and upgrade it by hand", "a restart of the agent would stop the node's services: its systemd unit has --stop-services or --back-within 0, or lacks KillMode=process")
	}
	if has := cmp.Or(f.Running, f.Installed); has != f.Offered && !allowDowngrade {
		if err := checkNotDowngrade(f.Offered.Version, has.Version); err != nil {
			return nil, err
		}
	}
	if f.Installed == f.Offered {
		return []Step{StepRestart}, nil
	}
	return []Step{StepInstall, StepRestart}, nil
}

// checkNotDowngrade returns an error if offered is, or may be, older than has. The first releases use a commit hash as their version, and count as older
// than all numbered ones.
func checkNotDowngrade(offered, has string) error {
	const hint = "add --allow-downgrade to install this version anyway"
	numbered := func(version string) string {
		if !strings.Contains(version, ".") { // a version without a dot is a commit hash, even if it has only digits
			return ""
		}
		return "v" + strings.TrimPrefix(version, "v")
	}
	a, b := numbered(offered), numbered(has)
	// Versions from go install (v0.0.0-DATE) are ordered by date and those from make by commits, so the two kinds cannot be compared.
	unrelated := semver.IsValid(a) && semver.IsValid(b) && strings.HasPrefix(a, "v0.0.0-") != strings.HasPrefix(b, "v0.0.0-")
	switch order := semver.Compare(a, b); {
	case order == 0 || unrelated:
		return Failf(hint, "the node has version %s, and it is not known whether this build of %s is newer", has, offered)
	case order < 0:
		return Failf(hint, "the node has version %s, and %s would be a downgrade", has, offered)
	}
	return nil
}

type clusterView struct {
	members  []api.Member
	problems []api.Problem
}

func (v clusterView) memberByID(id string) api.Member {
	if i := slices.IndexFunc(v.members, func(n api.Member) bool { return n.ID == id }); i >= 0 {
		return v.members[i]
	}
	return api.Member{Status: "unknown"}
}

// nextToUpgrade returns the pending machine that the cluster needs least: nodes that are down come first, and the leader last.
func (v clusterView) nextToUpgrade(pending []*machine) *machine {
	need := func(m *machine) int {
		n := v.memberByID(m.facts.NodeID)
		if !isAlive(n) {
			return -1
		}
		return map[string]int{roleVoter: 1, roleLeader: 2}[n.Role]
	}
	return slices.MinFunc(pending, func(a, b *machine) int { return need(a) - need(b) })
}

// checkRestartKeepsQuorum returns an error if restarting the node would lose the quorum. A sole voter may restart anyway; changes then wait for it.
func (v clusterView) checkRestartKeepsQuorum(id string) error {
	voters, absent := 0, []string{}
	for _, n := range v.members {
		if isVoter(n) {
			if voters++; !isAlive(n) {
				absent = append(absent, n.Name)
			}
		}
	}
	if n := v.memberByID(id); isVoter(n) && isAlive(n) && len(absent) > 0 && voters-len(absent)-1 <= voters/2 {
		return Failf("first bring the absent voters back online, or remove them from the cluster", "a restart of %s would lose the quorum, because voters are absent: %s", n.Name, strings.Join(absent, ", "))
	}
	return nil
}

// upgradeBlockingProblems are the health problems whose appearance stops a rolling upgrade. Others may just be detected by the new release.
var upgradeBlockingProblems = []health.Code{health.NoQuorum, health.NodeDown, health.NodeUnreachable, health.NodeAway, health.NodeSick, health.NodeFaulty,
	health.ServiceUnavailable, health.InstancesMissing, health.InstanceCrashing, health.InstanceUnhealthy, health.InstanceFailed, health.PortUnanswered,
	health.Unprotected, health.WritesBlocked, health.ReplicasMissing, health.ReplicaFailing}

// checkHealthyAfterUpgrade returns nil if a node is running again with the new version, and the cluster has gained no serious problem since the view before.
func (v clusterView) checkHealthyAfterUpgrade(f Facts, before clusterView) error {
	if n := v.memberByID(f.NodeID); !isAlive(n) || n.Version != f.Offered.Version {
		return fmt.Errorf("the cluster sees node %s as %s, with version %s", f.Name, n.Status, n.Version)
	}
	for _, p := range v.problems {
		same := func(q api.Problem) bool {
			return p.Code == q.Code && p.System == q.System && p.Service == q.Service && p.Node == q.Node
		}
		if slices.Contains(upgradeBlockingProblems, health.Code(p.Code)) && !slices.ContainsFunc(before.problems, same) {
			return fmt.Errorf("the cluster reports a new problem: %s", p.Message)
		}
	}
	return nil
}
