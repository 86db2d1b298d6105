package state

import "strings"

// WhySwitchover is the prefix of Intent.Why for a deployment that only moves a server's primary to another node.
const WhySwitchover = "promote "

// RollbackIntent returns the number of the deployment before the last successful one. It skips switchovers, because a rollback does not undo them.
func (s *State) RollbackIntent(system string) uint64 {
	in, _ := s.Intent(system, s.Systems.At(system).Settled)
	for in.Kind == KindDeploy && strings.HasPrefix(in.Why, WhySwitchover) {
		in, _ = s.Intent(system, in.Parent)
	}
	return in.Parent
}
