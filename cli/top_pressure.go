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

// From these on, a stall is shown, a stall is highlighted, and a mean response time is highlighted.
const (
	visibleStall = 0.01
	longStall    = 0.1
	slowSeconds  = 1
)

const noStalls = "none"

// renderStalls has a line for each node with stalls. A column would not fit into a narrow terminal.
func renderStalls(nodes []api.NodeUsage, p painter) string {
	var t table
	var calm string
	for _, n := range nodes {
		switch c := stallsCell(n.Stalls, p); c.text {
		case "", unmeasured:
		case noStalls:
			calm = p.dim("no stalls") + "\n"
		default:
			t.row(plain("stalls on "+n.Node+":"), c)
		}
	}
	return cmp.Or(t.render(0), calm)
}

// stallsCell is empty if the kernel counts none.
func stallsCell(s api.Stalls, p painter) (c cell) {
	if s == (api.Stalls{}) {
		return c
	}
	var parts []string
	names := []string{"cpu", "memory", "disk", "steal"}
	for i, share := range []*float64{s.CPU, s.Memory, s.Disk, s.Steal} {
		if amount(share) >= visibleStall {
			parts = append(parts, fmt.Sprintf("%s %.0f%%", names[i], 100**share))
		}
		if amount(share) >= longStall {
			c.paint = p.yellow
		}
	}
	nothing := noStalls
	if s.CPU == nil { // every kernel counts steal, which says nothing of the rest
		nothing = unmeasured
	}
	c.text = cmp.Or(strings.Join(parts, ", "), nothing)
	return c
}

// amount takes what is not measured as 0.
func amount(v *float64) float64 { return *cmp.Or(v, new(0.0)) }

func serviceName(system, service string) string {
	if service == "" {
		return "other services"
	}
	return oneLine(system + "/" + service)
}

func consumerName(c api.ConsumerUsage) string {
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

// sortConsumers takes disk traffic for traffic, and kills for restarts.
func (v topView) sortConsumers(all []api.ConsumerUsage) []api.ConsumerUsage {
	weight := func(c api.ConsumerUsage) float64 {
		return v.weight(api.InstanceUsage{Used: api.Resources{CPU: cmp.Or(c.PeakCPU, c.Used.CPU), Memory: c.Used.Memory},
			Traffic: &api.TrafficRate{Sent: amount(c.DiskIO)}, Restarts: &c.Kills})
	}
	return slices.SortedStableFunc(slices.Values(all), func(a, b api.ConsumerUsage) int { return cmp.Compare(weight(b), weight(a)) })
}

func (v topView) renderOthers(others []api.ConsumerUsage, p painter) string {
	if len(others) == 0 {
		return ""
	}
	var t table
	t.head(p, "ALSO RUNNING", "NODE", "CPU", "MEMORY", "DISK/S")
	for _, c := range v.sortConsumers(others) {
		t.row(plain(consumerName(c)), plain(c.Node), plain(inCores(c.Used.CPU)), plain(inBytes(c.Used.Memory)), plain(inBytes(c.DiskIO)))
	}
	t.alignRight(2, 4)
	return t.render(0)
}

// renderSites puts the slowest first.
func renderSites(title string, sites []api.SiteUsage, p painter) string {
	if len(sites) == 0 {
		return ""
	}
	var t table
	t.head(p, title, "REQUESTS", "FAILED", "MEAN", "95% WITHIN")
	for _, s := range slices.SortedStableFunc(slices.Values(sites), func(a, b api.SiteUsage) int { return cmp.Compare(b.Responses.MeanSeconds, a.Responses.MeanSeconds) }) {
		r := s.Responses
		within := "over 30 s"
		if r.P95Seconds != nil {
			within = inSeconds(*r.P95Seconds)
		}
		t.row(plain(serviceName(s.System, s.Service)), plain(strconv.FormatInt(r.Requests, 10)), faultsCell(r.Failed, p), meanCell(r, p), plain(within))
	}
	t.alignRight(1, 4)
	return t.render(0)
}

func faultsCell(n int64, p painter) cell {
	if n == 0 {
		return plain("0")
	}
	return cell{strconv.FormatInt(n, 10), p.yellow}
}

func meanCell(r api.Responses, p painter) cell {
	switch {
	case r.Requests == 0:
		return plain(unmeasured)
	case r.MeanSeconds >= slowSeconds:
		return cell{inSeconds(r.MeanSeconds), p.yellow}
	}
	return plain(inSeconds(r.MeanSeconds))
}

func inSeconds(seconds float64) string {
	if seconds < 1 {
		return fmt.Sprintf("%.0f ms", 1000*seconds)
	}
	return fmt.Sprintf("%.1f s", seconds)
}
