package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
)

type pruneCommand struct {
	remoteConfirmFlags
	c                            *console
	req                          api.BackupRequest
	dropSnapshots, formerWriters bool
}

func newBackupPruneCommand(c *console) *cobra.Command {
	p := &pruneCommand{c: c}
	cmd := backupTaskCommand(c, api.BackupPrune, &p.req, &cobra.Command{
		Short: "Delete the backups that have expired",
		Long: "Delete the backups that isonomia backup list shows as expired. The cluster also does this every day. The command shows\n" +
			"what would be deleted and asks for confirmation. A script needs --yes to delete a backup.\n\n" +
			"Disk space is freed in two steps. One prune marks the data that no backup needs any more, and a prune at least a day later\n" +
			"deletes that data.",
		Example: "  isonomia backup prune\n  isonomia backup prune --damaged --remote nas --dry-run",
	})
	cmd.RunE = c.withClient(func(cmd *cobra.Command, client *api.Client, _ []string) error { return p.run(cmd.Context(), client) })
	p.register(cmd)
	cmd.Flags().BoolVar(&p.req.Damaged, "damaged", false, "also delete damaged snapshots and damaged backups, except the last backup of a service's data")
	cmd.Flags().BoolVar(&p.dropSnapshots, "drop-snapshots", false, "with --damaged: also forget the snapshots that are entirely missing from the remote")
	cmd.Flags().BoolVar(&p.formerWriters, "former-writers", false, "also delete the snapshots that other clusters have stored on the remote")
	return cmd
}

func (p *pruneCommand) run(ctx context.Context, client *api.Client) error {
	needsPlan := p.dryRun || p.dropSnapshots || p.formerWriters
	switch {
	case p.dropSnapshots && !p.req.Damaged:
		return usagef("Add --damaged.", "--drop-snapshots applies only to damaged or missing snapshots, so it needs --damaged")
	case !needsPlan && p.yes:
		return runBackupTask(ctx, p.c, client, api.BackupPrune, p.req)
	}
	names, err := p.remotesToPrune(ctx, client)
	if err != nil {
		return err
	}
	if p.dryRun {
		return p.showPlans(ctx, client, names)
	}
	report := api.BackupReport{OK: true, Snapshots: []api.BackupOutcome{}}
	for _, name := range names {
		out, err := p.prune(ctx, client, name)
		refusal, isRefusal := errors.AsType[*api.Error](err)
		switch {
		case isRefusal && len(names) > 1 && ctx.Err() == nil: // a failure on one remote must not stop the pruning of the others
			out = api.BackupOutcome{Name: name, Failure: refusal.Message, Hint: refusal.Hint}
		case err != nil:
			return err
		}
		report.Remotes = append(report.Remotes, out)
		report.OK = report.OK && out.Failure == ""
	}
	return printBackupReport(p.c, report)
}

// remotesToPrune returns the remote named by --remote, or else all writable remotes. On success, it returns at least one name.
func (p *pruneCommand) remotesToPrune(ctx context.Context, client *api.Client) (names []string, _ error) {
	if p.req.Name != "" {
		return []string{p.req.Name}, nil
	}
	all, err := client.Remotes(ctx)
	if err != nil {
		return nil, err
	}
	if len(all) == 0 {
		return nil, &api.Error{Code: api.CodeNotFound, Message: "there is no remote to store backups on", Hint: "Add one: isonomia backup remote add NAME URL"}
	}
	for _, r := range all {
		if !r.ReadOnly {
			names = append(names, r.Name)
		}
	}
	if len(names) == 0 { // try a read-only remote, so that the node's error explains why it is read-only
		return []string{all[0].Name}, nil
	}
	return names, nil
}

func (p *pruneCommand) request(name string) *api.PruneRequest {
	return &api.PruneRequest{Name: name, Damaged: p.req.Damaged, FormerWriters: p.formerWriters}
}

func (p *pruneCommand) showPlans(ctx context.Context, client *api.Client, names []string) (err error) {
	plans := make([]api.RemotePlan, len(names))
	for i, name := range names {
		if plans[i], err = client.PlanRemote(ctx, api.RemotePlanRequest{Prune: p.request(name)}); err != nil {
			return err
		}
	}
	if p.c.json {
		return printList(p.c, plans)
	}
	printRemotePlans(p.c, plans...)
	return nil
}

func (p *pruneCommand) prune(ctx context.Context, client *api.Client, name string) (api.BackupOutcome, error) {
	req := p.request(name)
	planned, err := client.PlanRemote(ctx, api.RemotePlanRequest{Prune: req})
	if err != nil {
		return api.BackupOutcome{}, err
	}
	if !p.shouldPrompt(p.c) && !p.dropSnapshots {
		planned.Snapshots = nil
	}
	if !p.c.json {
		fmt.Fprint(p.c.err, renderRemotePlan(planned, p.c.now()))
	}
	if !p.yes && !planned.IsHarmless() {
		if err := p.c.confirm(ctx, "Drop these backups and snapshots from remote "+oneLine(name)+"?"); err != nil {
			return api.BackupOutcome{}, err
		}
	}
	req.Plan = &planned
	return client.PruneAsPlanned(ctx, *req)
}
