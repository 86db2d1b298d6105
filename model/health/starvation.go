package health

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Resource is what a node can be starved of. It is the Subject of NodeStarved.
type Resource string

// Resources.
const (
	Memory    Resource = "memory"
	Processor Resource = "processor"
	Disk      Resource = "disk"
)

// HeardPressure is a Pressure with the time at which it arrived.
type HeardPressure struct {
	Pressure
	At time.Time
}

const (
	// starvedAfter is how long stalls must last to be a problem, and hoggedAfter to be worth an alert although nothing has failed yet.
	starvedAfter = 40 * time.Second
	hoggedAfter  = 2 * time.Minute
	// killMatters is for how long a kill is a problem: long enough for an alert.
	killMatters = 90 * time.Second
	// reportHolds is for how long the last report of a silent node stands in for a new one.
	reportHolds = 2 * time.Minute
	// limitKills is how many processes must have died of a service's own limit. One large request pages nobody.
	limitKills = 3

	// Shares of the time.
	memoryStall = 0.1
	workStall   = 0.5 // for a processor or a disk
	heavySteal  = 0.3

	seeTop = "isonomia top --since 1h"
)

// remedies are for a service that is the largest consumer.
var remedies = map[Resource]string{
	Memory:    "if that service leaks memory, set a memory limit; if the service needs that much, reserve the memory, so that other services are killed first when memory runs out",
	Processor: "limit that service's CPU cores (cpus in a Compose file), or move the service to another node",
}

// of returns the share in which work has waited for a resource, and whether that is too much.
func (s Stalls) of(r Resource) (share float64, starved bool) {
	switch r {
	case Memory:
		return s.Memory, s.Memory >= memoryStall
	case Processor:
		return max(s.CPU, s.Steal), s.CPU >= workStall || s.Steal >= heavySteal
	case Disk:
	}
	return s.Disk, s.Disk >= workStall && s.Memory < memoryStall // a machine that thrashes waits for its disk, too
}

// shortage returns for how long a node has been starved of a resource, and the mean of its stalls.
func (p Pressure) shortage(r Resource) (span time.Duration, mean float64) {
	for _, s := range p.Stalls {
		share, starved := s.of(r)
		if !starved {
			break
		}
		span += s.Span
		mean += share * s.Span.Seconds()
	}
	return span, mean / max(1, span.Seconds())
}

// Brief drops the stalls that are over, which is usually all of them.
func (p Pressure) Brief() Pressure {
	isCalm := func(s Stalls) bool {
		return !slices.ContainsFunc([]Resource{Memory, Processor, Disk}, func(r Resource) bool {
			_, starved := s.of(r)
			return starved
		})
	}
	if calm := slices.IndexFunc(p.Stalls, isCalm); calm >= 0 {
		p.Stalls = p.Stalls[:calm]
	}
	return p
}

func (e *examination) checkPressure(n state.Node) {
	heard := e.seen.Pressures[n.ID]
	asOf := e.seen.Now
	if n.Down {
		asOf = cmp.Or(e.seen.Nodes[n.ID].GoneSince, asOf)
	}
	isStale := asOf.Sub(heard.At) > reportHolds || e.seen.Now.Sub(heard.At) > PressureSpan
	if isStale || n.Left || n.Removed || n.Off {
		return
	}
	for _, r := range []Resource{Memory, Processor, Disk} {
		e.checkShortage(n, heard, r)
	}
	if !n.Down {
		e.checkMemoryLimits(n, heard)
	}
}

