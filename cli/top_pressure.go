package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Thresholds for showing a stall (as a fraction of time), highlighting a stall, and highlighting a mean response time.
const (
	minShownStallRatio  = 0.01
	highlightStallRatio = 0.1
	slowResponseSeconds = 1
)

const noStallsText = "none"

// renderPressureStalls prints a line for each node whose processes waited for CPU, memory or disk. A column would not fit in a narrow terminal.
func renderPressureStalls(nodes []api.NodeUsage, p painter) string {
	var t table
	var calm string
	for _, n := range nodes {
		switch c := pressureStallsCell(n.Stalls, p); c.text {
		case "", notMeasuredText:
		case noStallsText:
			calm = p.dim("no stalls") + "\n"
		default:
			t.row(plain("stalls on "+n.Node+":"), c)
		}
	}
	return cmp.Or(t.render(0), calm)
}

// pressureStallsCell formats the shares of time in which processes waited for a resource. It is empty if the kernel measures none of them.
func pressureStallsCell(s api.Stalls, p painter) (c cell) {
	if s == (api.Stalls{}) {
		return c
	}
	var parts []string
	names := []string{"cpu", "memory", "disk", "steal"}
	for i, share := range []*float64{s.CPU, s.Memory, s.Disk, s.Steal} {
		if valueOrZero(share) >= minShownStallRatio {
			parts = append(parts, fmt.Sprintf("%s %.0f%%", names[i], 100**share))
		}
		if valueOrZero(share) >= highlightStallRatio {
			c.paint = p.yellow
		}
	}
	nothing := noStallsText
	if s.CPU == nil { // without the kernel's pressure stall information (PSI), a low steal time does not prove that there were no stalls
		nothing = notMeasuredText
	}
	c.text = cmp.Or(strings.Join(parts, ", "), nothing)
	return c
}

func valueOrZero(v *float64) float64 { return *cmp.Or(v, new(0.0)) }

func serviceName(system, service string) string {
	if service == "" {
		return "other services"
	}
	return oneLine(system + "/" + service)
}

func resourceConsumerName(c api.ConsumerUsage) string {
	switch work := health.Work(c.Work); {
	case work == health.ServiceWork:
		return serviceName(c.System, c.Service)
	case work == health.OwnWork:
		return "Isonomia"
	case work == health.ForeignWork:
		return "rest of the machine"
	case c.Service != "":
		return oneLine(c.Work) + " of " + serviceName(c.System, c.Service)
	}
	return oneLine(c.Work)
}

// sortResourceConsumers sorts by the view's order, using disk I/O for "traffic" and out-of-memory kills for "restarts".
func (v topView) sortResourceConsumers(all []api.ConsumerUsage) []api.ConsumerUsage {
	weight := func(c api.ConsumerUsage) float64 {
		return v.sortKey(api.InstanceUsage{Used: api.Resources{CPU: cmp.Or(c.PeakCPU, c.Used.CPU), Memory: c.Used.Memory},
			Traffic: &api.TrafficRate{Sent: valueOrZero(c.DiskIO)}, Restarts: &c.Kills})
	}
	return slices.SortedStableFunc(slices.Values(all), func(a, b api.ConsumerUsage) int { return cmp.Compare(weight(b), weight(a)) })
}

func (v topView) renderOtherConsumers(others []api.ConsumerUsage, p painter) string {
	if len(others) == 0 {
		return ""
	}
	var t table
	t.head(p, "ALSO RUNNING", "NODE", "CPU", "MEMORY", "DISK/S")
	for _, c := range v.sortResourceConsumers(others) {
		t.row(plain(resourceConsumerName(c)), plain(c.Node), plain(formatCores(c.Used.CPU)), plain(formatBytes(c.Used.Memory)), plain(formatBytes(c.DiskIO)))
	}
	t.alignRight(2, 4)
	return t.render(0)
}

// renderSiteTraffic returns a table of the published services' requests and response times, slowest first.
func renderSiteTraffic(title string, sites []api.SiteUsage, p painter) string {
	if len(sites) == 0 {
		return ""
	}
	var t table
	t.head(p, title, "REQUESTS", "FAILED", "MEAN", "95% WITHIN")
	for _, s := range slices.SortedStableFunc(slices.Values(sites), func(a, b api.SiteUsage) int { return cmp.Compare(b.Responses.MeanSeconds, a.Responses.MeanSeconds) }) {
		r := s.Responses
		within := "over 30 s"
		if r.P95Seconds != nil {
			within = formatSeconds(*r.P95Seconds)
		}
		t.row(plain(serviceName(s.System, s.Service)), plain(strconv.FormatInt(r.Requests, 10)), failureCountCell(r.Failed, p), meanResponseCell(r, p), plain(within))
	}
	t.alignRight(1, 4)
	return t.render(0)
}

func failureCountCell(n int64, p painter) cell {
	if n == 0 {
		return plain("0")
	}
	return cell{strconv.FormatInt(n, 10), p.yellow}
}

func meanResponseCell(r api.Responses, p painter) cell {
	switch {
	case r.Requests == 0:
		return plain(notMeasuredText)
	case r.MeanSeconds >= slowResponseSeconds:
		return cell{formatSeconds(r.MeanSeconds), p.yellow}
	}
	return plain(formatSeconds(r.MeanSeconds))
}

func formatSeconds(seconds float64) string {
	if seconds < 1 {
		return fmt.Sprintf("%.0f ms", 1000*seconds)
	}
	return fmt.Sprintf("%.1f s", seconds)
}
