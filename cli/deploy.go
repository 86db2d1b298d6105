package cli

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
)

const (
	deployKind   = api.KindDeploy
	undeployKind = api.KindUndeploy
	rollbackKind = api.KindRollback
	restoreKind  = api.KindRestore
)

// operation is one deploy, undeploy or rollback: plan, ask, propose, watch.
type operation struct {
	*console
	kind   string
	client *api.Client
	req    api.PlanRequest

	dryRun          bool
	yes, noWait     bool
	replace         bool // deploy: replace the system even if the model seems unrelated
	givenSystem     func() bool
	deleteState     bool             // undeploy: also delete the services' state
	removal         *compose.Removal // down: what it does to a Compose project
	deleted         []api.CollectedState
	timeout         time.Duration // of watching; 0 means none
	why             string
	options         client.DeployOptions
	prepared        *client.Change // the deployment of a model, once readModel has run
	asksOnlyIfItCan bool           // as in Docker, a script needs no --yes unless data would be lost
	readAgain       func() error   // prepares req again; nil unless it takes something over from the current deployment
	beforeSubmit    func()         // may be nil
	accepted        bool           // the cluster has the change
}

func newDeployCommand(c *console) *cobra.Command {
	op := &operation{console: c, kind: deployKind}
	cmd := &cobra.Command{
		Use:   "deploy [DIR]",
		Short: "Deploy a Compose project or HCL model, and wait until it runs",
		Long: "Deploy the Compose project or HCL model in DIR (default: the current directory). An HCL model describes services in\n" +
			"Isonomia's own format, in files named *.hcl and *.hcl.json.\n\n" +
			"The command uploads and builds the images and packages, shows a plan of the changes, and asks for confirmation. It then\n" +
			"waits until every service is running and healthy. Ctrl-C stops only the waiting; the deployment continues. If another\n" +
			"deployment of the system is running, the command waits for it first.\n\n" +
			"If a service fails, the whole deployment is rolled back to what ran before, and the exit code is 4.\n\n" +
			"Every deploy looks up each image's tag in its registry again, and builds each Dockerfile. isonomia up is the same command\n" +
			"with the defaults of Docker Compose.",
		Example: "  isonomia deploy compose.yaml\n" +
			"  isonomia deploy ./shop\n" +
			"  isonomia deploy --yes --timeout 5m ./shop\n" +
			"  isonomia deploy --yes --no-wait --system staging",
		Args:              oneOrNone,
		ValidArgsFunction: completeDirectory,
		RunE: func(cmd *cobra.Command, args []string) error {
			return op.runDeploy(cmd.Context(), directory(args))
		},
	}
	op.modelFlags(cmd)
	op.deployFlags(cmd)
	return cmd
}

// deployFlags adds the flags that deploy and up share beside those of the model.
func (op *operation) deployFlags(cmd *cobra.Command) {
	op.flags(cmd)
	addDeployOptionFlags(cmd, &op.options)
	op.volumesFlag(cmd)
	cmd.Flags().BoolVar(&op.req.NoSnapshot, "no-snapshot", false, "start a new image or package even if the data that it can change gets no snapshot first")
	cmd.Flags().BoolVar(&op.replace, "replace", false, "replace the services that are deployed under this name, even if the new files seem unrelated to them")
}

func (op *operation) runDeploy(ctx context.Context, dir string) error {
	if err := op.begin(ctx); err != nil {
		return err
	}
	err := op.deploy(ctx, dir)
	if !op.accepted && op.hasSwitchedManager(ctx, err) {
		op.sayf("The manager that had the uploaded packages was lost. Beginning again with another manager.")
		return op.deploy(ctx, dir)
	}
	return err
}

func (op *operation) deploy(ctx context.Context, dir string) error {
	if err := op.readModel(ctx, dir); err != nil {
		return err
	}
	if op.dryRun {
		return op.showDeployPlan(ctx)
	}
	return op.execute(ctx)
}

func (op *operation) volumesFlag(cmd *cobra.Command) { abandonFlag(cmd, &op.req.AbandonVolumes) }

func abandonFlag(cmd *cobra.Command, abandon *bool) {
	cmd.Flags().BoolVar(abandon, "abandon-volumes", false, "continue even if a service would lose access to its data, as after a rename or a change of its volumes")
}

