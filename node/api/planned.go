package api

import (
	"fmt"
	"slices"
)

// A request that deletes data may include the plan that the user has confirmed. The server then deletes nothing beyond that plan.

// Allows reports whether the confirmed garbage collection plan covers deleting the data c. A nil plan allows everything.
func (plan *GC) Allows(c CollectedState) bool {
	return plan == nil || slices.ContainsFunc(plan.States, func(shown CollectedState) bool {
		samePlace := shown.Service == c.Service && shown.Container == c.Container && shown.Node == c.Node
		usedSince := c.At.After(shown.At)
		return samePlace && !usedSince && (shown.Last || !c.Last) && (shown.Damaged || !c.Damaged)
	})
}

// AllowsLog reports whether the confirmed plan covers deleting a log.
func (plan *GC) AllowsLog(l CollectedLog) bool {
	return plan == nil || slices.ContainsFunc(plan.Logs, func(shown CollectedLog) bool { return shown.Service == l.Service && shown.Node == l.Node })
}

// AllowsSnapshot reports whether the confirmed plan covers deleting a snapshot. For a snapshot that this same run took on the node justTakenOn, the
// plan must have said that no snapshot is kept.
func (plan *GC) AllowsSnapshot(x DroppedSnapshot, justTakenOn string) bool {
	if plan == nil {
		return true
	}
	isNamed := func(shown DroppedSnapshot) bool {
		return shown.Service == x.Service && shown.Container == x.Container && shown.Generation == x.Generation && shown.ID == x.ID
	}
	keepsNone := func(shown CollectedState) bool {
		return shown.Erased && shown.Service == x.Service && shown.Container == x.Container && shown.Node == justTakenOn
	}
	return slices.ContainsFunc(plan.Snapshots, isNamed) || slices.ContainsFunc(plan.States, keepsNone)
}

// Beyond describes the data that a node removal would lose in addition to what plan listed. It returns "" if there is none, or plan is nil.
func (r Removal) Beyond(plan *Removal) string {
	if plan == nil {
		return ""
	}
	if r.Up && !plan.Up {
		return r.Node + " is back"
	}
	for _, now := range r.States {
		if !slices.ContainsFunc(plan.States, now.isNoWorseThan) {
			return "more of the data of " + now.Service + " would be lost than the plan showed"
		}
	}
	for _, now := range r.Lost {
		wasNamed := func(shown DataCopy) bool {
			return shown.System == now.System && shown.Service == now.Service && shown.Kind == now.Kind && shown.Generation == now.Generation
		}
		runsThere := func(shown RemovedState) bool { return shown.System == now.System && shown.Service == now.Service }
		isTakenSince := r.Up && now.At.After(plan.At) && slices.ContainsFunc(plan.States, runsThere)
		if !isTakenSince && !slices.ContainsFunc(plan.Lost, wasNamed) {
			return fmt.Sprintf("%s has the only copy of some data of %s that the plan did not list", r.Node, now.Service)
		}
	}
	return ""
}

func (s RemovedState) isNoWorseThan(shown RemovedState) bool {
	sameService := s.System == shown.System && s.Service == shown.Service
	return sameService && RestoreSource{s.Generation, s.Promotion}.IsNoWorseThan(&RestoreSource{shown.Generation, shown.Promotion})
}

// RestoreSource is the snapshot or replica from which a service resumes after a restore or failover.
type RestoreSource struct {
	Generation uint64     `json:"generation,omitempty"`
	Promotion  *Promotion `json:"promotion,omitempty"`
}

// IsNoWorseThan reports whether resuming from s loses no more data than resuming from planned. It is always true if planned is nil.
func (s RestoreSource) IsNoWorseThan(planned *RestoreSource) bool {
	switch {
	case planned == nil:
		return true
	case s.Promotion == nil:
		return planned.Promotion == nil && s.Generation >= planned.Generation
	}
	if !s.Promotion.Unproven || planned.Promotion == nil {
		return true
	}
	shown := planned.Promotion // a client of an earlier release sends back only these fields
	return shown.Unproven && shown.Node == s.Promotion.Node && shown.Lagging == s.Promotion.Lagging
}
