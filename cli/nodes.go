package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func newWhatIfCommand(c *console) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "whatif",
		Short: "Show what would happen if nodes failed or were drained",
		Long: "Show what the cluster would do if the given nodes failed, or if you drained them (moved all services away from them). The\n" +
			"command changes nothing.",
		Example: "  isonomia whatif down n2\n  isonomia whatif drain n2 n3",
		Args:    cobra.NoArgs,
	}
	for _, what := range []struct {
		name, short string
		drained     bool
	}{{"down", "Show what would happen if nodes failed", false}, {"drain", "Show what would happen if nodes were drained", true}} {
		cmd.AddCommand(&cobra.Command{
			Use:               what.name + " NODE...",
			Short:             what.short,
			Example:           "  isonomia whatif " + what.name + " n2\n  isonomia whatif " + what.name + " n2 n3 --json",
			Args:              between(1, -1),
			ValidArgsFunction: completeNodes(c),
			RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
				plans, err := client.WhatIf(cmd.Context(), api.WhatIfRequest{Nodes: args, Drained: what.drained})
				if err != nil {
					return err
				}
				if c.json {
					return printList(c, plans)
				}
				c.showWhatIfForecast(plans)
				return nil
			}),
		})
	}
	return cmd
}

// showPlans shows the plans that have changes or warnings.
func (c *console) showPlans(plans []api.Plan) {
	c.printContext()
	said := false
	for _, p := range plans {
		if !p.Empty || len(p.Warnings) > 0 {
			said = true
			fmt.Fprint(c.talk(), renderWhatIfForecast(p, c.paint(), c.wrapWidth()))
		}
	}
	switch {
	case len(plans) == 0:
		c.sayf("Nothing is deployed.")
	case !said:
		c.sayf("Nothing would change.")
	}
}

// drain is one run of drain or leave: show the plans, confirm, start, and wait until the services have moved.
type drain struct {
	*console
	undo, yes, noWait bool
	dryRun            bool
	leave             bool // also take the node out of the cluster
	timeout           time.Duration
	staying           []string // says which replicas could not be replaced
}

func newDrainCommand(c *console) *cobra.Command {
	d := &drain{console: c}
	cmd := &cobra.Command{
		Use:   "drain NODE",
		Short: "Move all services away from a node",
		Long: "Move all services and their data away from a node, for example before maintenance, and wait until they run elsewhere.\n" +
			"Services that may not run on any other node are stopped. The command first shows what would happen.\n" +
			"If a service becomes healthy on no other node, the service goes back, and the drain is undone and fails.\n\n" +
			"No service is placed on the node again until you run isonomia drain --undo NODE.",
		Example:           "  isonomia drain n2\n  isonomia drain n2 --dry-run\n  isonomia drain n2 --undo",
		Args:              between(1, 1),
		ValidArgsFunction: completeNodes(c),
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			if d.dryRun {
				return showDryRun(cmd.Context(), c, client.PlanDrain, api.DrainRequest{Node: args[0], Undo: d.undo})
			}
			return d.run(cmd.Context(), client, args[0])
		}),
	}
	addDryRunFlag(cmd, &d.dryRun)
	cmd.Flags().BoolVar(&d.undo, "undo", false, "allow services on the node again")
	cmd.Flags().BoolVarP(&d.yes, "yes", "y", false, "do not ask for confirmation")
	cmd.Flags().BoolVar(&d.noWait, "no-wait", false, "return immediately, without waiting for the operation to finish")
	cmd.Flags().DurationVar(&d.timeout, "timeout", 0, "stop waiting after this `DURATION`; the drain continues (default: no limit)")
	return cmd
}

