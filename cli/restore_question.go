package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// confirmRestore shows which snapshot each service would get, and asks for confirmation. It pins the requests to the snapshots shown.
func (c *console) confirmRestore(ctx context.Context, client *api.Client, groups []api.RestoreRequest) error {
	if err := c.needsYes(false, "restore"); err != nil {
		return err
	}
	var warnings []string
	wanted := restoreOfEachMember(groups...)
	for i := range wanted {
		req := &wanted[i]
		if j := slices.Index(groups, *req); j >= 0 { // pin the request that is sent
			req = &groups[j]
		}
		shown, err := client.PlanRestore(ctx, *req)
		if err != nil {
			return err
		}
		if shown.Lost && len(wanted) == 1 {
			req.Generation = shown.Generation
			return c.confirm(ctx, oneLine(shown.Summary+dataAgeNote(shown.At, c.now())+"?"))
		}
		if req.TakeOver { // Generation stays unset: it would prevent a fallback to another snapshot, and undo newer writes if the failed node is back
			req.Planned = &api.RestoreSource{Generation: shown.Generation, Promotion: shown.Promotion}
		} else {
			req.Generation = shown.Generation
		}
		if req.TakeOver && len(wanted) == 1 {
			return c.confirm(ctx, takeOverQuestion(shown, c.now()))
		}
		fmt.Fprintln(c.talk(), oneLine(shown.Summary+dataAgeNote(shown.At, c.now())+"."))
		if shown.HostPath != nil {
			fmt.Fprintln(c.talk(), oneLine(shown.HostPath.String()))
		}
		warnings = append(warnings, shown.Warnings...)
	}
	slices.Sort(warnings)
	fmt.Fprint(c.talk(), renderWarnings(slices.Compact(warnings), c.paint(), c.wrapWidth()))
	return c.confirm(ctx, c.restoreQuestion(restoredServices(wanted), wanted[0].TakeOver, ""))
}

// restoreQuestion asks whether to replace the data of services. source says where the new data comes from, unless that is their own snapshots.
func (c *console) restoreQuestion(services []string, takeOver bool, source string) string {
	names := oneLine(strings.Join(services, ", "))
	if takeOver {
		return fmt.Sprintf("Continue %s from a snapshot on another node? %s", names, leftOnOldNodeNote)
	}
	return fmt.Sprintf("Replace the data of %s%s? The current data is kept as a snapshot.", names, source)
}

const leftOnOldNodeNote = "Newer data stays on the old node, where the service may still be running."

func takeOverQuestion(shown api.ActionPlan, now time.Time) string {
	if shown.Promotion != nil {
		return fmt.Sprintf("%s (%s)?", oneLine(shown.Summary), shown.Promotion.Loss())
	}
	return fmt.Sprintf("%s%s, on another node? %s", oneLine(shown.Summary), dataAgeNote(shown.At, now), leftOnOldNodeNote)
}

func dataAgeNote(at, now time.Time) string {
	if at.IsZero() {
		return ""
	}
	return fmt.Sprintf(" (%s old)", ago(now, at))
}
