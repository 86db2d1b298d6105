package cli

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/internal/text/label"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client"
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

	dryRun               bool
	yes, noWait, rebuild bool
	insecure             []string // registries
	inventories          []string
	given                []config.Argument // values for variables
	replace              bool              // deploy: replace the system even if the model seems unrelated
	givenSystem          func() bool
	deleteState          bool // undeploy: also delete the services' state
	deleted              []api.CollectedState
	timeout              time.Duration // of watching; 0 means none
	why                  string
	notes                []string          // warnings about packages, shown with the plan
	secrets              map[string]string // of a Compose project
	imports              importFlags
	options              deployOptions
	project              deployedProject
	pulled               *pulledImages       // nil if there are none
	dependents           map[string][]string // by service: those that wait for it to start
	asksOnlyIfItCan      bool                // as in Docker, a script needs no --yes unless data would be lost
	accepted             bool                // the cluster has the change
}

func newDeployCommand(c *console) *cobra.Command {
	op := &operation{console: c, kind: deployKind}
	cmd := &cobra.Command{
		Use:   "deploy [DIR]",
		Short: "Deploy the model in a directory, and wait until it runs",
		Long: "Deploy the model in DIR: its files *.hcl and *.hcl.json (default: the current directory). Packages are sent to the\n" +
			"node and built, the plan is shown, and you are asked. Then the command waits until every service is active and\n" +
			"healthy.\n\n" +
			"If a service fails, everything goes back to what ran before, and the exit code is 4. Ctrl-C ends only the waiting,\n" +
			"not the deployment.\n\n" +
			"Each image's tag is looked up again, and each Dockerfile is built. isonomia up is this command with Docker's defaults.",
		Example:           "  isonomia deploy ./mysystem\n  isonomia deploy compose.yaml\n  isonomia deploy --yes --timeout 5m ./mysystem\n  isonomia deploy --yes --no-wait --system staging",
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
	op.options.register(cmd)
	op.volumesFlag(cmd)
	cmd.Flags().BoolVar(&op.replace, "replace", false, "replace the running system, even if this model seems unrelated to it")
}

func (op *operation) runDeploy(ctx context.Context, dir string) error {
	if err := op.begin(); err != nil {
		return err
	}
	err := op.deploy(ctx, dir)
	if !op.accepted && op.lostManager(ctx, err) {
		op.sayf("The manager that had the packages was lost. Beginning again.")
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
	cmd.Flags().BoolVar(abandon, "abandon-volumes", false, "go on even if a service would no longer see the data in one of its volumes")
}

func newUndeployCommand(c *console) *cobra.Command {
	op := &operation{console: c, kind: undeployKind}
	cmd := &cobra.Command{
		Use:   "undeploy [SERVICE...]",
		Short: "Stop services, or the whole system, and free their ports",
		Long: "Stop the given services, or the whole system, and free their ports. Their data stay where they are, and are used\n" +
			"when the services are deployed again.\n\n" +
			"With --delete-state the data are deleted once everything has stopped. A last snapshot of each service is kept;\n" +
			"isonomia gc --keep 0 deletes it. Ctrl-C ends only the waiting; isonomia abort also prevents the deletion.",
		Example:           "  isonomia undeploy web\n  isonomia undeploy --yes\n  isonomia undeploy staff --delete-state",
		ValidArgsFunction: completeServices(c),
		RunE: func(cmd *cobra.Command, args []string) error {
			op.req.Services = args
			if op.deleteState && op.noWait {
				return usagef("leave one of them out", "--delete-state has to wait until the services have stopped, so it excludes --no-wait")
			}
			if err := op.begin(); err != nil {
				return err
			}
			if err := op.sureOfSystem(cmd.Context(), cmd, op.client, args); err != nil {
				return err
			}
			return op.execute(cmd.Context())
		},
	}
	op.flags(cmd)
	cmd.Flags().BoolVar(&op.deleteState, "delete-state", false, "also delete the services' data")
	return cmd
}

func newRollbackCommand(c *console) *cobra.Command {
	op := &operation{console: c, kind: rollbackKind}
	cmd := &cobra.Command{
		Use:   "rollback",
		Short: "Go back to what ran before the last deployment",
		Long: "Go back to what ran before the last deployment that succeeded, or to a generation of isonomia history. This makes a\n" +
			"new generation with the old content. A second rollback goes one step further back.\n\n" +
			"Secrets that the undone deployments have set get their earlier values back, unless you give --keep-secrets.\n\n" +
			"The data of services stay as they are. With --with-state, services with managed state also get their old data\n" +
			"back, if they or a service that uses them changed since. The data come from the snapshot taken when they were replaced,\n" +
			"or the last one before that. The current data are kept as a snapshot; isonomia restore SERVICE brings them back.",
		Example:           "  isonomia rollback\n  isonomia rollback --yes --to 12\n  isonomia rollback --with-state",
		Args:              noArguments,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := op.begin(); err != nil {
				return err
			}
			if err := op.sureOfSystem(cmd.Context(), cmd, op.client, nil); err != nil {
				return err
			}
			return op.execute(cmd.Context())
		},
	}
	op.flags(cmd)
	dryRunFlag(cmd, &op.dryRun)
	cmd.Flags().Uint64Var(&op.req.To, "to", 0, "`GENERATION` to go back to (default: the one before)")
	op.volumesFlag(cmd)
	cmd.Flags().BoolVar(&op.req.WithState, "with-state", false, "also bring back the data of that time")
	cmd.Flags().BoolVar(&op.req.KeepSecrets, "keep-secrets", false, "keep the present values of secrets, for a password that was changed on purpose")
	_ = cmd.RegisterFlagCompletionFunc("to", completeGenerations(c))
	return cmd
}

func (op *operation) flags(cmd *cobra.Command) {
	op.waitFlags(cmd)
	cmd.Flags().BoolVarP(&op.yes, "yes", "y", false, "do not ask")
}

// waitFlags adds the flags that every operation has, whether or not it asks for confirmation.
func (op *operation) waitFlags(cmd *cobra.Command) {
	systemFlag(cmd, &op.req.System)
	flags := cmd.Flags()
	flags.BoolVar(&op.noWait, "no-wait", false, "return at once, without waiting for the end")
	flags.DurationVar(&op.timeout, "timeout", 0, "stop waiting after this `DURATION`; the node goes on with the whole command (default: wait until it ends)")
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
func (op *operation) begin() error {
	if err := op.needsYes(op.yes || op.dryRun || op.asksOnlyIfItCan, op.kind); err != nil {
		return err
	}
	if op.timeout < 0 {
		return usagef("for example --timeout 5m", "--timeout must not be negative")
	}
	return op.connect()
}

// change returns what the operation asks for.
func (op *operation) change(ctx context.Context) *client.Change {
	ch := &client.Change{Request: op.req, Why: op.why, Warnings: op.notes, Secrets: op.secrets, Replace: op.replace, DeleteState: op.deleteState, ProposalTimeout: op.timeout,
		UpdatesProject: op.project.differs}
	if op.kind != runKind {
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
	d, err := op.flows(op.client, op.saying()).Submit(ctx, op.change(ctx))
	if err != nil {
		return err
	}
	defer d.Close()
	op.accepted = true
	op.forgetPulledImages()
	if d.Plan.KeepsRunning {
		d.Until = op.othersHaveStarted()
	} else if len(op.options.services) > 0 {
		d.Until = func(ev api.WatchEvent) bool { return len(op.lostOthers(ev, d.Generation)) > 0 }
	}
	switch {
	case d.Finished && op.project.differs:
		op.sayf("Unchanged: this is already deployed, as generation %d. Only the cluster's copy of the Compose files was updated.", d.Generation)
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
	if lost := op.lostOthers(last, d.Generation); len(lost) > 0 && ctx.Err() == nil {
		op.warn(fmt.Sprintf("the named services run, but generation %d ends only when %s can run again, because a node is down. See isonomia status",
			d.Generation, strings.Join(lost, ", ")))
		return op.result(d.DeployReply, api.OutcomeRunning, "")
	}
	if err != nil && d.Plan.KeepsRunning && last.Outcome == api.OutcomeStuck && ctx.Err() == nil {
		return op.keptRunning(last, err)
	}
	if err != nil {
		return err
	}
	return op.finish(ctx, d, last)
}

// checkServices checks that the services of an undeploy exist.
func (op *operation) checkServices(ctx context.Context) error {
	if op.kind != undeployKind || len(op.req.Services) == 0 {
		return nil
	}
	status, err := op.client.Status(ctx, op.req.System, false)
	if err != nil {
		return err
	}
	return knownServices(status, op.req.Services)
}

func (op *operation) finish(ctx context.Context, d *client.Deployment, last api.WatchEvent) error {
	gc, err := op.flows(op.client, op.saying()).Finish(ctx, d)
	if gc != nil {
		if op.deleted = gc.States; !op.json {
			renderGC(op.out, *gc, label.Set{Services: last.Status.Labels}, op.now())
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
	}{reply, outcome, why, op.deleted})
}

// consent shows the plan and asks.
func (op *operation) consent(ctx context.Context, ch *client.Change, plan api.Plan) error {
	op.compose.relocateAll(plan.Warnings)
	op.planWarnings = plan.Warnings
	op.sayContext()
	fmt.Fprint(op.talk(), op.inContext(renderPlan(plan, op.paint(), op.wrapWidth())))
	others := ch.Others(plan)
	switch {
	case op.asksOnlyIfItCan && op.cannotAsk() && !op.yes:
		return op.checkNoDataAtStake()
	case len(plan.Strangers) > 0 && !ch.Replace && !op.yes:
		ch.Replace = true // if the answer is yes
		return op.confirm(ctx, fmt.Sprintf("This model has nothing to do with %s, which it would stop. Go on?", oneLine(strings.Join(plan.Strangers, ", "))))
	case op.yes, op.adjusts() && (len(others) == 0 || op.kind != stopKind):
		return nil
	case op.adjusts():
		return op.confirm(ctx, fmt.Sprintf("Stop %s, and %s as well?", oneLine(strings.Join(op.req.Services, ", ")), oneLine(strings.Join(others, ", "))))
	}
	question := map[string]string{deployKind: "Deploy?", undeployKind: "Undeploy?", rollbackKind: "Roll back?", restoreKind: "Restore?"}[op.kind]
	if op.deleteState {
		whose := cmp.Or(oneLine(strings.Join(op.req.Services, ", ")), "all these services")
		question = fmt.Sprintf("Undeploy, and delete the current data of %s? A last snapshot is kept.", whose)
	}
	return op.confirm(ctx, question)
}
