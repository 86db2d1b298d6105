package cli

import (
	"context"
	"crypto/rand"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	deployKind   = "deploy"
	undeployKind = "undeploy"
	rollbackKind = "rollback"
	restoreKind  = "restore"

	// staleRetries is how often --yes plans again after a concurrent change made the plan stale.
	staleRetries = 3
	// replyPatience is how long a proposal is resent after its reply was lost. It exceeds a failover and an agent
	// restart. Resending is safe because the proposal's id makes it idempotent.
	replyPatience = 20 * time.Second
)

// operation is one deploy, undeploy or rollback: plan, ask, propose, watch.
type operation struct {
	*console
	kind   string
	client *api.Client
	req    api.PlanRequest

	yes, noWait, rebuild bool
	inventories          []string
	given                []config.Argument // values for variables
	replace              bool              // deploy: replace the system even if the model seems unrelated
	givenSystem          func() bool
	deleteState          bool          // undeploy: also delete the services' state
	going                []string      // services whose state is deleted
	deletion             *api.Sequence // the undeploy and the deletion, once they are sent
	deleted              []api.CollectedState
	also                 []string      // dependents that a stop also stops
	timeout              time.Duration // of watching; 0 means none
	why                  string
	settled              bool      // the requested generation has settled already
	notes                []string  // warnings about packages, shown with the plan
	shown                logPlaces // run: how much of the job's output was shown
	changes              bool      // the plan starts, stops or replaces services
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
			"not the deployment.",
		Example:           "  isonomia deploy ./mysystem\n  isonomia deploy --yes --timeout 5m ./mysystem\n  isonomia deploy --yes --no-wait --system staging",
		Args:              oneOrNone,
		ValidArgsFunction: completeDirectory,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := op.begin(); err != nil {
				return err
			}
			if err := op.readModel(cmd.Context(), directory(args)); err != nil {
				return err
			}
			return op.execute(cmd.Context())
		},
	}
	op.flags(cmd)
	op.modelFlags(cmd)
	cmd.Flags().BoolVar(&op.replace, "replace", false, "replace the running system, even if this model seems unrelated to it")
	return cmd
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
	cmd.Flags().Uint64Var(&op.req.To, "to", 0, "`GENERATION` to go back to (default: the one before)")
	cmd.Flags().BoolVar(&op.req.WithState, "with-state", false, "also bring back the data of that time")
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
	if err := op.needsYes(op.yes, op.kind); err != nil {
		return err
	}
	if op.timeout < 0 {
		return usagef("for example --timeout 5m", "--timeout must not be negative")
	}
	return op.connect()
}

// execute plans, asks, proposes and watches.
func (op *operation) execute(ctx context.Context) error {
	if err := op.findServices(ctx); err != nil {
		return err
	}
	defer op.closeDeletion()
	reply, err := op.propose(ctx)
	switch {
	case err != nil:
		return err
	case reply.Unchanged:
		return op.unchanged(ctx, reply)
	}
	op.sayf("Accepted as generation %d.", reply.Generation)
	return op.watch(ctx, reply)
}

// findServices checks that the services of an undeploy exist, and records them in op.going.
func (op *operation) findServices(ctx context.Context) error {
	if op.kind != undeployKind || len(op.req.Services) == 0 && !op.deleteState {
		return nil
	}
	status, err := op.client.Status(ctx, op.req.System, false)
	if err != nil {
		return err
	}
	op.going = op.req.Services
	for _, i := range status.Instances {
		if len(op.req.Services) == 0 && !slices.Contains(op.going, i.Service) {
			op.going = append(op.going, i.Service)
		}
	}
	return knownServices(status, op.req.Services)
}

// submit sends a proposal. With --delete-state the deletion goes with it, so that the node does both.
// ctx limits the proposal, and command the deletion.
func (op *operation) submit(ctx, command context.Context, req api.DeployRequest) (reply api.DeployReply, err error) {
	if !op.deleteState || len(op.going) == 0 {
		return op.client.Deploy(ctx, req)
	}
	op.closeDeletion()
	command, cancel := context.WithCancel(command)
	defer context.AfterFunc(ctx, cancel)()
	op.deletion = op.client.Sequence(command, api.Step{Route: api.StepDeploy, Body: req}, api.Step{Route: api.StepGC, Body: op.garbage()})
	err = op.deletion.Next(&reply)
	return reply, err
}

