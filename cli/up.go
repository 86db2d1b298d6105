package cli

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
)

func newUpCommand(c *console) *cobra.Command {
	u := newUpOperation(c)
	cmd := &cobra.Command{
		Use:   "up [SERVICE...]",
		Short: "Deploy a Compose project, as docker compose up does",
		Long: "Deploy the Compose project in the current directory, or only the named services and their dependencies. The command shows a\n" +
			"plan of the changes, asks for confirmation if it runs in a terminal, and waits until the services are healthy. It does not\n" +
			"show the output of the services; use isonomia logs for that.\n\n" +
			"A service keeps its deployed image until you change the image in the Compose file, or use isonomia pull, --pull always or\n" +
			"--build. Stopped services are started. Services that you have removed from the Compose file keep running, unless you give\n" +
			"--remove-orphans. Apart from these defaults, which follow Docker Compose, the command is the same as isonomia deploy.\n\n" +
			"If an update fails, the whole project is rolled back to what ran before, and the exit code is 4. If a service fails in the\n" +
			"first deployment, the other services keep running, and the exit code is 1.\n\n" +
			"Outside the project's directory, --system NAME deploys the Compose files and variables that the cluster has stored for that\n" +
			"project.",
		Example: "  isonomia up\n" +
			"  isonomia up --build web\n" +
			"  isonomia pull && isonomia up -d\n" +
			"  isonomia up --exit-code-from tests\n" +
			"  isonomia up --system pr-12 --copy-of shop --ttl 3d\n" +
			"  isonomia up --system shop --pull always   # outside the project's directory",
	}
	u.complete(cmd)
	flags := cmd.Flags()
	flags.BoolP("detach", "d", false, "has no effect: the services always run in the background")
	flags.BoolVar(&u.failOnExit, "wait", false, "fail if a container exits with an error while the command waits")
	flags.UintVar(&u.waitSeconds, "wait-timeout", 0, "stop waiting after this many `SECONDS`; the deployment continues")
	flags.BoolVar(&u.options.NoStart, "no-start", false, "leave new and changed containers stopped")
	flags.BoolVar(&u.options.RecreateDeps, "always-recreate-deps", false, "give the dependencies of the named services new containers, even if they have not changed")
	flags.BoolVarP(&u.renewsVolumes, "renew-anon-volumes", "V", false, "remove the containers first, and delete the data in their anonymous volumes; a last snapshot is kept")
	u.abort.addFlags(cmd)
	u.addStopTimeoutFlag(cmd)
	return cmd
}

func newCreateCommand(c *console) *cobra.Command {
	u := newUpOperation(c)
	u.options.NoStart = true
	cmd := &cobra.Command{
		Use:   "create [SERVICE...]",
		Short: "Deploy a Compose project without starting its containers",
		Long: "Deploy the Compose project in the current directory, as isonomia up --no-start does. New containers stay stopped until you run\n" +
			"isonomia start. A running container that has changed is replaced by a stopped one.",
		Example: "  isonomia create\n  isonomia create web && isonomia start web",
	}
	u.complete(cmd)
	return cmd
}

// upOperation is the command up or create.
type upOperation struct {
	*operation
	scale                     []string
	waitSeconds               uint
	failOnExit, renewsVolumes bool
	abort                     abortRule
}

func newUpOperation(c *console) *upOperation {
	return &upOperation{operation: &operation{console: c, kind: deployKind, asksOnlyIfItCan: true, options: client.DeployOptions{LikeUp: true}}}
}

// complete adds what up and create share to a command.
func (u *upOperation) complete(cmd *cobra.Command) {
	cmd.RunE, cmd.ValidArgsFunction = u.run, completeServices(u.console)
	u.deployFlags(cmd)
	u.inputFlags(cmd)
	u.addDockerFlags(cmd)
	addDryRunFlag(cmd, &u.dryRun)
	cmd.Flags().StringArrayVar(&u.scale, "scale", nil, "`SERVICE=NUMBER`: run this many containers of the service, until its next deployment (repeatable)")
	_ = cmd.RegisterFlagCompletionFunc("scale", cobra.NoFileCompletions)
	cmd.Flags().BoolVar(&u.options.NoRecreate, "no-recreate", false, "leave deployed services as they are, even if their configuration or image has changed")
}

func (u *upOperation) run(cmd *cobra.Command, args []string) (err error) {
	ctx := cmd.Context()
	if u.compose.flags.Scale, err = parseScale(u.scale); err != nil {
		return err
	}
	if err := u.abort.check(cmd, u.localNames()); err != nil {
		return err
	}
	u.options.Services, u.options.FromCluster = args, u.lacksLocalProject(cmd)
	u.options.AbortsOnExit, u.options.ExitCodeFrom = u.abort.isSet(), u.abort.codeFrom
	if u.waitSeconds > 0 {
		u.timeout = time.Duration(min(u.waitSeconds, maxWaitSeconds)) * time.Second
	}
	if u.renewsVolumes {
		if err := u.removeAnonymousVolumes(cmd); err != nil {
			return err
		}
	}
	var logEnds *api.LogCursor
	if u.abort.isSet() {
		u.beforeSubmit = func() {
			logEnds = u.workflow().LogEnds(ctx, api.LogQuery{System: u.req.System, Brief: true, Containers: true})
		}
	}
	if err := u.runDeploy(ctx, u.projectDir()); err != nil || u.dryRun {
		return err
	}
	if u.abort.isSet() {
		return u.followUntilExit(ctx, logEnds)
	}
	if u.failOnExit {
		return u.checkNoneFailed(ctx, u.req.Only)
	}
	return nil
}