func (d *drain) run(ctx context.Context, client *api.Client, node string) error {
	if err := d.needsYes(d.yes || d.undo, "this command"); err != nil {
		return err
	}
	plans, err := client.WhatIf(ctx, api.WhatIfRequest{Nodes: []string{node}, Drained: true})
	if err != nil {
		return err
	}
	if !d.undo {
		d.showPlans(plans)
		if !d.yes {
			question := fmt.Sprintf("Drain %s?", oneLine(node))
			if d.leave {
				question = fmt.Sprintf("Drain %s and take it out of the cluster?", oneLine(node))
			}
			if err := d.confirm(ctx, question); err != nil {
				return err
			}
		}
	}
	perform := d.drainOnly
	if d.leave {
		perform = d.drainAndLeave
	}
	done, err := perform(ctx, client, node, plans)
	switch {
	case err != nil:
		return err
	case d.json:
		return d.printJSON(done)
	case d.leave:
		d.sayf("%s has left the cluster, and its agent stops. To add the node again, run isonomia agent --rejoin on it.", oneLine(node))
	case d.undo:
		d.sayf("Instances may be placed on %s again. Instances that were moved away stay on their new nodes.", oneLine(node))
	case d.noWait:
		d.sayf("%s is drained from now on: its services move to other nodes in the background.", oneLine(node))
	case len(d.staying) > 0:
		d.sayf("No instance is left on %s, but %s.", oneLine(node), oneLine(strings.Join(d.staying, "; ")))
	default:
		d.sayf("Nothing is left on %s.", oneLine(node))
	}
	if !d.leave && !d.undo && !d.noWait {
		d.sayWhetherToReboot(ctx, client, done.ID)
	}
	return nil
}

func (d *drain) sayWhetherToReboot(ctx context.Context, client *api.Client, id string) {
	members, _ := client.Members(ctx) // the drain has succeeded anyway
	for _, m := range members.Members {
		if m.ID == id && m.Drain != nil {
			d.sayf("%s is %s.", oneLine(m.Name), oneLine(m.Drain.Message))
		}
	}
}

func (d *drain) drainOnly(ctx context.Context, client *api.Client, node string, plans []api.Plan) (api.Node, error) {
	done, err := client.Drain(ctx, api.DrainRequest{Node: node, Undo: d.undo})
	if err != nil || d.undo || d.noWait {
		return done, err
	}
	return done, d.follow(ctx, client, node, plans)
}

// drainAndLeave gives both steps to the agent. It follows them with requests of its own, which show the progress, and
// which finish the work if that agent restarts.
func (d *drain) drainAndLeave(ctx context.Context, client *api.Client, node string, plans []api.Plan) (done api.Node, err error) {
	gone, err := d.switchManagerAwayFrom(ctx, node)
	if err != nil {
		return done, err
	}
	defer gone()
	uncancelled := ctx
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	req := api.DrainRequest{Node: node}
	sequence := client.Sequence(ctx, api.Step{Route: api.StepDrain, Body: req}, api.Step{Route: api.StepLeave, Body: req})
	defer sequence.Close()
	if err := sequence.Next(&done); err != nil {
		return done, err
	}
	followed := make(chan error, 1)
	go func() {
		defer cancel()
		followed <- d.follow(ctx, client, node, plans)
	}()
	if err := sequence.Next(&done); err == nil || api.CodeOf(err) == api.CodeAborted {
		cancel()
		<-followed //nolint:errcheck // it was just cancelled
		if err != nil {
			err = whyDrainIsUndone(uncancelled, client, node, plans)
		}
		return done, err
	}
	return done, <-followed
}

// follow waits until the node is empty, or has left.
func (d *drain) follow(ctx context.Context, client *api.Client, node string, plans []api.Plan) error {
	if d.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, d.timeout)
		defer cancel()
	}
	if err := d.await(ctx, client, node, plans); err != nil || !d.leave {
		return err
	}
	return d.depart(ctx, client, node)
}

func newLeaveCommand(c *console) *cobra.Command {
	d := &drain{console: c, leave: true}
	cmd := &cobra.Command{
		Use:   "leave NODE",
		Short: "Move a node's services away, then take it out of the cluster",
		Long: "Take a healthy node out of the cluster. The command first shows what would happen. It then moves all services away from the\n" +
			"node, as isonomia drain does, and waits until other nodes have copies of the node's snapshots. Finally the node leaves, and\n" +
			"its agent stops.\n\n" +
			"The node keeps its name and key, so isonomia agent --rejoin can add it to the cluster again. Ctrl-C stops only the waiting.\n" +
			"To keep the node in the cluster, run isonomia drain --undo NODE.\n\n" +
			"The data of undeployed services and of replaced volumes is copied to another node as a snapshot, which a later deployment\n" +
			"restores.",
		Example:           "  isonomia leave n2\n  isonomia leave n2 --yes --timeout 10m",
		Args:              between(1, 1),
		ValidArgsFunction: completeNodes(c),
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			return d.run(cmd.Context(), client, args[0])
		}),
	}
	cmd.Flags().BoolVarP(&d.yes, "yes", "y", false, "do not ask for confirmation")
	cmd.Flags().DurationVar(&d.timeout, "timeout", 0, "stop waiting after this `DURATION`; the node still leaves (default: wait until it has left)")
	return cmd
}