func (op *operation) closeDeletion() {
	if op.deletion != nil {
		op.deletion.Close()
	}
}

func (op *operation) garbage() api.GCRequest {
	return api.GCRequest{System: op.req.System, Services: op.going, Undeployed: true}
}

// deleteStates waits until the state of the undeployed services is deleted on all nodes.
func (op *operation) deleteStates(ctx context.Context) ([]api.CollectedState, error) {
	if op.deletion == nil {
		return nil, nil
	}
	var gc api.GC
	err := op.deletion.Next(&gc)
	if api.CodeOf(err) == api.CodeUnreachable { // an agent that has restarted has forgotten it
		gc, err = op.client.GC(ctx, op.garbage())
	}
	if err != nil {
		return nil, withHint(err, "everything is stopped; isonomia gc deletes the states")
	}
	if !op.json {
		renderGC(op.out, gc)
	}
	return gc.States, notDeleted(gc)
}

// unchanged tells the operator that there was nothing to do. If the identical generation is still being deployed, it watches that.
func (op *operation) unchanged(ctx context.Context, reply api.DeployReply) error {
	if (op.deletion != nil || !op.settled && op.underWay(ctx)) && reply.Intent != 0 {
		op.sayf("Unchanged: generation %d is the same, and is under way.", reply.Generation)
		return op.watch(ctx, reply)
	}
	op.sayf("Unchanged: generation %d is the same. Nothing was done.", reply.Generation)
	if err := op.alive(ctx, fmt.Sprintf("generation %d is deployed already, but", reply.Generation)); err != nil {
		return err
	}
	return op.result(reply, "", "")
}

func (op *operation) underWay(ctx context.Context) bool {
	status, err := op.client.Status(ctx, op.req.System, false)
	return err == nil && !status.Settled && status.Outcome == "running"
}

