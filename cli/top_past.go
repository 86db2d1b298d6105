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

// About so many periods are shown of each node: beside the services, and alone.
const (
	fewPeriods  = 12
	manyPeriods = 60
)

func (c *console) showPast(ctx context.Context, client *api.Client, view topView, since, until string) (err error) {
	query := api.UsageReportQuery{System: view.system, Periods: fewPeriods}
	if view.only == topNodes {
		query.Periods = manyPeriods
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
	if c.json {
		return c.printJSON(report)
	}
	_, err = fmt.Fprint(c.out, pastView{view, report, c.paint()}.render())
	return err
}

// pastView is what top shows with --since.
type pastView struct {
	topView
	api.UsageReport
	p painter
}

const dayAndMinute = "Jan 2 15:04"

func (v pastView) step() time.Duration { return time.Duration(v.StepSeconds) * time.Second }

func (v pastView) minute(at time.Time) string {
	switch {
	case at.IsZero():
		return unmeasured
	case v.Until.Sub(v.Since) > 24*time.Hour:
		return at.Local().Format(dayAndMinute)
	}
	return at.Local().Format("15:04")
}

func (v pastView) render() string {
	title := fmt.Sprintf("%s to %s\nCPU is the mean; MEMORY, STALLS and LARGEST are from the worst minute.\n",
		v.Since.Local().Format(dayAndMinute), v.Until.Local().Format(dayAndMinute+" MST"))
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
		tables = append(tables, v.renderConsumers(), renderSites("PUBLISHED", v.Sites, v.p))
	}
	return stack(math.MaxInt, append([]string{title}, tables...)...)
}

func (v pastView) renderPeriods(n api.NodeReport) string {
	var t table
	t.head(v.p, oneLine(n.Node), "CPU", "MEMORY", "ISONOMIA", "REQUESTS", "MEAN", "STALLS", "LARGEST", "")
	covered := v.Since
	gapUntil := func(at time.Time) {
		if covered.Before(at) {
			none := plain(unmeasured)
			t.row(plain(v.minute(covered)), none, none, none, none, none, plain(""), plain(""), cell{"no samples", v.p.dim})
		}
	}
	for _, period := range n.Periods {
		gapUntil(period.At)
		covered = period.At.Add(v.step())
		t.row(plain(v.minute(period.At)), plain(inCores(period.Used.CPU)), plain(inBytes(period.Used.Memory)),
			plain(inCores(period.Own.CPU)+", "+inBytes(period.Own.Memory)), plain(strconv.FormatInt(period.Responses.Requests, 10)), meanCell(period.Responses, v.p),
			stallsCell(period.Stalls, v.p), plain(v.largest(period)), cell{v.remarks(period), v.p.yellow})
	}
	gapUntil(v.Until.Add(-time.Minute)) // the last minute may just have begun
	t.alignRight(1, 5)
	return t.render(0)
}

func (v pastView) largest(period api.UsagePeriod) string {
	switch {
	case period.Largest == nil:
		return ""
	case period.WorstAt.IsZero() || v.step() == time.Minute:
		return consumerName(*period.Largest)
	}
	return consumerName(*period.Largest) + " at " + period.WorstAt.Local().Format("15:04")
}

func (v pastView) remarks(period api.UsagePeriod) string {
	var all []string
	if period.Kills > 0 {
		all = append(all, fmt.Sprintf("%d killed for memory", period.Kills))
	}
	if s := period.Slowest; s != nil && s.Responses.MeanSeconds >= slowSeconds {
		all = append(all, serviceName(s.System, s.Service)+" took "+inSeconds(s.Responses.MeanSeconds))
	}
	if period.Responses.Failed > 0 {
		all = append(all, fmt.Sprintf("%d failed", period.Responses.Failed))
	}
	isWhole := !period.At.Before(v.Since) && period.At.Add(v.step()).Before(v.Until)
	if lacking := (v.StepSeconds - int64(period.Seconds)) / 60; isWhole && lacking > 0 {
		all = append(all, fmt.Sprintf("no samples for %d min", lacking))
	}
	return strings.Join(all, "; ")
}

func (v pastView) renderConsumers() string {
	if len(v.Consumers) == 0 {
		return ""
	}
	var t table
	t.head(v.p, "CONSUMER", "NODE", "CPU", "PEAK", "AT", "MEMORY", "AT", "DISK/S", "KILLED")
	for _, c := range v.sortConsumers(v.Consumers) {
		t.row(plain(consumerName(c)), plain(c.Node), plain(inCores(c.Used.CPU)), plain(inCores(c.PeakCPU)), cell{v.minute(c.PeakCPUAt), v.p.dim},
			plain(inBytes(c.Used.Memory)), cell{v.minute(c.PeakMemoryAt), v.p.dim}, plain(inBytes(c.DiskIO)), faultsCell(int64(c.Kills), v.p))
	}
	t.alignRight(2, 8)
	return t.render(0)
}
