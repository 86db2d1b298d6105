package voting

import (
	"cmp"
	"slices"
)

// ServerInfo describes a raft server, or a member that may become one.
type ServerInfo struct {
	ID       string
	Wanted   bool // a member that may be a raft server: admitted, not removed, not leaving
	Up       bool // a member that may become one now: not marked down, not drained, not too old
	Present  bool // in the raft configuration
	Voter    bool
	Healthy  bool // it answers this leader
	CaughtUp bool // its log ends where the leader's does
	Sick     bool // it reports a problem of its own, such as a full disk
}

// Act is a kind of change to the raft configuration.
type Act string

// Acts.
const (
	ActAdd      Act = "add"      // as a non-voter: it gets the log
	ActPromote  Act = "promote"  // a non-voter to voter
	ActDemote   Act = "demote"   // a voter to non-voter
	ActRemove   Act = "remove"   // from the configuration
	ActTransfer Act = "transfer" // leadership, to ID
)

// Action is one change, with its reason for the log.
type Action struct {
	Act Act
	ID  string
	Why string
}

// Standbys is the largest number of raft servers besides the voters. They are caught up and ready to replace a voter.
// All other members follow.
const Standbys = 4

// Voters returns the number of voters for a cluster with the given number of members.
func Voters(members int) int {
	switch {
	case members >= 5:
		return 5
	case members >= 3:
		return 3
	}
	return 1
}

// Shape returns the changes that the leader (self) should make to the raft configuration, in order. The leader calls it
// again after the last change, or after the first that fails. An empty result means that nothing can be improved now.
// Shape is pure, and follows these rules:
//
//   - One or two members have 1 voter, three or four have 3, five or more have 5. Dead members count.
//   - There are at most Standbys non-voters, chosen by id. A dead one is removed when another member can replace it.
//   - Voters are added in pairs, once both are healthy and caught up. So their number is never even for long.
//   - A dead voter is replaced by a standby: the standby is promoted first, then the voter is demoted. Without a standby
//     it stays a voter, because a smaller majority would be no safer. Exception: if two of five are dead, both are demoted.
//   - A sick voter that still answers is replaced in the same way, by a standby that is not sick. A sick leader hands
//     over first.
//   - A server that is no longer wanted is removed at once, and the number of voters is adjusted.
//   - A change waits if it would leave the voters without a healthy majority.
//   - The leader is never demoted or removed. It transfers leadership, and its successor makes the change.
func Shape(servers []ServerInfo, self string) []Action {
	s := newShape(servers, self)
	if s.want == 0 {
		return nil // no member is known: State is still empty
	}
	s.dropNonvoters()
	s.dropSurplus()
	s.addWanted()
	if s.leaving() {
		return s.acts
	}
	s.grow()
	s.replace()
	s.removeUnwanted()
	for target := s.target(); s.count(ServerInfo.wantedVoter) > target && s.demoteOne(); {
	}
	s.removeUnwanted() // removals that had to wait for the demotion of a dead voter
	return s.acts
}

// shape is the configuration as it will be after acts.
type shape struct {
	self    string
	want    int // voters
	servers []ServerInfo
	acts    []Action
}

func newShape(servers []ServerInfo, self string) *shape {
	s := &shape{self: self, servers: slices.Clone(servers)}
	slices.SortFunc(s.servers, func(a, b ServerInfo) int { return cmp.Compare(a.ID, b.ID) })
	for i := range s.servers {
		switch v := &s.servers[i]; {
		case v.ID == self:
			v.Healthy, v.CaughtUp = true, true
		case !v.Present:
			v.Healthy, v.CaughtUp = false, false // not asked yet
		}
	}
	if wanted := s.count(func(v ServerInfo) bool { return v.Wanted }); wanted > 0 {
		s.want = Voters(wanted)
	}
	return s
}

func (s *shape) count(is func(ServerInfo) bool) int {
	n := 0
	for _, v := range s.servers {
		if is(v) {
			n++
		}
	}
	return n
}

func (s *shape) pick(is func(ServerInfo) bool) []string {
	var ids []string
	for _, v := range s.servers {
		if is(v) {
			ids = append(ids, v.ID)
		}
	}
	return ids
}

func (v ServerInfo) standby() bool {
	return v.Wanted && v.Present && !v.Voter && v.Healthy && v.CaughtUp
}
func (v ServerInfo) wantedVoter() bool { return v.Wanted && v.Voter }

// deadNonvoter reports whether a non-voter is silent and also marked down in State.
func (v ServerInfo) deadNonvoter() bool {
	return v.Wanted && v.Present && !v.Voter && !v.Healthy && !v.Up
}

// do adds a change to acts and makes it in the copy, unless that would leave the voters without a healthy majority.
func (s *shape) do(act Act, id, why string) bool {
	i := slices.IndexFunc(s.servers, func(v ServerInfo) bool { return v.ID == id })
	before := s.servers[i]
	after := before
	switch act {
	case ActAdd:
		after.Present = true
	case ActPromote:
		after.Voter = true
	case ActDemote:
		after.Voter = false
	case ActRemove:
		after.Voter, after.Present = false, false
	}
	s.servers[i] = after
	if before.Voter != after.Voter && !s.healthyMajority() {
		s.servers[i] = before
		return false
	}
	s.acts = append(s.acts, Action{act, id, why})
	return true
}

func (s *shape) healthyMajority() bool {
	voters := s.count(func(v ServerInfo) bool { return v.Voter })
	healthy := s.count(func(v ServerInfo) bool { return v.Voter && v.Healthy })
	return healthy > voters/2
}

