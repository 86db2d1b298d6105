package cli

import (
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/cli/provision"
	"github.com/isonomia-mesh/isonomia/node/api"
)

type uninstallCommand struct {
	*console
	ssh   sshFlags
	opts  provision.UninstallOptions
	yes   bool
	plans []api.Plan
}

func newNodeUninstallCommand(c *console) *cobra.Command {
	u := &uninstallCommand{console: c}
	cmd := &cobra.Command{
		Use:   "uninstall NODE | USER@HOST",
		Short: "Uninstall Isonomia from a machine, and keep its data",
		Long: "Take a node out of the cluster, as isonomia leave does. Then connect over ssh, stop everything that Isonomia runs on the\n" +
			"machine, and remove the program and its systemd unit. The command first shows what would happen.\n\n" +
			"On the last node of a cluster, the services stop instead of moving to another node. isonomia node add starts them again.\n\n" +
			"The data directory and the settings stay on the machine, unless you add --delete-data.",
		Example: "  isonomia node uninstall n3\n  isonomia node uninstall --delete-data root@10.0.0.1",
		Args:    exactlyOne,
		RunE:    func(cmd *cobra.Command, args []string) error { return u.run(cmd.Context(), args) },
	}
	u.ssh.register(cmd)
	cmd.ValidArgsFunction = completeNodes(c)
	cmd.Flags().BoolVar(&u.opts.DeleteData, "delete-data", false, "also delete the node's service data, snapshots, key and settings")
	cmd.Flags().BoolVarP(&u.yes, "yes", "y", false, "do not ask for confirmation")
	return cmd
}

func (u *uninstallCommand) run(ctx context.Context, args []string) (err error) {
	if err := u.needsYes(u.yes || u.ssh.dryRun, "node uninstall"); err != nil {
		return err
	}
	if u.opts.Options, err = u.ssh.provisionOptions(ctx, u.console, args); err != nil {
		return err
	}
	u.opts.Confirm = func(r provision.Removal) error { return u.confirmRemoval(ctx, r) }
	u.opts.Leave = func(node string) error {
		_, err := (&drain{console: u.console, leave: true}).drainAndLeave(ctx, u.opts.Client, node, u.plans)
		return err
	}
	report, err := provision.Uninstall(ctx, u.opts)
	return u.ssh.printReport(u.console, report, err, "uninstalled.")
}

func (u *uninstallCommand) confirmRemoval(ctx context.Context, r provision.Removal) (err error) {
	node, dir := oneLine(r.Node), oneLine(r.Dir)
	if r.Leaves {
		if u.plans, err = u.opts.Client.WhatIf(ctx, api.WhatIfRequest{Nodes: []string{r.Node}, Drained: true}); err != nil {
			return err
		}
		u.showPlans(u.plans)
		u.sayf("%s will be drained, and then leaves the cluster.", node)
	}
	if r.Last {
		u.sayf("%s is the last node: all services stop, and so do backups and alerts.", node)
	}
	question := fmt.Sprintf("Uninstall Isonomia from %s?", node)
	if u.opts.DeleteData {
		u.sayf("Everything in %s is deleted permanently, including the data of services and their snapshots. Backups on remotes stay.", dir)
		u.printDataAtRisk(ctx, r)
		question = fmt.Sprintf("Uninstall Isonomia from %s, and delete its data?", node)
	} else {
		u.sayf("The node's data stays in %s.", dir)
	}
	if u.yes || u.ssh.dryRun {
		return nil
	}
	return u.confirm(ctx, question)
}

// printDataAtRisk lists the data that exists only on the machine, with its newest backup. A node that leaves the cluster first hands over everything
// except its outdated copies.
func (u *uninstallCommand) printDataAtRisk(ctx context.Context, r provision.Removal) {
	copies, known := u.dataCopiesInCluster(ctx, r)
	if !known {
		u.sayf("The cluster cannot be asked, so it is unknown whether a copy of this data exists anywhere else.")
		return
	}
	goes := func(x api.DataCopy) bool { return x.Node == r.Node && x.Only && (r.Last || x.Kind == api.CopyOld) }
	lost := slices.DeleteFunc(slices.Clone(copies), func(x api.DataCopy) bool { return !goes(x) })
	for _, line := range describeDataOnlyOnOneNode(lost, u.now()) {
		u.sayf("%s", line)
	}
	for _, live := range lost {
		if live.Kind != api.CopyLive {
			continue
		}
		backup := "there is no backup"
		if i := slices.IndexFunc(copies, func(x api.DataCopy) bool {
			return x.Remote != "" && x.System == live.System && x.Service == live.Service
		}); i >= 0 {
			backup = fmt.Sprintf("the newest backup, on %s, is %s", locationOfCopy(copies[i]), describeDataCopyAge(copies[i], u.now()))
		}
		u.sayf("%s", oneLine(fmt.Sprintf("data of %s: %s", live.Service, backup)))
	}
}

func (u *uninstallCommand) dataCopiesInCluster(ctx context.Context, r provision.Removal) (all []api.DataCopy, known bool) {
	if !r.Last && !r.Leaves {
		return nil, false
	}
	overview, err := u.opts.Client.Overview(ctx, true)
	for _, system := range overview.Systems {
		copies, err := u.opts.Client.Copies(ctx, system.System, "")
		if err != nil {
			return nil, false
		}
		all = append(all, copies...)
	}
	return all, err == nil
}
