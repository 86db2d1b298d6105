package reconcile

import (
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	// placeKeptWhileWaiting is how long a deployment stays in the queue after it last asked, so that an interrupted command soon blocks nobody.
	placeKeptWhileWaiting = 3 * time.Second
	// placeKeptAtItsTurn is how long the first deployment has to plan again, and to get a person's confirmation.
	placeKeptAtItsTurn = 30 * time.Second
	// deletionKept is how long a deletion holds deployments up after its node last reported it, so that the death of that node blocks nobody for long.
	deletionKept = 10 * time.Second
	// maxQueued bounds a queue. Further deployments wait behind it in no particular order.
	maxQueued = 100
)

// Waiter is a deployment that waits for others of its system.
type Waiter struct {
	Ticket string // chosen by its client
	By     string
	Since  time.Time

	until time.Time
}

// Queue lists the waiting deployments of a system, the oldest first. Without an order, an earlier commit could be deployed over a later one. Only the
// leader's memory has it: a new leader rebuilds it, because clients keep asking and say how long they have waited.
type Queue []Waiter

// Ahead returns the first waiter, unless that is the one with the ticket.
func (q Queue) Ahead(ticket string, now time.Time) (Waiter, bool) {
	i := slices.IndexFunc(q, func(w Waiter) bool { return now.Before(w.until) })
	if i < 0 || q[i].Ticket == ticket {
		return Waiter{}, false
	}
	return q[i], true
}

// Without returns the queue without a ticket, and without those whose places have expired.
func (q Queue) Without(ticket string, now time.Time) Queue {
	return slices.DeleteFunc(slices.Clone(q), func(w Waiter) bool { return w.Ticket == ticket || !now.Before(w.until) })
}

// With returns the queue after w has asked for its turn. isBusy says that a deployment is running. One that never had to wait takes no place, so
// that a person who is reading a plan blocks nobody.
func (q Queue) With(w Waiter, isBusy bool, now time.Time) Queue {
	known := slices.IndexFunc(q, func(o Waiter) bool { return o.Ticket == w.Ticket })
	if known >= 0 {
		w.Since = q[known].Since
	}
	q = q.Without(w.Ticket, now)
	place := len(q)
	for place > 0 && q[place-1].Since.After(w.Since) {
		place--
	}
	hasTurn := place == 0 && !isBusy
	if len(q) >= maxQueued || hasTurn && known < 0 && !w.Since.Before(now) {
		return q
	}
	w.until = now.Add(placeKeptWhileWaiting)
	if hasTurn {
		w.until = now.Add(placeKeptAtItsTurn)
	}
	return slices.Insert(q, place, w)
}

// Deletion is a run of gc that deletes undeployed data. Deployments and rollbacks of the system wait for it, because one that began
// between two volumes would find half of its data.
type Deletion struct {
	ID     string `json:"id"` // chosen by its node
	System string `json:"system"`
	Ended  bool   `json:"ended,omitempty"`

	until time.Time
}

// Deletions lists the deletions of all systems. Only the leader's memory has it: a new leader rebuilds it, because nodes keep reporting theirs.
type Deletions []Deletion

// With returns the list after a node has reported d.
func (all Deletions) With(d Deletion, now time.Time) Deletions {
	all = slices.DeleteFunc(slices.Clone(all), func(o Deletion) bool { return o.ID == d.ID || !now.Before(o.until) })
	if d.Ended {
		return all
	}
	d.until = now.Add(deletionKept)
	return append(all, d)
}

// HoldUp reports whether a change of a kind has to wait for a deletion. An adjustment, such as a restart, deploys no service that was undeployed.
func (all Deletions) HoldUp(system, kind string, now time.Time) bool {
	return !state.IsAdjustment(kind) && slices.ContainsFunc(all, func(d Deletion) bool { return d.System == system && now.Before(d.until) })
}
