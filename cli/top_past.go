package cli

import (
	"context"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// "top --since" shows about this many time periods per node: fewer if it also lists the services, more for "top nodes".
const (
	topPeriodsWithServices = 12
	topPeriodsForNodesOnly = 60
)

func (c *console) showUsageHistory(ctx context.Context, client *api.Client, view topView, since, until string) (err error) {
	query := api.UsageReportQuery{System: view.system, Periods: topPeriodsWithServices}
	if view.only == topNodes {
		query.Periods = topPeriodsForNodesOnly
	}
	if query.Since, err = parseTimeFlag("--since", since, c.now()); err != nil {
		return err
	}
	if query.Until, err = parseTimeFlag("--until", until, c.now()); err != nil {
		return err
	}
	report, err := client.UsageReport(ctx, query)
	if err != nil {
		return err
	}
	return c.printJSONOrText(report, topHistoryView{view, report, c.paint()}.render())
}

// topHistoryView renders the past usage that "top --since" shows.
type topHistoryView struct {
	topView
	api.UsageReport
	p painter
}

const dayAndMinuteLayout = "Jan 2 15:04"

func (v topHistoryView) periodLength() time.Duration {
	return time.Duration(v.StepSeconds) * time.Second
}

func (v topHistoryView) formatTime(at time.Time) string {
	switch {
	case at.IsZero():
		return notMeasuredText
	case v.Until.Sub(v.Since) > 24*time.Hour:
		return at.Local().Format(dayAndMinuteLayout)
	}
	return at.Local().Format("15:04")
}

func (v topHistoryView) render() string {
	title := fmt.Sprintf("%s to %s\nCPU is the mean; MEMORY, STALLS and LARGEST are from the worst minute.\n",
		v.Since.Local().Format(dayAndMinuteLayout), v.Until.Local().Format(dayAndMinuteLayout+" MST"))
	var tables []string
	for _, n := range v.Nodes {
		switch {
		case n.Missing != "":
			title += v.p.yellow(oneLine("the usage samples of "+n.Node+" are missing: "+n.Missing)) + "\n"
		case len(n.Periods) == 0:
			title += oneLine(n.Node+" has no samples of this time period") + "\n"
		case v.only != topServices:
			tables = append(tables, v.renderPeriods(n))
		}
	}
	if v.only != topNodes {
		tables = append(tables, v.renderConsumers(), renderSiteTraffic("PUBLISHED", v.Sites, v.p))
	}
	return stackTables(math.MaxInt, append([]string{title}, tables...)...)
}

func (v topHistoryView) renderPeriods(n api.NodeReport) string {
	var t table
	t.head(v.p, oneLine(n.Node), "CPU", "MEMORY", "ISONOMIA", "REQUESTS", "MEAN", "STALLS", "LARGEST", "")
	covered := v.Since
	gapUntil := func(at time.Time) {
		if covered.Before(at) {
			none := plain(notMeasuredText)
			t.row(plain(v.formatTime(covered)), none, none, none, none, none, plain(""), plain(""), cell{"no samples", v.p.dim})
		}
	}
	for _, period := range n.Periods {
		gapUntil(period.At)
		covered = period.At.Add(v.periodLength())
		t.row(plain(v.formatTime(period.At)), plain(formatCores(period.Used.CPU)), plain(formatBytes(period.Used.Memory)),
			plain(formatCores(period.Own.CPU)+", "+formatBytes(period.Own.Memory)), plain(strconv.FormatInt(period.Responses.Requests, 10)), meanResponseCell(period.Responses, v.p),
			pressureStallsCell(period.Stalls, v.p), plain(v.topConsumerOfPeriod(period)), cell{v.periodRemarks(period), v.p.yellow})
	}
	gapUntil(v.Until.Add(-time.Minute)) // the last minute may have no samples yet
	t.alignRight(1, 5)
	return t.render(0)
}

func (v topHistoryView) topConsumerOfPeriod(period api.UsagePeriod) string {
	switch {
	case period.Largest == nil:
		return ""
	case period.WorstAt.IsZero() || v.periodLength() == time.Minute:
		return resourceConsumerName(*period.Largest)
	}
	return resourceConsumerName(*period.Largest) + " at " + period.WorstAt.Local().Format("15:04")
}

func (v topHistoryView) periodRemarks(period api.UsagePeriod) string {
	var all []string
	if period.Kills > 0 {
		all = append(all, fmt.Sprintf("%d killed for memory", period.Kills))
	}
	if s := period.Slowest; s != nil && s.Responses.MeanSeconds >= slowResponseSeconds {
		all = append(all, serviceName(s.System, s.Service)+" took "+formatSeconds(s.Responses.MeanSeconds))
	}
	if period.Responses.Failed > 0 {
		all = append(all, fmt.Sprintf("%d failed", period.Responses.Failed))
	}
	isWhole := !period.At.Before(v.Since) && period.At.Add(v.periodLength()).Before(v.Until)
	if lacking := (v.StepSeconds - int64(period.Seconds)) / 60; isWhole && lacking > 0 {
		all = append(all, fmt.Sprintf("no samples for %d min", lacking))
	}
	return strings.Join(all, "; ")
}

func (v topHistoryView) renderConsumers() string {
	if len(v.Consumers) == 0 {
		return ""
	}
	var t table
	t.head(v.p, "CONSUMER", "NODE", "CPU", "PEAK", "AT", "MEMORY", "AT", "DISK/S", "KILLED")
	for _, c := range v.sortResourceConsumers(v.Consumers) {
		t.row(plain(resourceConsumerName(c)), plain(c.Node), plain(formatCores(c.Used.CPU)), plain(formatCores(c.PeakCPU)), cell{v.formatTime(c.PeakCPUAt), v.p.dim},
			plain(formatBytes(c.Used.Memory)), cell{v.formatTime(c.PeakMemoryAt), v.p.dim}, plain(formatBytes(c.DiskIO)), failureCountCell(int64(c.Kills), v.p))
	}
	t.alignRight(2, 8)
	return t.render(0)
}
