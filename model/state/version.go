package state

// StateVersion is the newest version of State and of the gates that this binary understands. If the cluster's version
// is higher, this node stops applying the log: "this node must be upgraded".
const StateVersion = eighthRelease

// IsOutdated reports whether State is from before the latest release, as after a cold upgrade, or in the first moment of a new cluster.
// Only Apply knows the rules of such a State, so nothing may be planned or started until the leader has upgraded it.
func (s *State) IsOutdated() bool { return s.Cluster.ID != "" && s.Version < seventhRelease }

// IsUpgraded reports whether State has this binary's version. Until then, members may run the latest release, which cannot read newer commands and fields.
func (s *State) IsUpgraded() bool { return s.Version >= StateVersion }

// HasRoles reports whether State tells managers from workers. That of the first release does not, and the mesh and Raft work before it is upgraded.
func (s *State) HasRoles() bool { return s.Version >= secondRelease }

// IsTooNewFor reports whether a member has last announced a binary that cannot apply the log any more.
func (s *State) IsTooNewFor(n Node) bool { return n.StateMax < s.Version }

// NodesToUpgrade returns the members that have not announced a binary which understands this one's version of State.
func (s *State) NodesToUpgrade() []Node { return s.nodesBelow(StateVersion) }

func (s *State) nodesBelow(version int) (nodes []Node) {
	for _, n := range s.Nodes.All() {
		if n.StateMax < version && !n.Left && !n.Removed {
			nodes = append(nodes, n)
		}
	}
	return nodes
}

// MayUpgradeWithout reports whether the upgrade need not wait for a member that is dead. A member with the latest release keeps its chance to
// come back, unless the wait would keep all services from running.
// version is the one to upgrade to: Apply also replays the upgrades of earlier releases.
func (s *State) MayUpgradeWithout(n Node, version int) bool {
	previous := seventhRelease
	if version < eighthRelease {
		previous = sixthRelease
	}
	return s.Cluster.ID != "" && s.Version < previous || n.StateMax < previous
}
