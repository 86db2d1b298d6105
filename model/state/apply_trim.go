package state

import (
	"cmp"
	"slices"
)

// trimHistory drops the intents of a system beyond MaxIntents, except the newest of those that a rollback can still
// reach. Then it drops the generations older than all kept intents, with the instance specs that only they had. The
// newest MaxGenerations stay in any case, for the history: the first generation of an intent says who made it and why.
// Cluster.Generations replaces both limits.
func trimHistory(s *State, system string) {
	keep := keptIntents(s, system)
	newest := s.Systems.At(system).Generation
	oldest := newest - min(newest, uint64(cmp.Or(s.Cluster.Generations, MaxGenerations))) + 1
	for key, in := range s.Intents.Prefix(system + "/") {
		if !keep[in.Number] {
			s.Intents = s.Intents.Delete(key)
		} else {
			oldest = min(oldest, in.Last)
		}
	}
	dropGenerations(s, system, oldest)
}

func keptIntents(s *State, system string) map[uint64]bool {
	sys := s.Systems.At(system)
	keep, most := map[uint64]bool{}, s.Cluster.KeptGenerations()
	for n := sys.Intent; n > 0 && sys.Intent-n < uint64(most); n-- {
		keep[n] = true
	}
	for n, i := sys.Settled, 0; n != 0 && i < most; i++ {
		keep[n] = true
		in, ok := s.Intent(system, n)
		if !ok {
			break
		}
		if n = in.Parent; s.Version >= eighthRelease {
			n = in.Undo
		}
		if in.Purpose == PurposeDown { // a rollback passes over it, so it does not count
			i--
		}
	}
	for _, n := range []uint64{sys.Settled, sys.Intent} {
		in, _ := s.Intent(system, n)
		keep[in.BeforeFailure] = true
		if in.Purpose == PurposeOneOff {
			keep[in.Parent] = true
		}
	}
	return keep
}

func dropGenerations(s *State, system string, oldest uint64) {
	var gone []string
	needed := map[string]bool{} // keys of the specs that a kept generation needs
	for key, g := range s.Gens.Prefix(system + "/") {
		if g.Number <= oldest {
			gone = append(gone, g.Gone...)
		}
		if g.Number < oldest {
			s.Gens = s.Gens.Delete(key)
			continue
		}
		for _, k := range g.Added {
			needed[k] = true
		}
		for _, k := range g.Gone {
			needed[k] = needed[k] || g.Number > oldest
		}
	}
	dropSpecs(s, gone, needed)
}

// dropSpecs deletes the specs in gone, unless a kept generation needs them or their instance is still in State.
func dropSpecs(s *State, gone []string, needed map[string]bool) {
	for _, k := range slices.Compact(slices.Sorted(slices.Values(gone))) {
		if !needed[k] && !s.Instances.Has(k) {
			s.Specs = s.Specs.Delete(k)
		}
	}
}
