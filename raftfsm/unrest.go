package raftfsm

import "time"

const (
	freeSigns    = 2                // before the timeouts back off
	maxDoublings = 4                // of a LAN's heartbeat timeout
	forgetAfter  = 30 * time.Second // without a new sign, for each one that is forgotten
)

// unrest counts signs that the timeouts are too short for a reason that round trips do not show, such as overload. The
// replacement of a dead leader is no such sign, nor is a long time without a quorum.
type unrest struct {
	signs int
	last  time.Time // of the last sign

	role     role      // as last seen
	leader   string    // the last that was known
	lost     time.Time // since when no leader is known; zero while one is
	electing bool      // a term has begun since then
}

// see notes this server's role.
func (u *unrest) see(r role, now time.Time) {
	newTerm := u.role.Term != 0 && r.Term != u.role.Term
	deposed := u.role.Leading && !r.Leading
	falseAlarm := !u.lost.IsZero() && r.Leader != "" && r.Leader == u.leader
	if deposed || falseAlarm || newTerm && u.electing {
		u.add(now)
	}
	u.role, u.electing = r, u.electing || newTerm
	switch {
	case r.Leader != "":
		u.leader, u.lost, u.electing = r.Leader, time.Time{}, false
	case u.lost.IsZero():
		u.lost = now
	}
}

func (u *unrest) add(now time.Time) {
	u.signs, u.last = min(u.recent(now)+1, freeSigns+maxDoublings), now
}

func (u *unrest) recent(now time.Time) int { return max(0, u.signs-int(now.Sub(u.last)/forgetAfter)) }

// backoff returns Pace.Backoff.
func (u *unrest) backoff(now time.Time) int { return 1 << max(0, u.recent(now)-freeSigns) }
