package state

import (
	"bytes"
	"maps"
	"strings"
)

// RollbackIntent returns the number of the deployment before the last successful one. It skips switchovers and the preparations of one-off
// commands, because a rollback does not undo them.
func (s *State) RollbackIntent(system string) uint64 {
	in, _ := s.Intent(system, s.Systems.At(system).Settled)
	for in.Switchover || in.ForOneOff {
		in, _ = s.Intent(system, in.Parent)
	}
	return s.LastIntentThatRan(system, in.Parent)
}

// SettledUpdate returns the number of the last successful deployment that was more than the preparation of a one-off command.
func (s *State) SettledUpdate(system string) uint64 {
	settled := s.Systems.At(system).Settled
	if in, _ := s.Intent(system, settled); in.ForOneOff {
		return in.Parent
	}
	return settled
}

// isUnmarkedSwitchover recognizes a switchover in State before seventhRelease, where only Why named it. A person's --why may begin with the same
// word, but a switchover never changes the files or the packages.
func (s *State) isUnmarkedSwitchover(in Intent) bool {
	parent, kept := s.Intent(in.System, in.Parent)
	isUpdate := kept && (!maps.EqualFunc(in.Source.Files, parent.Source.Files, bytes.Equal) || !maps.Equal(in.Packages, parent.Packages))
	return in.Kind == KindDeploy && strings.HasPrefix(in.Why, "promote ") && !isUpdate
}

// markSwitchovers sets Intent.Switchover when State is upgraded to seventhRelease.
func markSwitchovers(s *State) {
	for key, in := range s.Intents.All() {
		if in.Switchover = s.isUnmarkedSwitchover(in); in.Switchover {
			s.Intents = s.Intents.Set(key, in)
		}
	}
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