// removeAnonymousVolumes removes the deployed containers of the selected services with their anonymous volumes. It first prepares the deployment, so
// that nothing is removed if the files have an error or an image cannot be built.
func (u *upOperation) removeAnonymousVolumes(cmd *cobra.Command) error {
	ctx := cmd.Context()
	if err := refuseCombination(cmd, "renew-anon-volumes", "no-recreate", "no-wait", "json"); err != nil {
		return err
	}
	if err := u.begin(ctx); err != nil {
		return err
	}
	if err := u.readModel(ctx, u.projectDir()); err != nil {
		return err
	}
	status, err := u.client.Status(ctx, u.req.System, false)
	if err != nil || !status.Compose {
		return err
	}
	selected := u.req.Only
	if len(u.options.Services) > 0 { // as in Docker, dependencies keep their volumes
		selected = compose.ServiceNames(u.options.Services)
	}
	down := compose.Down{Volumes: true, OnlyAnonymous: true, Named: servicesWithContainers(status, selected)}
	if len(down.Named) == 0 {
		return nil
	}
	return u.followUp(undeployKind).down(ctx, down)
}

// followUp returns another operation on the same system, with the same answers to questions.
func (op *operation) followUp(kind string) *operation {
	req := api.PlanRequest{Kind: kind, System: op.req.System, StopTimeout: op.req.StopTimeout}
	return &operation{console: op.console, kind: kind, client: op.client, req: req, yes: op.yes, dryRun: op.dryRun, why: op.why, asksOnlyIfItCan: true,
		options: client.DeployOptions{Stamp: op.options.Stamp}} // a later stamp would overtake op
}

// presentContainers returns the containers of some services, or of all if none is named.
func presentContainers(status api.Status, services []string) []api.Instance {
	return slices.DeleteFunc(slices.Clone(status.Instances), func(in api.Instance) bool {
		return in.Obsolete || !runsContainerOrProcess(in) || len(services) > 0 && !slices.Contains(services, in.Service)
	})
}

func servicesWithContainers(status api.Status, among []string) []string {
	return serviceNames(api.Status{Instances: presentContainers(status, among)})
}

// refuseCombination returns an error if a flag is given together with one of the others.
func refuseCombination(cmd *cobra.Command, flag string, others ...string) error {
	if i := slices.IndexFunc(others, cmd.Flags().Changed); i >= 0 && cmd.Flags().Changed(flag) {
		return usagef("use only one of the two flags", "--%s cannot be combined with --%s", flag, others[i])
	}
	return nil
}

const maxWaitSeconds = 1 << 30 // a larger value could overflow a time.Duration

// checkNoDataLossRisk returns a usage error if up or down could lose data. If it passes, they may run without a terminal and without --yes.
func (op *operation) checkNoDataLossRisk(ch *client.Change) error {
	what := ""
	switch {
	case op.deleteState:
		what = "the command deletes data in volumes"
	case op.req.AbandonVolumes:
		what = "--abandon-volumes leaves data behind"
	case len(ch.ReplacesData) > 0:
		what = "the import replaces the data of " + strings.Join(ch.ReplacesData, ", ")
	default:
		return nil
	}
	return usagef("add --yes to go ahead without being asked for confirmation", "%s, and there is no terminal to ask on", what)
}

// reportPartialFailure lists the services that keep running after a failed deployment that was not rolled back, and adapts err to say so.
func (op *operation) reportPartialFailure(last api.WatchEvent, err error) error {
	running := map[string]bool{}
	for _, in := range last.Status.Instances {
		if in.Phase == api.PhaseActive && !in.Obsolete && runsContainerOrProcess(in) {
			running[in.Service] = true
		}
	}
	if len(running) > 0 {
		op.sayf("These services keep running: %s.", oneLine(strings.Join(state.SortedKeys(running), ", ")))
		fmt.Fprint(op.talk(), renderURLs(last.Status, op.paint()))
	}
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == api.CodeFailed && last.Outcome == api.OutcomeStuck {
		e.Message = "a service has failed, and is tried again automatically: " + last.Why
		if slices.ContainsFunc(last.Status.Instances, func(in api.Instance) bool { return in.Job && in.Phase == api.PhaseFailed && in.LastExit != nil }) {
			e.Message = "a service has failed, and those that wait for it do not start: " + last.Why
		} else if slices.ContainsFunc(last.Status.Instances, func(in api.Instance) bool { return in.Phase == api.PhaseFailed && in.StaysDown && in.NextTry == nil }) {
			e.Message = "a service has failed, and is not started again: " + last.Why
		}
		e.Hint += ". Correct the project and run this command again, or stop everything with isonomia down"
	}
	return err
}
