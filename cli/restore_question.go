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
func (c *console) confirmRestore(ctx context.Context, client *api.Client, wanted []api.RestoreRequest, from *restoreSourceFlags) error {
	if err := c.needsYes(false, "restore"); err != nil {
		return err
	}
	if from.isSet() {
		c.resolveBackupID(ctx, client, from)
	}

	var warnings []string
	for i := 0; i < len(wanted) && !from.isSet(); i++ {
		req := &wanted[i]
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
		warnings = append(warnings, shown.Warnings...)
	}
	slices.Sort(warnings)
	fmt.Fprint(c.talk(), renderWarnings(slices.Compact(warnings), c.paint(), c.wrapWidth()))
	if wanted[0].TakeOver {
		return c.confirm(ctx, fmt.Sprintf("Continue %s from a snapshot on another node? %s", c.labels.In(strings.Join(restoredServices(wanted), ", ")), leftOnOldNodeNote))
	}
	return c.confirm(ctx, fmt.Sprintf("Replace the data of %s%s? The current data is kept as a snapshot.", c.labels.In(strings.Join(restoredServices(wanted), ", ")), from.describeSourceAndTarget(wanted[0].System)))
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

// resolveBackupID resolves --from-backup to a backup ID, and prints its age. An invalid value is reported later, when the snapshot is copied.
func (c *console) resolveBackupID(ctx context.Context, client *api.Client, from *restoreSourceFlags) {
	if from.backup == "" || from.at != "" {
		return
	}
	remote := from.remote
	if remote == "" {
		remotes, _ := client.Remotes(ctx)
		if len(remotes) != 1 {
			return
		}
		remote = remotes[0].Name
	}
	all, _ := client.Backups(ctx, remote)
	selector := backupSelectorWithZone(from.backup)
	until, notATime := time.Parse(time.RFC3339, selector)
	for _, b := range all {
		isMeant := selector == api.LatestBackup || notATime == nil && !b.At.Truncate(time.Second).After(until)
		if isMeant && b.Damage != "" {
			return // the node refuses the restore, and suggests the next readable backup
		} else if isMeant {
			from.backup = b.ID
		}
		if strings.HasPrefix(b.ID, from.backup) {
			fmt.Fprintf(c.talk(), "Backup %s was made %s ago.\n", oneLine(b.ID), ago(c.now(), b.At))
			return
		}
	}
}
