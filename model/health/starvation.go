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

// Resource names something that an overloaded node can be short of. It is the Subject of a NodeStarved problem.
type Resource string

// The values of Resource: what an overloaded node can be short of.
const (
	Memory    Resource = "memory"
	Processor Resource = "processor"
	Disk      Resource = "disk"
)

// HeardPressure is a node's Pressure report, with the local time at which the report arrived.
type HeardPressure struct {
	Pressure
	At time.Time
}

const (
	// A resource shortage is a problem after minShortageDuration. A CPU shortage is a warning after cpuHogWarningAfter, even if nothing has failed.
	minShortageDuration = 40 * time.Second
	cpuHogWarningAfter  = 2 * time.Minute
	// oomKillReportDuration is how long an out-of-memory kill is reported as a problem. It is long enough for an alert to fire.
	oomKillReportDuration = 90 * time.Second
	// pressureReportTTL is how long a node's last pressure report is still used after the node stops answering.
	pressureReportTTL = 2 * time.Minute
	// minMemoryLimitKills is how many kills at a service's own memory limit make a problem, so that a single large request alerts nobody.
	minMemoryLimitKills = 3

	// Thresholds for the fraction of time that tasks are stalled, from which a node counts as overloaded.
	memoryStallThreshold    = 0.1
	cpuOrDiskStallThreshold = 0.5
	cpuStealThreshold       = 0.3

	topHint = "isonomia top --since 1h"
)

// largestConsumerAdvice has the advice to show if the largest consumer of a resource is a service.
var largestConsumerAdvice = map[Resource]string{
	Memory:    "if that service leaks memory, set a memory limit; if the service needs that much, reserve the memory, so that other services are killed first when memory runs out",
	Processor: "limit that service's CPU cores (cpus in a Compose file), or move the service to another node",
}

// stalledTimeFraction returns the fraction of time in which tasks waited for a resource, and whether it reaches the threshold for an overloaded node.
func (s Stalls) stalledTimeFraction(r Resource) (share float64, starved bool) {
	switch r {
	case Memory:
		return s.Memory, s.Memory >= memoryStallThreshold
	case Processor:
		return max(s.CPU, s.Steal), s.CPU >= cpuOrDiskStallThreshold || s.Steal >= cpuStealThreshold
	case Disk:
	}
	return s.Disk, s.Disk >= cpuOrDiskStallThreshold && s.Memory < memoryStallThreshold // under memory pressure, disk stalls are only a symptom of thrashing
}

// shortageDuration returns how long a node has been short of a resource without a break, and the mean fraction of that time that was stalled.
func (p Pressure) shortageDuration(r Resource) (span time.Duration, mean float64) {
	for _, s := range p.Stalls {
		share, starved := s.stalledTimeFraction(r)
		if !starved {
			break
		}
		span += s.Span
		mean += share * s.Span.Seconds()
	}
	return span, mean / max(1, span.Seconds())
}

// Brief returns p with only the stall measurements of a resource shortage that is still going on, which usually means none.
func (p Pressure) Brief() Pressure {
	isCalm := func(s Stalls) bool {
		return !slices.ContainsFunc([]Resource{Memory, Processor, Disk}, func(r Resource) bool {
			_, starved := s.stalledTimeFraction(r)
			return starved
		})
	}
	if calm := slices.IndexFunc(p.Stalls, isCalm); calm >= 0 {
		p.Stalls = p.Stalls[:calm]
	}
	return p
}

func (e *problemChecker) checkResourcePressure(n state.Node) {
	heard := e.seen.Pressures[n.ID]
	asOf := e.seen.Now
	if n.Down {
		asOf = cmp.Or(e.seen.Nodes[n.ID].GoneSince, asOf)
	}
	isStale := asOf.Sub(heard.At) > pressureReportTTL || e.seen.Now.Sub(heard.At) > PressureSpan
	if isStale || n.Left || n.Removed || n.Off {
		return
	}
	for _, r := range []Resource{Memory, Processor, Disk} {
		e.checkResourceShortage(n, heard, r)
	}
	if !n.Down {
		e.checkMemoryLimits(n, heard)
	}
}

