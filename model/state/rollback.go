package state

import (
	"bytes"
	"maps"
	"slices"
	"strings"
)

// Purpose says what a deployment (intent) was for. Apply decides it, so this file is part of the log format.
type Purpose string

// The purposes of a deployment. A rollback undoes only an update or a down, and passes over the others.
const (
	PurposeUpdate     Purpose = "update"
	PurposeDown       Purpose = "down"     // it leaves no service deployed
	PurposeRollback   Purpose = "rollback" // by a person, or after a failure
	PurposeRepeat     Purpose = "repeat"   // it starts or recreates what ran before, as up does after down
	PurposeRestore    Purpose = "restore"
	PurposeSwitchover Purpose = "switchover"
	PurposeOneOff     Purpose = "one-off"
)

// withPurpose returns a new intent with its purpose, and with the targets of its rollbacks. settled is the intent that had succeeded last.
func withPurpose(s *State, in Intent, settled uint64, setsSecrets, changesNothing bool) Intent {
	previous, _ := s.Intent(in.System, settled)
	switch failed, _ := s.Intent(in.System, settled-1); {
	case in.Kind == KindAuto:
		failed, _ = s.Intent(in.System, in.Number-1)
		in.BeforeFailure = failed.BeforeFailure
	case in.Kind != KindDeploy:
	case previous.BeforeFailure != 0 && previous.Kind == KindAuto && maps.Equal(failed.Packages, in.Packages): // a pipeline retries a bad release
		in.BeforeFailure = previous.BeforeFailure
	default:
		in.BeforeFailure = settled
	}
	if previous.Purpose == PurposeOneOff {
		previous, _ = s.Intent(in.System, previous.Parent)
	}
	ran, _ := s.Intent(in.System, s.lastThatRan(in.System, previous.Number))
	isSame := maps.EqualFunc(in.Source.Files, ran.Source.Files, bytes.Equal) && maps.Equal(in.Packages, ran.Packages) &&
		slices.Equal(in.Excluded, ran.Excluded) && maps.Equal(in.Scaled, ran.Scaled)
	isSame = (isSame || changesNothing) && !setsSecrets
	for name, version := range in.Secrets { // ran may have more: a rollback lists the secrets of the failed deployment, and deletes them at its end
		isSame = isSame && ran.Secrets[name] == version
	}
	switch in.Undo = previous.Undo; {
	case in.Kind != KindDeploy && deploysNothing(s, in):
		in.Purpose, in.Undo = PurposeDown, ran.Number
	case in.Kind == KindRollback || in.Kind == KindAuto:
		target, _ := s.Intent(in.System, in.Target)
		in.Purpose, in.Undo = PurposeRollback, target.Undo
	case in.Restores:
		in.Purpose = PurposeRestore
	case in.Switchover:
		in.Purpose = PurposeSwitchover
	case in.ForOneOff:
		in.Purpose = PurposeOneOff
	case isSame && ran.Number != 0:
		in.Purpose, in.Undo = PurposeRepeat, ran.Undo
	default:
		in.Purpose, in.Undo = PurposeUpdate, ran.Number
	}
	return in
}

func deploysNothing(s *State, in Intent) bool {
	if len(in.Source.Files) > 0 && len(in.Excluded) == 0 {
		return false
	}
	keys, _ := s.Manifest(in.System, in.Last)
	return len(keys) == 0
}

// recordPurposes gives the intents from before eighthRelease, whose keys have a prefix, what withPurpose gives new ones.
func recordPurposes(s *State, prefix string) {
	settled := map[string]uint64{}
	for key, in := range s.Intents.Prefix(prefix) {
		previous := settled[in.System]
		if in.Outcome == Settled || s.Systems.At(in.System).Settled == in.Number {
			settled[in.System] = in.Number
		}
		s.Intents = s.Intents.Set(key, withPurpose(s, in, previous, false, false))
	}
}

// WithPurposes returns s, or before the upgrade to eighthRelease a copy in which a system's intents have what that upgrade will record.
func (s *State) WithPurposes(system string) *State {
	if s.Version >= eighthRelease {
		return s
	}
	upgraded := *s
	recordPurposes(&upgraded, system+"/")
	return &upgraded
}

// RollbackIntent returns the number of the deployment to which a rollback leads, or 0. During a deployment, that is what ran before it.
func (s *State) RollbackIntent(system string) uint64 {
	s, sys := s.WithPurposes(system), s.Systems.At(system)
	if sys.Settled != sys.Intent {
		return s.lastThatRan(system, sys.Settled)
	}
	in, _ := s.Intent(system, sys.Settled)
	return in.Undo
}

// lastThatRan returns a successful intent, or the one before it if it only took the whole system down. After down and up, people who roll back
// mean the previous version, and not an outage.
func (s *State) lastThatRan(system string, number uint64) uint64 {
	if in, _ := s.Intent(system, number); in.Purpose == PurposeDown {
		return in.Undo
	}
	return number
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
