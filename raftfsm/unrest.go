package raftfsm

import "time"

const (
	toleratedInstabilityEvents = 2                // signs of instability, such as failed elections, that are tolerated before the Raft timeouts grow
	maxTimeoutDoublings        = 4                // how often the LAN heartbeat timeout may be doubled
	instabilityDecayInterval   = 30 * time.Second // one sign of instability is forgotten for each such period without a new sign
)

// instabilityTracker counts signs that the timeouts are too short for a reason that round trips do not show, such as overload. Replacing a dead
// leader is no such sign, nor is a long time without a quorum.
type instabilityTracker struct {
	signs int
	last  time.Time // time of the latest sign of instability

	role     role      // this server's Raft role when last observed
	leader   string    // id of the last known leader
	lost     time.Time // since when no leader has been known; zero while there is one
	electing bool      // a new term has begun since the leader was lost
}

// observeRole records this server's Raft role, and counts a sign of instability for a lost leadership or a failed or needless election.
func (u *instabilityTracker) observeRole(r role, now time.Time) {
	newTerm := u.role.Term != 0 && r.Term != u.role.Term
	deposed := u.role.Leading && !r.Leading
	falseAlarm := !u.lost.IsZero() && r.Leader != "" && r.Leader == u.leader
	if deposed || falseAlarm || newTerm && u.electing {
		u.recordInstabilitySign(now)
	}
	u.role, u.electing = r, u.electing || newTerm
	switch {
	case r.Leader != "":
		u.leader, u.lost, u.electing = r.Leader, time.Time{}, false
	case u.lost.IsZero():
		u.lost = now
	}
}

func (u *instabilityTracker) recordInstabilitySign(now time.Time) {
	u.signs, u.last = min(u.recentInstabilitySigns(now)+1, toleratedInstabilityEvents+maxTimeoutDoublings), now
}

func (u *instabilityTracker) recentInstabilitySigns(now time.Time) int {
	return max(0, u.signs-int(now.Sub(u.last)/instabilityDecayInterval))
}

// timeoutMultiplier returns the timeout multiplier for Pace.Backoff.
func (u *instabilityTracker) timeoutMultiplier(now time.Time) int {
	return 1 << max(0, u.recentInstabilitySigns(now)-toleratedInstabilityEvents)
}