func newUndeployCommand(c *console) *cobra.Command {
	op := &operation{console: c, kind: undeployKind}
	cmd := &cobra.Command{
		Use:   "undeploy [SERVICE...]",
		Short: "Stop and remove services, and free their ports",
		Long: "Stop and remove the given services, and free their ports. If you name no service, the whole system (the deployed Compose\n" +
			"project or HCL model) is removed. The data of the services stays on the nodes, and is used again when you deploy the\n" +
			"services again.\n\n" +
			"With --delete-state, the data is deleted once the services have stopped, even if they were undeployed earlier. A last\n" +
			"snapshot of each service is kept, which you can delete with isonomia gc --keep 0.\n\n" +
			"Ctrl-C stops only the waiting. To cancel the operation and prevent the deletion, run isonomia abort.",
		Example:           "  isonomia undeploy web\n  isonomia undeploy --yes\n  isonomia undeploy db --delete-state",
		ValidArgsFunction: completeServices(c),
		RunE: func(cmd *cobra.Command, args []string) error {
			op.req.Services = args
			if op.deleteState && op.noWait {
				return usagef("use only one of the two flags", "--delete-state cannot be combined with --no-wait, because the command has to wait until the services have stopped")
			}
			if err := op.begin(cmd.Context()); err != nil {
				return err
			}
			if err := op.sureOfSystem(cmd.Context(), cmd, op.client, args); err != nil {
				return err
			}
			return op.undeploy(cmd.Context())
		},
	}
	op.flags(cmd)
	cmd.Flags().BoolVar(&op.deleteState, "delete-state", false, "also delete the services' data")
	return cmd
}

// undeploy removes services. With --delete-state, it also deletes the data of services that were undeployed earlier.
func (op *operation) undeploy(ctx context.Context) error {
	if !op.deleteState {
		return op.execute(ctx)
	}
	status, err := op.client.Status(ctx, op.req.System, false)
	if err != nil {
		return err
	}
	deployed := serviceNames(status)
	for _, service := range status.Services {
		deployed = append(deployed, service.Name)
	}
	isMeant := func(name string) bool { return len(op.req.Services) == 0 || slices.Contains(op.req.Services, name) }
	if status.Generation == 0 || slices.ContainsFunc(deployed, isMeant) {
		return op.execute(ctx)
	}
	if len(op.req.Services) > 0 { // an ordinary gc reports the names that it does not know
		if _, err := op.client.GC(ctx, api.GCRequest{System: op.req.System, Services: op.req.Services, DryRun: true}); err != nil {
			return err
		}
	}
	op.learnLabels(status)
	return op.deleteRetainedData(ctx, op.req.Services)
}

func newRollbackCommand(c *console) *cobra.Command {
	op := &operation{console: c, kind: rollbackKind}
	cmd := &cobra.Command{
		Use:   "rollback",
		Short: "Roll back to what ran before the last deployment",
		Long: "Roll back to what ran before the last successful deployment. With --to, roll back to a specific generation, which is a\n" +
			"numbered deployment in isonomia history. A rollback creates a new generation with the old configuration. A second rollback\n" +
			"goes one step further back.\n\n" +
			"Secrets that were set by the undone deployments return to their earlier values, unless you give --keep-secrets.\n\n" +
			"By default, the data of services does not change. With --with-state, volumes and databases that Isonomia manages also get\n" +
			"their old data back, if they or a service that uses them have changed since that generation. The old data comes from the\n" +
			"snapshots that were taken for the update; if one is missing, the command changes nothing and fails. The current data is\n" +
			"first saved as a snapshot. To get it back, find its number in isonomia snapshots, and run isonomia restore SERVICE@NUMBER.",
		Example:           "  isonomia rollback\n  isonomia rollback --yes --to 12\n  isonomia rollback --with-state",
		Args:              noArguments,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := op.begin(cmd.Context()); err != nil {
				return err
			}
			if err := op.sureOfSystem(cmd.Context(), cmd, op.client, nil); err != nil {
				return err
			}
			return op.execute(cmd.Context())
		},
	}
	op.flags(cmd)
	addDryRunFlag(cmd, &op.dryRun)
	cmd.Flags().Uint64Var(&op.req.To, "to", 0, "roll back to this `GENERATION` number from the history (default: the previous generation)")
	op.volumesFlag(cmd)
	cmd.Flags().BoolVar(&op.req.WithState, "with-state", false, "also restore the data of volumes and databases to that time")
	cmd.Flags().BoolVar(&op.req.KeepSecrets, "keep-secrets", false, "keep the current values of secrets, for example a password that you changed on purpose")
	_ = cmd.RegisterFlagCompletionFunc("to", completeGenerations(c))
	return cmd
}

