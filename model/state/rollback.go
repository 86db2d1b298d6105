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
	return s.LastIntentThatRan(system, in.Parent)
}

// LastIntentThatRan returns a successful intent, or the one before it if it only took the whole system down. After down and up, people who roll back
// mean the previous version, and not an outage.
func (s *State) LastIntentThatRan(system string, number uint64) uint64 {
	for {
		in, kept := s.Intent(system, number)
		isUndeploy := in.Kind != KindDeploy && (len(in.Source.Files) == 0 || len(in.Excluded) > 0)
		if !kept || !isUndeploy {
			return number
		}
		if keys, _ := s.Manifest(system, in.Last); len(keys) > 0 {
			return number
		}
		number = in.Parent
	}
}
