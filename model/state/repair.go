package state

import "fmt"

// In a deployment nothing stops before all new instances are prepared. A repair (an adaptation to changed nodes, or an
// automatic rollback) has nothing better to go back to. So since Version 3 each of its instances starts as soon as it can.

// opensAtOnce reports whether the instances of a new generation do not wait for each other.
func opensAtOnce(s *State, g Generation) bool {
	if s.Version < 3 {
		return false
	}
	base, ok := s.Generation(g.System, g.Base)
	return g.Kind == KindAuto || g.Kind == KindAdapt && ok && base.Opened && base.Intent == g.Intent
}

// notReplaceable describes an unprepared successor of obsolete instance r, or an unprepared dependency of one; "" =
// none. Until all are prepared, r keeps running.
func notReplaceable(s *State, r Instance, all []Instance) string {
	if s.Version < 3 {
		return ""
	}
	for _, o := range all {
		if !o.Obsolete && samePlace(o, r) {
			return unprepared(s, o, map[string]bool{})
		}
	}
	for _, o := range all {
		if o.Obsolete || o.First <= r.Last { // it ran together with r, so it is no successor
			continue
		}
		if why := unprepared(s, o, map[string]bool{}); why != "" {
			return why
		}
	}
	return ""
}

// unprepared describes the first unprepared instance among r and its dependencies; "" = none. seen has the keys already visited.
func unprepared(s *State, r Instance, seen map[string]bool) string {
	if seen[r.Key] || r.Phase.Alive() {
		return ""
	}
	seen[r.Key] = true
	if r.Phase == Planned || r.Phase == Failed {
		return fmt.Sprintf("%s on %s, which is to follow, is %s", r.Service, s.NodeName(r.Node), r.Phase)
	}
	for _, on := range r.DependsOn {
		if d, ok := s.Dependency(on); ok {
			if why := unprepared(s, d, seen); why != "" {
				return why
			}
		}
	}
	return ""
}
