package state

import "strings"

// WhySwitchover begins the reason of an intent that only gives a server another primary.
const WhySwitchover = "promote "

// RollbackIntent returns the intent that the settled one replaced. Switchovers do not count, for no rollback undoes them.
func (s *State) RollbackIntent(system string) uint64 {
	in, _ := s.Intent(system, s.Systems.At(system).Settled)
	for in.Kind == KindDeploy && strings.HasPrefix(in.Why, WhySwitchover) {
		in, _ = s.Intent(system, in.Parent)
	}
	return in.Parent
}
