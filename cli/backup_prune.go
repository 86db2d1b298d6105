package cli

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// pruneCommand is one run of backup prune.
type pruneCommand struct {
	remoteConsent
	c                            *console
	req                          api.BackupRequest
	dropSnapshots, formerWriters bool
}

func newBackupPruneCommand(c *console) *cobra.Command {
	p := &pruneCommand{c: c}
	cmd := backupTaskCommand(c, api.BackupPrune, &p.req, &cobra.Command{
		Short: "Drop the backups that have expired",
		Long: "Drop the backups that isonomia backup list shows as expired. The cluster does so daily. Data that no backup needs\n" +
			"any more are marked first, and deleted by a prune that comes a day later. At a terminal it shows what goes, and asks.",
		Example: "  isonomia backup prune\n  isonomia backup prune --damaged --remote nas --dry-run",
	})
	cmd.RunE = c.withClient(func(cmd *cobra.Command, client *api.Client, _ []string) error { return p.run(cmd.Context(), client) })
	p.register(cmd)
	cmd.Flags().BoolVar(&p.req.Damaged, "damaged", false, "also drop damaged snapshots, and damaged backups except the last of a service's data")
	cmd.Flags().BoolVar(&p.dropSnapshots, "drop-snapshots", false, "with --damaged: also give up the snapshots of which the remote has no trace")
	cmd.Flags().BoolVar(&p.formerWriters, "former-writers", false, "also drop the snapshots that the remote holds for other clusters")
	return cmd
}

func (p *pruneCommand) run(ctx context.Context, client *api.Client) error {
	needsPlan := p.dryRun || p.dropSnapshots || p.formerWriters
	switch {
	case p.dropSnapshots && !p.req.Damaged:
		return usagef("Add --damaged.", "--drop-snapshots is only for snapshots that are not whole")
	case !needsPlan && !p.asks(p.c):
		return runBackupTask(ctx, p.c, client, api.BackupPrune, p.req)
	}
	names, err := p.remotes(ctx, client)
	if err != nil {
		return err
	}
	if p.dryRun {
		return p.show(ctx, client, names)
	}
	report := api.BackupReport{OK: true, Snapshots: []api.BackupOutcome{}}
	for _, name := range names {
		out, err := p.prune(ctx, client, name)
		refusal, isRefusal := errors.AsType[*api.Error](err)
		switch {
		case lacksRemotePlans(err) && !needsPlan && name == names[0]:
			return runBackupTask(ctx, p.c, client, api.BackupPrune, p.req)
		case isRefusal && len(names) > 1 && ctx.Err() == nil: // one remote stops no other
			out = api.BackupOutcome{Name: name, Failure: refusal.Message, Hint: refusal.Hint}
		case err != nil:
			return err
		}
		report.Remotes = append(report.Remotes, out)
		report.OK = report.OK && out.Failure == ""
	}
	return sayBackupReport(p.c, report)
}

// remotes returns the names of those that are meant; at least one.
func (p *pruneCommand) remotes(ctx context.Context, client *api.Client) (names []string, _ error) {
	if p.req.Name != "" {
		return []string{p.req.Name}, nil
	}
	all, err := client.Remotes(ctx)
	if err != nil {
		return nil, err
	}
	if len(all) == 0 {
		return nil, &api.Error{Code: api.CodeNotFound, Message: "there is no remote", Hint: "Add one: isonomia backup remote add NAME URL"}
	}
	for _, r := range all {
		if !r.ReadOnly {
			names = append(names, r.Name)
		}
	}
	if len(names) == 0 { // the node says why it is read-only
		return []string{all[0].Name}, nil
	}
	return names, nil
}

func (p *pruneCommand) request(name string) *api.PruneRequest {
	return &api.PruneRequest{Name: name, Damaged: p.req.Damaged, FormerWriters: p.formerWriters}
}

func (p *pruneCommand) show(ctx context.Context, client *api.Client, names []string) (err error) {
	plans := make([]api.RemotePlan, len(names))
	for i, name := range names {
		if plans[i], err = client.PlanRemote(ctx, api.RemotePlanRequest{Prune: p.request(name)}); err != nil {
			return err
		}
	}
	if p.c.json {
		return printList(p.c, plans)
	}
	sayRemotePlans(p.c, plans...)
	return nil
}

func (p *pruneCommand) prune(ctx context.Context, client *api.Client, name string) (api.BackupOutcome, error) {
	req := p.request(name)
	planned, err := client.PlanRemote(ctx, api.RemotePlanRequest{Prune: req})
	if err != nil {
		return api.BackupOutcome{}, err
	}
	if !p.asks(p.c) && !p.dropSnapshots {
		planned.Snapshots = nil
	}
	if !p.c.json {
		fmt.Fprint(p.c.err, renderRemotePlan(planned, p.c.now()))
	}
	if p.asks(p.c) && !planned.IsHarmless() {
		if err := p.c.confirm(ctx, "Drop these from remote "+oneLine(name)+"?"); err != nil {
			return api.BackupOutcome{}, err
		}
	}
	req.Plan = &planned
	return client.PruneAsPlanned(ctx, *req)
}