// checkResourceShortage reports a node that is short of a resource. A node that is merely busy gets the severity Info, which assignRootCauses raises to Warning
// if the shortage causes another problem.
func (e *problemChecker) checkResourceShortage(n state.Node, heard HeardPressure, r Resource) {
	p := Problem{Code: NodeStarved, Node: n.Name, Subject: string(r), Hint: topHint}
	largest := heard.largestConsumer(r)
	span, share := heard.shortageDuration(r)
	var signs []string
	if wasItsLastWord := n.Down && r == Memory && span > 0; span >= minShortageDuration || wasItsLastWord {
		p.Since = heard.At.Add(-span)
		signs = append(signs, fmt.Sprintf("processes wait for this resource %.0f%% of the time", 100*share))
	}
	hasOtherCause := func(k Kill) bool { return k.Limit > 0 || k.Victim.Work != ServiceWork }
	if kills := slices.DeleteFunc(slices.Clone(heard.Kills), hasOtherCause); r == Memory && len(kills) > 0 && kills[0].Age <= oomKillReportDuration {
		k := kills[0]
		p.Since = cmp.Or(p.Since, heard.At.Add(-kills[len(kills)-1].Age))
		signs = append(signs, "a process of "+k.Victim.displayName()+" was killed")
		largest = cmp.Or(k.Largest, largest)
	}
	if len(signs) == 0 {
		return
	}
	isStolen := r == Processor && heard.Stalls[0].Steal >= cpuStealThreshold
	if isStolen {
		signs = append(signs, fmt.Sprintf("the hypervisor gives %.0f%% of the CPU time to other virtual machines (steal)", 100*heard.Stalls[0].Steal))
	}
	if largest.usageOf(r) > 0 {
		signs = append(signs, "the largest consumer is "+largest.displayName()+", with "+heard.describeResourceUse(largest, r))
	}
	if largest.Work == ServiceWork && largestConsumerAdvice[r] != "" && !isStolen {
		signs = append(signs, largestConsumerAdvice[r])
	}
	isHogged := isStolen || r == Processor && largest.Work == ServiceWork && largest.CPU >= heard.Cores/2
	if r != Memory && !n.Down && (!isHogged || span < cpuHogWarningAfter) {
		p.Severity = Info
	}
	lacks := map[Resource]string{Memory: "memory", Processor: "CPU time", Disk: "disk throughput"}[r]
	what := n.Name + " is short of " + lacks
	if n.Down {
		what = n.Name + " was short of " + lacks + " at the time of its last report"
	}
	p.Message = withReason(what, strings.Join(signs, "; "))
	e.addProblem(p)
}

func (e *problemChecker) checkMemoryLimits(n state.Node, heard HeardPressure) {
	kills := map[plan.ServiceID][]Kill{}
	for _, k := range heard.Kills {
		if _, examined := e.seen.Systems[k.Victim.System]; examined && k.Limit > 0 && k.Victim.Work == ServiceWork {
			kills[k.Victim.serviceID()] = append(kills[k.Victim.serviceID()], k)
		}
	}
	for id, all := range kills {
		deployed, wanted := e.serviceDeployTime(id.System, id.Service)
		all = slices.DeleteFunc(all, func(k Kill) bool { return heard.At.Add(-k.Age).Before(deployed) })
		if !wanted || len(all) < minMemoryLimitKills || all[0].Age > oomKillReportDuration || !id.IsOn(e.s, n.ID) {
			continue
		}
		e.addProblem(Problem{Code: MemoryLimitHit, System: id.System, Service: id.Service, Node: n.Name, Since: heard.At.Add(-all[len(all)-1].Age), Hint: topHint,
			Message: fmt.Sprintf("%s on %s needs more than its memory limit of %s: processes were killed %d times; raise the limit, or run fewer worker processes",
				id.Service, n.Name, formatDiskSize(all[0].Limit), len(all))})
	}
}

// describeLargestCPUConsumer returns a message suffix that names the largest CPU consumer on the nodes of p's service and its dependencies, or "".
func (e *problemChecker) describeLargestCPUConsumer(p Problem) (text string) {
	most := 0.25 // the lowest CPU use that is reported, as a fraction of up to two cores; with less, the service must be waiting for something else
	for _, id := range e.nodesOfServiceAndDependencies(p) {
		heard := e.seen.Pressures[id]
		c := heard.largestConsumer(Processor)
		if heard.Cores <= 0 || c.CPU/min(heard.Cores, 2) < most || e.seen.Now.Sub(heard.At) > pressureReportTTL {
			continue
		}
		most = c.CPU / min(heard.Cores, 2) // count at most two cores, because most programs cannot use more
		text = fmt.Sprintf("; the largest consumer on %s is %s, with %s", e.s.NodeName(id), c.displayName(), heard.describeResourceUse(c, Processor))
	}
	return text
}

// hasCPUHogNeighbour reports whether p's service is short of CPU because of an unrelated service on the same node.
func (e *problemChecker) hasCPUHogNeighbour(p Problem) bool {
	involved := append(e.dependenciesOfService(p.System, p.Service), p.Service)
	return slices.ContainsFunc(e.nodesOfServiceAndDependencies(p), func(id string) bool {
		heard := e.seen.Pressures[id]
		span, _ := heard.shortageDuration(Processor)
		c := heard.largestConsumer(Processor)
		return span >= minShortageDuration && c.Work == ServiceWork && (c.System != p.System || !slices.Contains(involved, c.Service))
	})
}
