package cli

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/cli/internal/provision"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// uninstallation is one run of node uninstall.
type uninstallation struct {
	*console
	ssh   sshFlags
	opts  provision.UninstallOptions
	yes   bool
	plans []api.Plan // of the node's drain
}

func newNodeUninstallCommand(c *console) *cobra.Command {
	u := &uninstallation{console: c}
	cmd := &cobra.Command{
		Use:   "uninstall NODE | USER@HOST",
		Short: "Take Isonomia off a machine, and keep its data",
		Long: "Take a node out of the cluster, as isonomia leave does. Then stop all that Isonomia runs there, and remove the program and\n" +
			"its unit, over ssh. On the last node, the services stop instead of moving; isonomia node add brings them back.\n\n" +
			"The data directory and the settings stay, unless you add --delete-data. You see first what would happen.",
		Example: "  isonomia node uninstall n3\n  isonomia node uninstall --delete-data root@10.0.0.1",
		Args:    exactlyOne,
		RunE:    func(cmd *cobra.Command, args []string) error { return u.run(cmd.Context(), args) },
	}
	u.ssh.register(cmd)
	cmd.ValidArgsFunction = completeNodes(c)
	cmd.Flags().BoolVar(&u.opts.DeleteData, "delete-data", false, "also delete the data of its services, its snapshots, its key and its settings")
	cmd.Flags().BoolVarP(&u.yes, "yes", "y", false, "do not ask")
	return cmd
}

func (u *uninstallation) run(ctx context.Context, args []string) (err error) {
	if err := u.needsYes(u.yes || u.ssh.dryRun, "node uninstall"); err != nil {
		return err
	}
	if u.opts.Options, err = u.ssh.options(ctx, u.console, args); err != nil {
		return err
	}
	u.opts.Confirm = func(r provision.Removal) error { return u.ask(ctx, r) }
	u.opts.Leave = func(node string) error {
		_, err := (&drain{console: u.console, leave: true}).drainAndLeave(ctx, u.opts.Client, node, u.plans)
		return err
	}
	report, err := provision.Uninstall(ctx, u.opts)
	return u.ssh.conclude(u.console, report, err, "uninstalled.")
}

// ask says what will happen, and waits for a yes.
func (u *uninstallation) ask(ctx context.Context, r provision.Removal) (err error) {
	node, dir := oneLine(r.Node), oneLine(r.Dir)
	if r.Leaves {
		if u.plans, err = u.opts.Client.WhatIf(ctx, api.WhatIfRequest{Nodes: []string{r.Node}, Drained: true}); err != nil {
			return err
		}
		u.showPlans(u.plans)
		u.sayf("%s is drained, and leaves the cluster.", node)
	}
	if r.Last {
		u.sayf("%s is the last node: all services stop, and so do backups and alerts.", node)
	}
	question := fmt.Sprintf("Uninstall Isonomia from %s?", node)
	if u.opts.DeleteData {
		u.sayf("All in %s is deleted for ever, with the data of services and their snapshots. Backups on remotes stay.", dir)
		question = fmt.Sprintf("Uninstall Isonomia from %s, and delete its data?", node)
	} else {
		u.sayf("Its data stay in %s.", dir)
	}
	if u.yes || u.ssh.dryRun {
		return nil
	}
	return u.confirm(ctx, question)
}