func (op *operation) flags(cmd *cobra.Command) {
	op.waitFlags(cmd)
	cmd.Flags().BoolVarP(&op.yes, "yes", "y", false, "do not ask for confirmation")
}

// waitFlags adds the flags that every operation has, whether or not it asks for confirmation.
func (op *operation) waitFlags(cmd *cobra.Command) {
	systemFlag(cmd, &op.req.System)
	flags := cmd.Flags()
	flags.BoolVar(&op.noWait, "no-wait", false, "return immediately, without waiting for the operation to finish")
	flags.DurationVar(&op.timeout, "timeout", 0, "stop waiting after this `DURATION`; an operation that has begun continues in the cluster (default: wait until it has finished, or needs a dead node)")
	flags.StringVar(&op.why, "why", "", "`REASON` to show in isonomia history")
}

// connect finds the node and completes the request.
func (op *operation) connect() (err error) {
	op.req.Kind = op.kind
	if !state.ValidSystem(op.req.System) {
		return usagef(config.NameHint, "%q cannot be the name of a system", op.req.System)
	}
	op.client, err = op.console.client()
	return err
}

// begin is connect for commands that ask for confirmation. Without a terminal it fails early, before packages are sent and built.
func (op *operation) begin(ctx context.Context) error {
	if err := op.needsYes(op.yes || op.dryRun || op.asksOnlyIfItCan, op.kind); err != nil {
		return err
	}
	if op.timeout < 0 {
		return usagef("for example --timeout 5m", "--timeout must not be negative")
	}
	err := op.connect()
	if err == nil && !op.dryRun && op.kind != restoreKind && op.options.Stamp == nil {
		op.options.Stamp = new(op.workflow().Stamp(ctx))
	}
	return err
}

// change returns what the operation asks for.
func (op *operation) change(ctx context.Context) *client.Change {
	ch := cmp.Or(op.prepared, &client.Change{Request: op.req})
	ch.Why, ch.Replace, ch.ProposalTimeout, ch.WaitTimeout = op.why, op.replace, op.timeout, op.timeout
	ch.DeleteState, ch.DeleteOnly, ch.KeepsSystem = op.deleteState, op.deletedServices(), op.keepsSystem()
	if op.options.Stamp != nil {
		ch.Stamp = *op.options.Stamp
	}
	if op.readAgain != nil {
		ch.Merge = func(context.Context) error {
			err := op.readAgain()
			ch.Request, ch.DeleteState, ch.DeleteOnly = op.req, op.deleteState, op.deletedServices()
			return err
		}
	}
	if op.kind != runKind {
		ch.Review = func(plan api.Plan) error { return op.review(ctx, plan) }
		ch.Approve = func(plan api.Plan) error { return op.consent(ctx, ch, plan) }
	}
	if !op.yes && !op.cannotAsk() {
		ch.Replans = math.MaxInt // a person sees each plan
	}
	return ch
}

