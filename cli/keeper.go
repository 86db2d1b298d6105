package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func newUpgradeKeeperCommand(c *console) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:   "upgrade-keeper [NODE...]",
		Short: "Restart a node's services to finish upgrading its keeper",
		Long: "Replace the keeper, which is the process that supervises a node's services. An upgrade normally replaces the keeper without\n" +
			"restarting services. Use this command when isonomia status reports that a keeper is too old for that.\n\n" +
			"The command acts on the given nodes, or by default on all nodes with an old keeper. The services on each node are stopped,\n" +
			"dependents first, and started again on the same node. The command continues with the next node when those services are\n" +
			"running again. It skips a node whose keeper is new enough.",
		Example:           "  isonomia upgrade-keeper\n  isonomia upgrade-keeper n2 --yes",
		Args:              cobra.ArbitraryArgs,
		ValidArgsFunction: completeNodes(c),
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, nodes []string) error {
			return upgradeKeepers(cmd.Context(), c, client, nodes, yes)
		}),
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return cmd
}

func upgradeKeepers(ctx context.Context, c *console, client *api.Client, nodes []string, yes bool) error {
	if len(nodes) == 0 {
		status, err := client.Status(ctx, api.DefaultSystem, true)
		if err != nil {
			return err
		}
		nodes = status.OldKeepers
	}
	if len(nodes) == 0 {
		c.sayf("No node reports an old keeper process.")
	} else if !yes {
		if err := c.confirm(ctx, fmt.Sprintf("Restart the processes on %s, to replace the keeper that supervises them?", oneLine(strings.Join(nodes, ", ")))); err != nil {
			return err
		}
	}
	var requests []api.UpgradeKeeperRequest
	for _, node := range nodes {
		requests = append(requests, api.UpgradeKeeperRequest{Node: node})
	}
	done, err := runRequestsOnNode(ctx, client, api.StepUpgradeKeeper, requests, func(result api.KeeperUpgrade) {
		if result.Replaced {
			c.sayf("%s has a new keeper process, and its services run again.", oneLine(result.Node))
		} else {
			c.sayf("%s needs no new keeper process.", oneLine(result.Node))
		}
	})
	if err != nil {
		return err
	}
	if c.json {
		return printList(c, done)
	}
	return nil
}