// depart takes a drained node out of the cluster, and retries while the cluster still needs the node.
func (d *drain) depart(ctx context.Context, client *api.Client, node string) error {
	for told := ""; ; {
		_, err := client.Leave(ctx, node)
		switch api.CodeOf(err) {
		case api.CodeConflict, api.CodeNoQuorum, api.CodeUnreachable:
		default:
			return err // nil on success
		}
		if isAboutUnusedData := api.CodeOf(err) == api.CodeConflict && explain(err).Where != ""; isAboutUnusedData { // waiting would not end that
			return err
		}
		if err.Error() != told {
			told = err.Error()
			d.sayf("%s.", oneLine(told))
		}
		if wait.For(ctx, firstPollInterval); ctx.Err() != nil {
			return withHint(err, "the node stays drained, and leaves the cluster as soon as it can; to cancel: isonomia drain --undo "+node)
		}
	}
}

// await waits until the node has no instance of the planned systems, and those that have moved have started. It prints each distinct list of remaining
// instances once, because retries of a failure repeat them.
func (d *drain) await(ctx context.Context, client *api.Client, node string, plans []api.Plan) error {
	told, said := "", map[string]bool{}
	progress := newDrainProgress(node, plans)
	for {
		left, err := progress.look(ctx, client)
		if code := api.CodeOf(err); err != nil && code != api.CodeUnreachable && code != api.CodeNoQuorum {
			return err
		}
		if err == nil && len(left) == 0 {
			d.staying = progress.staying
			return nil
		}
		if err == nil && progress.isUndone(ctx, client) {
			return whyDrainIsUndone(ctx, client, node, plans)
		}
		if now := strings.Join(left, ", "); err == nil {
			if !said[now] {
				d.sayf("On %s: %s.", oneLine(node), oneLine(now))
			}
			told, said[now] = now, true
		}
		if wait.For(ctx, firstPollInterval); ctx.Err() != nil {
			return &api.Error{Code: api.CodeFailed, Message: fmt.Sprintf("some services are still on %s: %s", node, told), Hint: "The drain continues; see isonomia status --all and isonomia events."}
		}
	}
}

func newRemoveCommand(c *console) *cobra.Command {
	var yes bool
	cmd := &cobra.Command{
		Use:   "remove NODE",
		Short: "Permanently remove a lost or compromised node",
		Long: "Permanently remove a node from the cluster, whether the node is up or down. The cluster refuses the node's key from then on,\n" +
			"and replaces the keys that the node knew. To take out a healthy node without losing its newest data, use isonomia leave\n" +
			"instead.\n\n" +
			"A service whose data was on the node continues from a replica that is in sync. Without such a replica, the service continues\n" +
			"from the newest snapshot on another node or in a backup. The command first shows how old that snapshot is. A service with no\n" +
			"copy at all waits until you run isonomia restore.\n\n" +
			"If the node's agent can still be reached, the agent stops the node's services. Otherwise those services keep running until\n" +
			"you stop them or switch the machine off.",
		Example:           "  isonomia remove n3",
		Args:              between(1, 1),
		ValidArgsFunction: completeNodes(c),
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			ctx := cmd.Context()
			if err := c.needsYes(yes, "remove"); err != nil {
				return err
			}
			gone, err := c.switchManagerAwayFrom(ctx, args[0])
			if err != nil {
				return err
			}
			look, err := client.Remove(ctx, api.RemoveRequest{Node: args[0], DryRun: true})
			if err != nil {
				return err
			}
			req := api.RemoveRequest{Node: args[0]}
			if !yes {
				req.Planned = &look
				for _, s := range look.States {
					fmt.Fprintln(c.talk(), oneLine(removedState(s, c.now())))
				}
				for _, line := range slices.Concat(describeDataOnlyOnOneNode(look.Lost, c.now()), unasked(look), exposures(look)) {
					fmt.Fprintln(c.talk(), oneLine(line))
				}
				if err := c.confirm(ctx, removeQuestion(look)); err != nil {
					return err
				}
			}
			done, err := runRequestOnNode[api.Removal](ctx, client, api.StepRemove, req)
			if err != nil {
				return err
			}
			if gone(); c.json {
				return c.printJSON(done)
			}
			c.sayf("%s is removed.", oneLine(done.Node))
			for _, s := range done.States {
				c.sayf("%s", oneLine(removedState(s, c.now())))
			}
			for _, line := range slices.Concat(describeDataOnlyOnOneNode(done.Lost, c.now()), exposures(done)) {
				c.sayf("%s", oneLine(line))
			}
			return nil
		}),
	}
	cmd.Flags().BoolVarP(&yes, "yes", "y", false, "do not ask for confirmation")
	return cmd
}