// execute plans, asks, proposes and watches.
func (op *operation) execute(ctx context.Context) error {
	if err := op.checkServices(ctx); err != nil {
		return err
	}
	if op.dryRun {
		return op.showPlanOnly(ctx)
	}
	if op.beforeSubmit != nil {
		op.beforeSubmit()
	}
	d, err := op.workflow().Submit(ctx, op.change(ctx))
	if err != nil {
		return err
	}
	op.accepted = true
	if op.timeout == 0 {
		d.NodePatience = api.DeadNodePatience
	}
	switch {
	case d.Finished && d.UpdatesProject:
		op.sayf("Unchanged: this is already deployed, as generation %d. Only the cluster's copy of the Compose files was updated.", d.Generation)
		return op.finish(ctx, d, api.WatchEvent{})
	case d.Finished && op.options.TTL != nil:
		op.sayf("Unchanged: this is already deployed, as generation %d. Only its expiry was set.", d.Generation)
		return op.finish(ctx, d, api.WatchEvent{})
	case d.Finished:
		op.sayf("Unchanged: this is already deployed, as generation %d. Nothing was done.", d.Generation)
		return op.finish(ctx, d, api.WatchEvent{})
	case d.Unchanged:
		op.sayf("Unchanged: the same deployment is under way, as generation %d.", d.Generation)
	default:
		op.sayf("Accepted as generation %d.", d.Generation)
	}
	if op.noWait {
		return op.result(d.DeployReply, api.OutcomeRunning, "")
	}
	if op.kind == runKind {
		return op.followJob(ctx, d)
	}
	last, err := op.watch(ctx, op.client, d, op.timeout)
	if err != nil && d.Plan.KeepsRunning && last.Outcome == api.OutcomeStuck && ctx.Err() == nil {
		return op.reportPartialFailure(last, err)
	}
	if err != nil {
		return err
	}
	return op.finish(ctx, d, last)
}

// checkServices checks that the services of an undeploy exist.
func (op *operation) checkServices(ctx context.Context) error {
	if op.kind != undeployKind || len(op.req.Services) == 0 || op.removal != nil {
		return nil
	}
	status, err := op.client.Status(ctx, op.req.System, false)
	if err != nil {
		return err
	}
	return knownServices(status, op.req.Services)
}

func (op *operation) finish(ctx context.Context, d *client.Deployment, last api.WatchEvent) error {
	gc, err := op.workflow().Finish(ctx, d)
	if gc != nil {
		if op.deleted = gc.States; !op.json {
			op.showGC(op.out, *gc)
		}
	}
	if err != nil {
		return err
	}
	return op.result(d.DeployReply, last.Outcome, last.Why)
}

// result prints the JSON answer for a change that did not fail. Without --json it prints nothing.
func (op *operation) result(reply api.DeployReply, outcome, why string) error {
	if !op.json {
		return nil
	}
	return op.printJSON(struct {
		api.DeployReply
		Outcome string               `json:"outcome,omitempty"`
		Why     string               `json:"why,omitempty"`
		Deleted []api.CollectedState `json:"deleted_states,omitempty"`
		client.EditedFiles
	}{reply, outcome, why, op.deleted, cmp.Or(op.prepared, &client.Change{}).Edits})
}

// review shows the plan.
func (op *operation) review(_ context.Context, plan api.Plan) error {
	op.announcedSkips = plan.SkippedSnapshots
	op.printContext()
	fmt.Fprint(op.talk(), op.withContextFlag(renderPlan(plan, op.paint(), op.wrapWidth())))
	return nil
}

// consent asks whether to apply the plan that review has shown.
func (op *operation) consent(ctx context.Context, ch *client.Change, plan api.Plan) error {
	if err := op.confirmWithoutSnapshots(ctx, ch, plan); err != nil {
		return err
	}
	others := ch.Others(plan)
	switch {
	case op.asksOnlyIfItCan && op.cannotAsk() && !op.yes:
		return op.checkNoDataLossRisk(ch)
	case len(plan.Strangers) > 0 && !ch.Replace && !op.yes:
		ch.Replace = true // if the answer is yes
		return op.confirm(ctx, fmt.Sprintf("These files seem unrelated to the running services %s, which the deployment would stop. Go on?", oneLine(strings.Join(plan.Strangers, ", "))))
	case op.yes, op.adjusts() && (len(others) == 0 || op.kind != stopKind):
		return nil
	case op.adjusts():
		return op.confirm(ctx, fmt.Sprintf("Stop %s, and %s as well?", oneLine(strings.Join(op.req.Services, ", ")), oneLine(strings.Join(others, ", "))))
	}
	question := map[string]string{deployKind: "Deploy?", undeployKind: "Undeploy?", rollbackKind: "Roll back?", restoreKind: "Restore?"}[op.kind]
	if op.deleteState {
		question = fmt.Sprintf("Undeploy, and delete the current data of %s? %s", op.whoseDataIsDeleted(), op.describeLastSnapshot(ctx))
	}
	return op.confirm(ctx, question)
}