func (s *shape) present() int {
	return s.count(func(v ServerInfo) bool { return v.Wanted && v.Present })
}

// addWanted fills the places that are free or taken by dead non-voters.
func (s *shape) addWanted() {
	free := s.want + Standbys - s.present()
	dead := s.pick(ServerInfo.deadNonvoter)
	for _, id := range s.pick(func(v ServerInfo) bool { return v.Wanted && !v.Present && v.Up }) {
		switch {
		case free > 0:
			free--
		case len(dead) > 0:
			s.do(ActRemove, dead[0], "another node replaces this unreachable raft server")
			dead = dead[1:]
		default:
			return
		}
		s.do(ActAdd, id, "the cluster has too few raft servers")
	}
}

// dropSurplus removes non-voters beyond Standbys, dead ones first, then the last by id. They are left when a voter was
// replaced, or when the number of voters has changed.
func (s *shape) dropSurplus() {
	nonvoter := func(v ServerInfo) bool { return v.Wanted && v.Present && !v.Voter && v.ID != s.self }
	dead := s.pick(func(v ServerInfo) bool { return nonvoter(v) && !v.Healthy })
	alive := s.pick(func(v ServerInfo) bool { return nonvoter(v) && v.Healthy })
	order := append(dead, backwards(alive)...)
	for _, id := range order[:min(len(order), max(0, s.present()-s.want-Standbys))] {
		s.do(ActRemove, id, "there are more standby raft servers than needed")
	}
}

func (s *shape) dropNonvoters() {
	for _, id := range s.pick(func(v ServerInfo) bool { return !v.Wanted && v.Present && !v.Voter && v.ID != s.self }) {
		s.do(ActRemove, id, "the node left the cluster or was removed")
	}
}

// leaving reports whether the leader is no longer wanted. If so, it only picks or promotes a successor and hands over.
func (s *shape) leaving() bool {
	if s.count(func(v ServerInfo) bool { return v.ID == s.self && !v.Wanted }) == 0 {
		return false
	}
	successors := s.pick(func(v ServerInfo) bool { return v.wantedVoter() && v.Healthy && v.CaughtUp })
	if len(successors) == 0 {
		if standby := s.pick(ServerInfo.standby); len(standby) > 0 && s.do(ActPromote, standby[0], "the leader leaves") {
			successors = standby
		}
	}
	if len(successors) > 0 {
		s.acts = append(s.acts, Action{ActTransfer, successors[0], "the leader leaves"})
	}
	return true
}

// grow promotes standbys until the wanted number of voters is reached, or the highest odd number possible.
func (s *shape) grow() {
	standby := s.pick(ServerInfo.standby)
	have := s.count(ServerInfo.wantedVoter)
	n := min(max(0, s.want-have), len(standby))
	if n > 0 && (have+n)%2 == 0 {
		n--
	}
	for _, id := range standby[:n] {
		s.do(ActPromote, id, "voters are missing")
	}
}

// replace puts standbys in the place of dead voters, and of sick ones; the leader hands over first.
func (s *shape) replace() {
	dead := s.pick(func(v ServerInfo) bool { return v.wantedVoter() && !v.Healthy })
	sick := s.pick(func(v ServerInfo) bool { return v.wantedVoter() && v.Healthy && v.Sick && v.ID != s.self })
	sound := s.pick(func(v ServerInfo) bool { return v.standby() && !v.Sick })
	standby := append(sound, s.pick(func(v ServerInfo) bool { return v.standby() && v.Sick })...)
	for i := range min(len(dead), len(standby)) {
		s.swap(standby[i], dead[i], "does not answer")
	}
	for i := range min(len(sick), len(sound)-len(dead)) {
		s.swap(sound[len(dead)+i], sick[i], "reports a fault of its own")
	}
}

func (s *shape) swap(standby, voter, why string) {
	if s.do(ActPromote, standby, "the node replaces a voter that "+why) {
		s.do(ActDemote, voter, "the voter "+why+", and another node has replaced it")
	}
}

// removeUnwanted takes voters out, dead ones first.
func (s *shape) removeUnwanted() {
	for _, healthy := range []bool{false, true} {
		unwanted := s.pick(func(v ServerInfo) bool { return v.Voter && !v.Wanted && v.Healthy == healthy && v.ID != s.self })
		for _, id := range unwanted {
			s.do(ActRemove, id, "the node left the cluster or was removed")
		}
	}
}

// target returns how many of the wanted voters may stay.
func (s *shape) target() int {
	have := s.count(ServerInfo.wantedVoter)
	dead := s.count(func(v ServerInfo) bool { return v.wantedVoter() && !v.Healthy })
	coming := s.count(func(v ServerInfo) bool { return v.Wanted && !v.Voter && v.Healthy })
	switch {
	case have == 5 && dead == 2 && s.count(ServerInfo.standby) == 0:
		return 3
	case have < s.want && have%2 == 0 && coming == 0:
		return have - 1 // one voter of a pair was promoted, and the other died
	}
	return s.want
}

// demoteOne demotes a dead voter, or else the last voter by id that is not the leader. It reports whether it did.
func (s *shape) demoteOne() bool {
	others := s.pick(func(v ServerInfo) bool { return v.wantedVoter() && v.ID != s.self })
	dead := s.pick(func(v ServerInfo) bool { return v.wantedVoter() && !v.Healthy })
	for _, id := range append(dead, backwards(others)...) {
		if s.do(ActDemote, id, "there are more voters than needed") {
			return true
		}
	}
	return false
}

func backwards(ids []string) []string {
	ids = slices.Clone(ids)
	slices.Reverse(ids)
	return ids
}