func removeQuestion(r api.Removal) string {
	if r.Up {
		return fmt.Sprintf("%s is up. Disconnect it now, and remove it from the cluster permanently?", oneLine(r.Node))
	}
	return fmt.Sprintf("Remove %s from the cluster permanently?", oneLine(r.Node))
}

func unasked(r api.Removal) (lines []string) {
	for _, system := range r.Unasked {
		lines = append(lines, fmt.Sprintf("system %s has lost writes, and %s cannot be asked whether its old copy of the data contains those writes: keep that node's disk", system, r.Node))
	}
	return lines
}

// exposures returns what the operator must replace, because a removed node knows it.
func exposures(r api.Removal) (lines []string) {
	if len(r.Secrets) > 0 {
		lines = append(lines, exposedSecrets(r))
	}
	if len(r.Data) > 0 {
		lines = append(lines, fmt.Sprintf("%s could read the data of %s", r.Node, strings.Join(r.Data, ", ")))
	}
	if hosts := r.Certificates; len(hosts) > 0 {
		const most = 20 // there may be thousands of approved hosts
		if len(hosts) > most+1 {
			hosts = append(hosts[:most:most], fmt.Sprintf("and %d more, which isonomia certificates lists", len(hosts)-most))
		}
		lines = append(lines, fmt.Sprintf("%s could read the keys of the certificates of %s. Replace the certificates: isonomia certificates renew HOST", r.Node, strings.Join(hosts, ", ")))
	}
	for _, name := range r.Remotes {
		lines = append(lines, fmt.Sprintf("%s could read the login of remote %s. Replace the credentials at the storage provider, and then in the cluster: isonomia backup remote set %[2]s --login", r.Node, name))
	}
	if len(r.APITokens) > 0 {
		lines = append(lines, fmt.Sprintf("%s may have seen these API tokens, so they are revoked: %s. Their users need new tokens (isonomia api-token create NAME) and the new CA certificate (isonomia ca)",
			r.Node, strings.Join(r.APITokens, ", ")))
	}
	if r.RecoveryKey {
		lines = append(lines, fmt.Sprintf("the recovery key has been on %s, so it is replaced. Create a new recovery key, and keep it outside the cluster: isonomia recovery-key FILE", r.Node))
	}
	return lines
}

// exposedSecrets returns a warning about the secrets that a removed node could read.
func exposedSecrets(r api.Removal) string {
	return fmt.Sprintf("secrets that %s could read: %s. Change these secrets where they are used, and in the cluster: isonomia secret set --system SYSTEM NAME", r.Node, strings.Join(r.Secrets, ", "))
}

func removedState(s api.RemovedState, now time.Time) string {
	s.Service = cmp.Or(s.Label, s.Service)
	if s.Server != "" {
		return fmt.Sprintf("data of %s: it is part of the data of %s, and is recovered together with that server", s.Service, s.Server)
	}
	if p := s.Promotion; p != nil {
		return fmt.Sprintf("data of %s: the replica on %s becomes the primary; %s", s.Service, p.Node, p.Loss())
	}
	waits := ""
	if s.Waits {
		waits = ", and the service waits for a restore"
	}
	if s.Generation == 0 {
		return fmt.Sprintf("data of %s: no other node has a snapshot, so the data is lost with the node%s", s.Service, waits)
	}
	source := "snapshot " + number(s.Generation)
	if s.Remote != "" {
		source += ", in the backup on remote " + s.Remote
	} else if s.DownNode != "" {
		source += ", on " + s.DownNode + ", which is down"
	}
	return fmt.Sprintf("data of %s: the newest copy elsewhere is %s old (%s); what was written later is lost with the node%s", s.Service, ago(now, *s.At), source, waits)
}