// confirmWithoutSnapshots asks whether to deploy a new version whose snapshots cannot be taken. --yes does not decide that.
func (op *operation) confirmWithoutSnapshots(ctx context.Context, ch *client.Change, plan api.Plan) error {
	if len(plan.MissingSnapshots) == 0 {
		return nil
	}
	names := oneLine(strings.Join(plan.MissingSnapshots, ", "))
	if op.yes || op.cannotAsk() {
		return &api.Error{Code: api.CodeConflict, Message: "nothing was changed: the new version needs a snapshot of " + names + ", which cannot be taken",
			Hint: "Remove the cause that the plan names. " + timelines.ChoicesWithoutSnapshot(ch.Request.Project != nil) + "."}
	}
	ch.Request.NoSnapshot = true // if the answer is yes
	return op.confirm(ctx, "If the new version damages the data of "+names+", there is no way back. Go on without a snapshot?")
}

// addDeployOptionFlags adds the deploy flags to cmd. Their defaults depend on o.LikeUp.
func addDeployOptionFlags(cmd *cobra.Command, o *client.DeployOptions) {
	flags := cmd.Flags()
	policy := "follow pull_policy, or always pull if it is not set"
	if o.LikeUp {
		policy = "follow pull_policy, or pull only missing images if it is not set"
		flags.BoolVar(&o.Build, "build", false, "rebuild the images of services that have a build section, even if an image is already deployed")
	} else {
		flags.StringSliceVar(&o.Services, "service", nil, "apply only the changes to this `SERVICE` of a Compose file, and to its dependencies (repeatable)")
		_ = cmd.RegisterFlagCompletionFunc("service", cobra.NoFileCompletions)
	}
	flags.StringVar((*string)(&o.Pull), "pull", string(client.PullByPolicy), "`WHEN` to pull an image from its registry: always, missing, never, or policy ("+policy+")")
	_ = cmd.RegisterFlagCompletionFunc("pull", cobra.FixedCompletions([]string{"always", "missing", "never", "policy"}, cobra.ShellCompDirectiveNoFileComp))
	flags.BoolVar(&o.NoBuild, "no-build", false, "do not build the images of a Compose file; services keep their deployed images")
	flags.BoolVar(&o.NoDeps, "no-deps", false, "do not update the dependencies of the named services")
	flags.BoolVar(&o.RemoveOrphans, "remove-orphans", !o.LikeUp, "stop the services that are no longer in the Compose file")
	flags.BoolVar(&o.Recreate, "force-recreate", false, "restart the services even if their configuration and images have not changed, and apply the privileges and devices that nodes have newly allowed")
	flags.BoolVar(&o.StartStopped, "start-stopped", o.LikeUp, "also start the services that a user has stopped")
	flags.BoolVar(&o.KeepRunning, "keep-running", o.LikeUp, "if a service fails in the first deployment, leave the other services running")
	addEditFlags(cmd, o)
	flags.StringVar(&o.CopyOf, "copy-of", "", "make a new system an anonymised copy of this `SYSTEM`, with its own passwords and host names")
	_ = cmd.RegisterFlagCompletionFunc("copy-of", cobra.NoFileCompletions)
	flags.StringArrayVarP(&o.Variables, "env", "e", nil, "give a copy your shell's variable `NAME`, or NAME=VALUE (repeatable)")
	_ = cmd.RegisterFlagCompletionFunc("env", cobra.NoFileCompletions)
	flags.Func("ttl", "remove a new system or a copy with all its data after this `DURATION`, such as 3d; 0 ends the expiry", func(text string) error {
		ttl, err := parseAge(text)
		o.TTL = &ttl
		return err
	})
	_ = cmd.RegisterFlagCompletionFunc("ttl", cobra.NoFileCompletions)
}

func addEditFlags(cmd *cobra.Command, o *client.DeployOptions) {
	flags := cmd.Flags()
	flags.BoolVar(&o.CopyEdits, "copy-edits", false, "make your edits and deletions in mounted files even though containers have changed something there; a snapshot comes first")
	flags.BoolVar(&o.ForgetEdits, "forget-edits", false, "deploy without those edits, and do not list them again until the files are edited again")
}