// checkShortage only informs of a node that works hard. It becomes a warning as the cause of another problem: see attribute.
func (e *examination) checkShortage(n state.Node, heard HeardPressure, r Resource) {
	p := Problem{Code: NodeStarved, Node: n.Name, Subject: string(r), Hint: seeTop}
	largest := heard.largest(r)
	span, share := heard.shortage(r)
	var signs []string
	if wasItsLastWord := n.Down && r == Memory && span > 0; span >= starvedAfter || wasItsLastWord {
		p.Since = heard.At.Add(-span)
		signs = append(signs, fmt.Sprintf("processes wait for this resource %.0f%% of the time", 100*share))
	}
	hasOtherCause := func(k Kill) bool { return k.Limit > 0 || k.Victim.Work != ServiceWork }
	if kills := slices.DeleteFunc(slices.Clone(heard.Kills), hasOtherCause); r == Memory && len(kills) > 0 && kills[0].Age <= killMatters {
		k := kills[0]
		p.Since = cmp.Or(p.Since, heard.At.Add(-kills[len(kills)-1].Age))
		signs = append(signs, "a process of "+k.Victim.label()+" was killed")
		largest = cmp.Or(k.Largest, largest)
	}
	if len(signs) == 0 {
		return
	}
	isStolen := r == Processor && heard.Stalls[0].Steal >= heavySteal
	if isStolen {
		signs = append(signs, fmt.Sprintf("the hypervisor gives %.0f%% of the CPU time to other virtual machines (steal)", 100*heard.Stalls[0].Steal))
	}
	if largest.amount(r) > 0 {
		signs = append(signs, "the largest consumer is "+largest.label()+", with "+heard.describeUse(largest, r))
	}
	if largest.Work == ServiceWork && remedies[r] != "" && !isStolen {
		signs = append(signs, remedies[r])
	}
	isHogged := isStolen || r == Processor && largest.Work == ServiceWork && largest.CPU >= heard.Cores/2
	if r != Memory && (!isHogged || span < hoggedAfter) {
		p.Severity = Info
	}
	lacks := map[Resource]string{Memory: "memory", Processor: "CPU time", Disk: "disk throughput"}[r]
	what := n.Name + " is short of " + lacks
	if n.Down {
		what = n.Name + " is down, and was short of " + lacks + " at the time of its last report"
	}
	p.Message = withReason(what, strings.Join(signs, "; "))
	e.add(p)
}

// checkMemoryLimits reports the services whose processes keep dying of their own limits.
func (e *examination) checkMemoryLimits(n state.Node, heard HeardPressure) {
	kills := map[plan.ServiceID][]Kill{}
	for _, k := range heard.Kills {
		if _, examined := e.seen.Systems[k.Victim.System]; examined && k.Limit > 0 && k.Victim.Work == ServiceWork {
			kills[k.Victim.id()] = append(kills[k.Victim.id()], k)
		}
	}
	for id, all := range kills {
		deployed, wanted := e.deployedAt(id.System, id.Service)
		all = slices.DeleteFunc(all, func(k Kill) bool { return heard.At.Add(-k.Age).Before(deployed) })
		if !wanted || len(all) < limitKills || all[0].Age > killMatters || !id.IsOn(e.s, n.ID) {
			continue
		}
		e.add(Problem{Code: MemoryLimitHit, System: id.System, Service: id.Service, Node: n.Name, Since: heard.At.Add(-all[len(all)-1].Age), Hint: seeTop,
			Message: fmt.Sprintf("%s on %s needs more than its memory limit of %s: processes were killed %d times; raise the limit, or run fewer worker processes",
				id.Service, n.Name, diskSize(all[0].Limit), len(all))})
	}
}

// largestBehind returns the end of a message, with the largest consumer of processor time where p's service works.
func (e *examination) largestBehind(p Problem) (text string) {
	most := 0.25 // of a machine; below that, the service waits for something else
	for _, id := range e.nodesBehind(p) {
		heard := e.seen.Pressures[id]
		c := heard.largest(Processor)
		if heard.Cores <= 0 || c.CPU/min(heard.Cores, 2) < most || e.seen.Now.Sub(heard.At) > reportHolds {
			continue
		}
		most = c.CPU / min(heard.Cores, 2) // most programs cannot fill a large machine
		text = fmt.Sprintf("; the largest consumer on %s is %s, with %s", e.s.NodeName(id), c.label(), heard.describeUse(c, Processor))
	}
	return text
}

// hasGreedyNeighbour reports whether p's service lacks processor time that neither it nor what it needs has taken.
func (e *examination) hasGreedyNeighbour(p Problem) bool {
	involved := append(e.needs(p.System, p.Service), p.Service)
	return slices.ContainsFunc(e.nodesBehind(p), func(id string) bool {
		heard := e.seen.Pressures[id]
		span, _ := heard.shortage(Processor)
		c := heard.largest(Processor)
		return span >= starvedAfter && c.Work == ServiceWork && (c.System != p.System || !slices.Contains(involved, c.Service))
	})
}