func (op *operation) watch(ctx context.Context, reply api.DeployReply) error {
	if op.noWait {
		return op.result(reply, "running", "")
	}
	if op.kind == runKind {
		return op.followJob(ctx, reply)
	}
	w := &watcher{console: op.console, client: op.client, system: op.req.System, intent: reply.Intent, generation: reply.Generation, kind: op.kind}
	if op.adjusts() {
		w.only = append(slices.Clone(op.req.Services), op.also...)
	}
	last, err := w.follow(ctx, op.timeout)
	if err != nil {
		return err
	}
	if op.deleted, err = op.deleteStates(ctx); err != nil {
		return err
	}
	if !op.changes && !op.adjusts() {
		if err := op.alive(ctx, "no service was changed, and"); err != nil {
			return err
		}
	}
	return op.result(reply, last.Outcome, last.Why)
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

// propose plans, asks and sends until the leader accepts a plan that is not stale.
func (op *operation) propose(ctx context.Context) (reply api.DeployReply, err error) {
	for attempt := 0; ; attempt++ {
		plan, err := op.plan(ctx)
		if err != nil {
			return reply, err
		}
		op.changes = len(plan.Changes) > 0
		if plan.Settled != nil {
			op.settled = true
			return *plan.Settled, nil
		}
		if !plan.Empty {
			if err := op.consent(ctx, plan); err != nil {
				return reply, err
			}
		}
		reply, err = op.send(ctx, plan)
		if api.CodeOf(err) != api.CodeStale {
			return reply, err
		}
		if op.yes && attempt >= staleRetries {
			return reply, withHint(err, "others keep deploying this system; look at isonomia history and try again")
		}
		op.sayf("Somebody else deployed meanwhile. Planning again.")
	}
}

// plan asks the node for the plan.
func (op *operation) plan(ctx context.Context) (api.Plan, error) {
	plan, err := op.client.Plan(ctx, op.req)
	plan.Warnings, plan.SelfContained = append(plan.Warnings, op.notes...), false // the mark is no part of --json
	return plan, err
}

// consent shows the plan and asks.
func (op *operation) consent(ctx context.Context, plan api.Plan) error {
	if op.kind == runKind {
		op.skipOutput(ctx)
		return nil
	}
	fmt.Fprint(op.talk(), renderPlan(plan, op.paint(), op.wrapWidth()))
	others := op.others(plan)
	if op.kind == stopKind {
		op.also = others
	}
	switch {
	case len(plan.Strangers) > 0 && !op.replace && !op.yes:
		op.replace = true // if the answer is yes
		return op.confirm(ctx, fmt.Sprintf("This model has nothing to do with %s, which it would stop. Go on?", oneLine(strings.Join(plan.Strangers, ", "))))
	case op.yes, op.adjusts() && (len(others) == 0 || op.kind != stopKind):
		return nil
	case op.adjusts():
		return op.confirm(ctx, fmt.Sprintf("Stop %s, and %s as well?", oneLine(op.req.Services[0]), strings.Join(others, ", ")))
	}
	question := map[string]string{deployKind: "Deploy?", undeployKind: "Undeploy?", rollbackKind: "Roll back?", restoreKind: "Restore?"}[op.kind]
	return op.confirm(ctx, question)
}

// send proposes a plan. If the reply is lost, it resends the proposal with the same id, so the change is applied only once.
func (op *operation) send(ctx context.Context, plan api.Plan) (api.DeployReply, error) {
	proposal, err := newProposal()
	if err != nil {
		return api.DeployReply{}, err
	}
	req := api.DeployRequest{PlanRequest: op.req, Proposal: proposal, Base: plan.Base, Digest: plan.Digest, Why: op.why, Replace: op.replace}
	command, retry := ctx, newRetry(op.patience(replyPatience))
	if op.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, max(op.timeout, minProposalTimeout), errTimeout)
		defer cancel()
	}
	show := op.display()
	defer show.Close()
	waiting := sync.OnceFunc(func() { show.Line("The nodes have changed during the copy; waiting until the plan fits them again.") })
	for copied := ""; ; {
		stop := showTransfers(ctx, show, op.client, op.req.System)
		reply, err := op.submit(ctx, command, req)
		if last := stop(); last != "" && last != copied { // the next try continues the copy
			copied, retry = last, newRetry(op.patience(resumePatience))
		}
		if err != nil && errors.Is(context.Cause(ctx), errTimeout) {
			return reply, proposalTimedOut(copied)
		}
		if copied != "" && api.CodeOf(err) == api.CodeInvalidModel && retry.wait(ctx) { // it had a plan before the copy
			waiting()
			continue
		}
		if code := api.CodeOf(err); code != api.CodeUnreachable && code != api.CodeNoQuorum {
			return reply, err
		}
		if !retry.wait(ctx) && !errors.Is(context.Cause(ctx), errTimeout) {
			if ctx.Err() != nil {
				return reply, ctx.Err()
			}
			return reply, lostReply(err)
		}
	}
}

// proposalTimedOut returns the error for a proposal that has outlasted --timeout. copied is the last progress seen.
func proposalTimedOut(copied string) error {
	if copied == "" {
		return lostReply(&api.Error{Code: api.CodeUnreachable, Message: "the node did not answer within --timeout"})
	}
	return &api.Error{Code: api.CodeUnreachable, Message: "--timeout has passed while " + copied, Hint: "run the command again: it continues from there"}
}

// lostReply returns the error for a proposal that may or may not have been accepted.
func lostReply(err error) error {
	e := *explain(err)
	e.Message += "; it is not known whether the change was accepted"
	e.Hint = "look at isonomia history, with --node on another node if need be"
	return &e
}

// newProposal returns a random proposal id of 128 bits.
func newProposal() (string, error) {
	var id [16]byte
	if _, err := rand.Read(id[:]); err != nil {
		return "", fmt.Errorf("draw proposal id: %w", err)
	}
	return hex.EncodeToString(id[:]), nil
}

// retry is an exponential backoff with a deadline.
type retry struct {
	until time.Time
	pause time.Duration
}

const (
	firstPause = 100 * time.Millisecond
	lastPause  = 2 * time.Second
)

func newRetry(patience time.Duration) *retry {
	return &retry{until: time.Now().Add(patience), pause: firstPause}
}

// wait pauses before the next attempt, and reports whether to make one.
func (r *retry) wait(ctx context.Context) bool {
	if time.Now().After(r.until) {
		return false
	}
	timer := time.NewTimer(r.pause)
	defer timer.Stop()
	r.pause = min(2*r.pause, lastPause)
	select {
	case <-ctx.Done():
		return false
	case <-timer.C:
		return true
	}
}
