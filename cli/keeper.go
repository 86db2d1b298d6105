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
		Short: "Replace keepers that an upgrade could not replace in place",
		Long: "Replace the keepers that isonomia status names as too old, or those of the given nodes. The keeper is the parent of a\n" +
			"node's service processes, so they restart: they stop, dependents first, and start again on the same node.\n\n" +
			"The command goes to the next node when they run again. It leaves a node alone whose keeper is new enough.",
		Example:           "  isonomia upgrade-keeper\n  isonomia upgrade-keeper n2 --yes",
		Args:              cobra.ArbitraryArgs,
		ValidArgsFunction: completeNodes(c),
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, nodes []string) error {
			return upgradeKeepers(cmd.Context(), c, client, nodes, yes)
		}),
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask")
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
		c.sayf("No node reports an old keeper.")
	} else if !yes {
		if err := c.confirm(ctx, fmt.Sprintf("Restart the processes on %s?", oneLine(strings.Join(nodes, ", ")))); err != nil {
			return err
		}
	}
	var requests []api.UpgradeKeeperRequest
	for _, node := range nodes {
		requests = append(requests, api.UpgradeKeeperRequest{Node: node})
	}
	done, err := inOrder(ctx, client, api.StepUpgradeKeeper, requests, func(result api.KeeperUpgrade) {
		if result.Replaced {
			c.sayf("%s has a new keeper, and its services run again.", oneLine(result.Node))
		} else {
			c.sayf("%s needs no new keeper.", oneLine(result.Node))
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
