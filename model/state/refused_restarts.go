package state

// A restart stops nothing before all its new instances are prepared. If one cannot be, the leader returns to the instances that still run, with a
// generation of KindAuto in the same intent. Otherwise the failed instance would keep every later change of the system from beginning.

// FirstPendingRestart returns the oldest restart of the newest intent that still waits for the preparation of instances.
func FirstPendingRestart(s *State, system string) (first Generation, ok bool) {
	sys := s.Systems.At(system)
	for n := sys.Generation; ; n-- {
		g, kept := s.Generation(system, n)
		if !kept || g.Opened || g.Intent != sys.Intent {
			return first, ok
		}
		if g.Kind == KindRestart {
			first, ok = g, true
		}
	}
}

// RollbackOfRestart returns the generation that has undone g, if g is a restart that was refused before it stopped anything.
func RollbackOfRestart(s *State, g Generation) (rollback Generation, ok bool) {
	if g.Kind != KindRestart {
		return Generation{}, false
	}
	for next := g; !next.Opened; {
		if next, ok = s.Generation(g.System, next.Number+1); !ok || next.Intent != g.Intent {
			break
		}
		if next.Kind == KindAuto {
			return next, true
		}
	}
	return Generation{}, false
}
