package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
)

type remoteConfirmFlags struct{ yes, dryRun bool }

func (f *remoteConfirmFlags) register(cmd *cobra.Command) {
	cmd.Flags().BoolVarP(&f.yes, "yes", "y", false, "do not ask for confirmation")
	cmd.Flags().BoolVar(&f.dryRun, "dry-run", false, "only show which snapshots and backups would be lost")
}

func (f *remoteConfirmFlags) shouldPrompt(c *console) bool { return !f.yes && c.canAsk && !c.json }

// confirmPlan shows what a change to a backup remote would discard, and returns that plan once the user confirms. It returns nil if it does not
// prompt.
func (f *remoteConfirmFlags) confirmPlan(ctx context.Context, c *console, client *api.Client, req api.RemotePlanRequest, question string) (*api.RemotePlan, error) {
	if !f.shouldPrompt(c) {
		return nil, nil
	}
	p, err := client.PlanRemote(ctx, req)
	alwaysAsks := req.Remove != ""
	switch {
	case err != nil:
		return nil, err
	case p.IsHarmless() && !alwaysAsks:
		return &p, nil
	}
	fmt.Fprint(c.err, renderRemotePlan(p, c.now()))
	return &p, c.confirm(ctx, question)
}

func showRemotePlan(ctx context.Context, c *console, client *api.Client, req api.RemotePlanRequest) error {
	p, err := client.PlanRemote(ctx, req)
	switch {
	case err != nil:
		return err
	case c.json:
		return c.printJSON(p)
	}
	printRemotePlans(c, p)
	return nil
}

func printRemotePlans(c *console, plans ...api.RemotePlan) {
	for _, p := range plans {
		if p.IsHarmless() {
			c.sayf("Remote %s: nothing would be given up; all snapshots and backups would stay available.", oneLine(p.Remote))
		}
		fmt.Fprint(c.out, renderRemotePlan(p, c.now()))
	}
	c.sayf("Nothing was changed. To make the change, run the command without --dry-run.")
}

func renderRemotePlan(p api.RemotePlan, now time.Time) string {
	var b strings.Builder
	section := func(title string, lines []string) {
		if len(lines) > 0 {
			fmt.Fprintf(&b, "Remote %s: %s:\n", oneLine(p.Remote), title)
		}
		for _, line := range lines {
			fmt.Fprintf(&b, "  %s\n", oneLine(line))
		}
	}
	section("the last copies of these snapshots are given up, so they can no longer be restored", remoteSnapshotLines(p.Snapshots, now))
	section("these snapshots of other clusters are given up, although the copies on the remote may be their last copies", remoteSnapshotLines(p.Foreign, now))
	section("these backups, and older ones, are not deleted, but the cluster can no longer use them", remoteSnapshotLines(p.LeftBehind, now))
	section("the last backups of these systems, which were not recovered, expire like all others", p.Forgotten)
	section("pruning drops "+count(len(p.Backups), "backup"), droppedHistoryLines(p.History, now))
	if p.Unread != "" {
		section("backups older than --keep will be dropped, but they cannot be listed at the moment", []string{p.Unread})
	}
	section("the cluster that wrote to this remote until now can make no more backups to it", displacedBackupWriterLines(p.Writer, now))
	return b.String()
}

func remoteSnapshotLines(snaps []api.RemoteSnapshot, now time.Time) (lines []string) {
	for _, snap := range snaps {
		line := snap.System + "/" + snap.Service
		if snap.Generation != 0 { // generation 0 means that the snapshot was uploaded before the cluster gave it a number
			line += fmt.Sprintf("@%d", snap.Generation)
		}
		if !snap.At.IsZero() {
			line += ", taken " + ago(now, snap.At) + " ago"
		}
		lines = append(lines, line)
	}
	return lines
}

func droppedHistoryLines(history []api.DroppedHistory, now time.Time) (lines []string) {
	for _, h := range history {
		name := h.System + "/" + h.Service
		if h.Service == "" {
			name = "deployments and secrets"
		}
		ages := slices.Compact([]string{ago(now, h.Newest), ago(now, h.Oldest)})
		line := fmt.Sprintf("%s: %s, made %s ago", name, count(h.Backups, "backup"), strings.Join(ages, " to "))
		if h.Last {
			line += "; no backup of this data stays on the remote"
		}
		lines = append(lines, line)
	}
	return lines
}

func displacedBackupWriterLines(w *api.DisplacedWriter, now time.Time) []string {
	if w == nil {
		return nil
	}
	last := "that cluster has not finished a backup yet"
	if w.LastBackup != nil {
		last = "that cluster's last backup was made " + ago(now, *w.LastBackup) + " ago"
	}
	if w.SinceRecovery {
		last += ", after this cluster was recovered, so that cluster may still be running and have newer data"
	}
	return []string{last, "this cluster's data becomes the newest backup; if you are only testing a recovery (a fire drill), do not continue"}
}
