package reconcile

import (
	"slices"
	"time"
)

const (
	// placeKeptWhileWaiting is how long a deployment stays in the queue after it last asked, so that an interrupted command soon blocks nobody.
	placeKeptWhileWaiting = 3 * time.Second
	// placeKeptAtItsTurn is how long the first deployment has to plan again, and to get a person's confirmation.
	placeKeptAtItsTurn = 30 * time.Second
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
