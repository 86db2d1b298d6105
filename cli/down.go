package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/api/message/label"
	"github.com/isonomia-mesh/isonomia/node/client"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
)

// errNothingToUndeploy means that none of the services that down is about is deployed.
var errNothingToUndeploy = errors.New("nothing to undeploy")

func newDownCommand(c *console) *cobra.Command {
	op := &operation{console: c, kind: undeployKind}
	var down compose.Down
	cmd := &cobra.Command{
		Use:   "down [SERVICE...]",
		Short: "Stop and remove a project's containers, and keep its volumes",
		Long: "Stop and remove the containers of the Compose files, or only those of the named services. The volumes are kept, and isonomia up\n" +
			"uses them again. Services of other files, and of profiles that are not enabled, keep running. If you give -p without -f, or\n" +
			"--system outside the project's directory, all services of the project are removed.\n\n" +
			"With --volumes, the named and anonymous volumes of those services are deleted too, and a script must give --yes. A last\n" +
			"snapshot of each is kept. Directories and files of the project, and external volumes, are deleted only if you name them.\n" +
			"If you name a volume, the services that mount it are removed, and their other named volumes are kept.",
		Example:           "  isonomia down\n  isonomia down worker\n  isonomia down --volumes --yes --system staging\n  isonomia down --volumes ./uploads",
		ValidArgsFunction: completeServices(c),
		RunE: func(cmd *cobra.Command, args []string) error {
			down.Named, down.Volumes = args, op.deleteState
			op.asksOnlyIfItCan = cmd.Flags().Changed("system") // a script may omit --yes only with --system; otherwise one in the wrong directory would take the default system down
			if op.deleteState && op.noWait {
				return usagef("use only one of the two flags", "--volumes cannot be combined with --no-wait, because the command has to wait until the services have stopped")
			}
			if err := op.begin(cmd.Context()); err != nil {
				return err
			}
			if err := op.sureOfSystem(cmd.Context(), cmd, op.client, compose.ServiceNames(args)); err != nil {
				return err
			}
			err := op.down(cmd.Context(), down)
			if err == nil && down.RemoveOrphans && len(args) == 0 && !op.dryRun {
				_, err = op.client.EndOneOffs(cmd.Context(), op.req.System)
			}
			return err
		},
	}
	op.flags(cmd)
	c.addDockerFlags(cmd)
	addDryRunFlag(cmd, &op.dryRun)
	cmd.Flags().BoolVarP(&op.deleteState, "volumes", "v", false, "also delete the data in the named and anonymous volumes")
	cmd.Flags().BoolVar(&down.RemoveOrphans, "remove-orphans", false, "also remove the services that are not in the Compose files, and stop one-off commands")
	op.addStopTimeoutFlag(cmd)
	return cmd
}

// down removes services. As in Docker, it is not an error if nothing is running.
func (op *operation) down(ctx context.Context, down compose.Down) error {
	var status api.Status
	op.readAgain = func() (err error) { // what is removed and deleted depends on what is deployed
		if status, err = op.client.Status(ctx, op.req.System, false); err != nil {
			return err
		}
		return op.prepareDown(ctx, down, status)
	}
	err := op.readAgain()
	if err == nil {
		err = op.execute(ctx)
	}
	switch {
	case !errors.Is(err, errNothingToUndeploy):
		return err
	case op.deleteState && status.Generation > 0:
		op.learnLabels(status)
		return op.deleteRetainedData(ctx, op.deletedServices())
	}
	return op.reportNothingRuns(status)
}

// prepareDown fills in the request from what is deployed, or returns errNothingToUndeploy.
func (op *operation) prepareDown(ctx context.Context, down compose.Down, status api.Status) (err error) {
	if down.History, err = op.composeHistory(ctx, down.Volumes); err != nil {
		return err
	}
	op.req.Services, op.deleteState, op.removal, op.req.MergedWith = compose.ServiceNames(down.Named), down.Volumes, nil, nil
	runs := len(op.req.Services) > 0 || len(status.Instances)+len(status.Services) > 0
	if len(down.History) > 0 { // an HCL model has neither other files nor kinds of volumes
		if runs, err = op.limitToRemoval(ctx, down, status); err != nil {
			return err
		}
	}
	if !runs {
		return errNothingToUndeploy
	}
	return nil
}

func (op *operation) reportNothingRuns(status api.Status) error {
	if len(status.Services) > 0 && status.Compose {
		op.sayf("None of these services runs in system %s.", op.req.System)
	} else {
		op.sayf("Nothing runs as system %s.", op.req.System)
	}
	return op.result(api.DeployReply{System: op.req.System, Generation: status.Generation, Unchanged: true}, "", "")
}

// limitToRemoval makes the operation remove and delete only what Docker would. It reports whether there is anything to undeploy.
func (op *operation) limitToRemoval(ctx context.Context, down compose.Down, status api.Status) (undeploys bool, err error) {
	last := down.History[0]
	if down.Files, err = op.localProject(ctx, down.Named, last); err != nil {
		return false, op.explainUnreadableProject(err)
	}
	removal, err := down.Plan(ctx)
	if err != nil {
		return false, err
	}
	op.labels = label.Set{Compose: true, Services: last.Labels}
	op.removal, op.deleteState = &removal, len(removal.Delete) > 0
	op.req.Services, op.req.KeepDependents = removal.Undeploy, true
	if last.Intent > 0 { // during an upgrade, the leader may not name the deployment yet
		op.req.MergedWith = &last.Intent
	}
	op.tellWhatStays(removal)
	if down.Files == nil && len(down.Named) == 0 {
		op.req.Services = nil
	}
	if last.Down { // an earlier down may still be stopping the services. A deletion waits for that by itself
		return !status.Settled && len(status.Instances) > 0 && !op.deleteState, nil
	}
	return len(removal.Undeploy) > 0, nil
}

// localProject returns the local Compose project, or nil if the command is about the whole system. As in Docker, -p without -f ignores the current
// directory. So does --system, unless the directory has that system's project.
func (op *operation) localProject(ctx context.Context, named []string, last *compose.Deployed) (*compose.Project, error) {
	opts, _ := op.compose.loadOptions(op.projectDir())
	if len(opts.Files) == 0 && op.compose.projectName != "" || !op.isLocalProjectOf(op.req.System, last) {
		return nil, nil
	}
	opts.Services, opts.Deployed = named, last
	project := compose.Load(ctx, opts)
	if failures := project.LoadErrors(); len(failures) > 0 {
		return nil, &client.ModelError{Diagnostics: failures, Source: project.Source}
	}
	return project, nil
}

func (op *operation) explainUnreadableProject(err error) error {
	op.sayf("To act on all services of the project without reading its files, use -p %s without -f.", op.req.System)
	return err
}

// composeHistory returns the last Compose project of the system and, if asked, the earlier ones. It returns none for an HCL model.
func (op *operation) composeHistory(ctx context.Context, earlier bool) (history []*compose.Deployed, err error) {
	generations := []uint64{0}
	if earlier {
		entries, err := op.client.History(ctx, op.req.System, true)
		if err != nil {
			return nil, err
		}
		generations = append(generations, generationsWithFiles(entries)...)
	}
	for _, generation := range generations {
		req := api.ProjectRequest{System: op.req.System, Generation: generation}
		d := &compose.Deployed{
			Secret: func(string) (string, error) { return "unread", nil }, // no password decides what is removed, and reading one would be audited
			Whole: func() (*api.Project, error) {
				whole, err := op.client.Project(ctx, req)
				return whole.Project, err
			}}
		if d.DeployedProject, err = op.client.ProjectOutline(ctx, req); err != nil || d.Model == "" && generation == 0 {
			return nil, err
		}
		if d.Model != "" && (generation == 0 || d.Generation != history[0].Generation) {
			history = append(history, d)
		}
	}
	return history, nil
}

// generationsWithFiles returns a generation of each deployment, the newest first. Those that were undone come last.
func generationsWithFiles(entries []api.HistoryEntry) (generations []uint64) {
	wasUndone := map[string]int{api.OutcomeRolledBack: 1, api.OutcomeAborted: 1}
	slices.SortFunc(entries, func(a, b api.HistoryEntry) int {
		return cmp.Or(wasUndone[a.Outcome]-wasUndone[b.Outcome], cmp.Compare(b.Generation, a.Generation))
	})
	seen := map[uint64]bool{}
	for _, e := range entries {
		if !seen[e.Intent] {
			seen[e.Intent], generations = true, append(generations, e.Generation)
		}
	}
	return generations
}

func (op *operation) tellWhatStays(r compose.Removal) {
	if len(r.Orphans) > 0 {
		op.note("these services are not in the Compose files, and keep running: " + strings.Join(r.Orphans, ", ") + ". To remove them, add --remove-orphans")
	}
	if len(r.Disabled) > 0 {
		op.note("these services keep running, because their profiles are not enabled: " + strings.Join(r.Disabled, ", ") + ". To remove them, add --profile '*'")
	}
	for _, volume := range state.SortedKeys(r.Kept) {
		if why := r.Kept[volume]; why == compose.KeptForCommand {
			op.note(fmt.Sprintf("the data of %s is kept, because %s. To end the command and delete the data, add --remove-orphans", volume, why))
		} else {
			op.note(fmt.Sprintf("the data of %s is kept, because %s. To delete it: isonomia down --volumes %s", volume, why, volume))
		}
	}
	if op.dryRun && op.deleteState {
		op.sayf("The data of %s would be deleted.", op.whoseDataIsDeleted())
	}
}

// whoseDataIsDeleted names what an undeploy deletes, for a question.
func (op *operation) whoseDataIsDeleted() string {
	if op.removal == nil {
		return cmp.Or(oneLine(strings.Join(op.req.Services, ", ")), "all these services")
	}
	var names []string
	for _, volume := range op.removal.Shared {
		names = append(names, op.labels.Of(volume))
	}
	if anonymous := op.removal.Anonymous; len(anonymous) > 0 {
		names = append(names, "the anonymous volumes of "+strings.Join(anonymous, ", "))
	}
	return cmp.Or(oneLine(strings.Join(names, ", ")), "any anonymous volumes")
}

// deletedServices returns the services whose data an undeploy deletes, or nil for all that it removes.
func (op *operation) deletedServices() []string {
	if op.removal == nil {
		return nil
	}
	return op.removal.Delete
}

func (op *operation) keepsSystem() bool { return op.removal != nil && op.removal.KeepsSystem }

func (op *operation) describeLastSnapshot(ctx context.Context) string {
	if status, err := op.client.Status(ctx, op.req.System, false); err == nil && status.Preview != nil && !status.Preview.Expires.IsZero() {
		return "No snapshot is kept, because the system has an expiry."
	}
	return "A last snapshot is kept if it fits on the disk."
}

// deleteRetainedData deletes the data of services that are already undeployed, or of all such services for none.
func (op *operation) deleteRetainedData(ctx context.Context, services []string) error {
	req := api.GCRequest{System: op.req.System, Services: services, Undeployed: true, KeepsSystem: op.keepsSystem(), DryRun: true}
	gc, err := op.client.GC(ctx, req)
	if err != nil {
		return err
	}
	if !op.dryRun && len(gc.States) > 0 {
		var names []string
		for _, state := range gc.States {
			names = append(names, op.labels.Of(state.Service))
		}
		if !op.yes {
			if err := op.confirm(ctx, "Delete the data of "+oneLine(strings.Join(slices.Compact(names), ", "))+"? "+op.describeLastSnapshot(ctx)); err != nil {
				return err
			}
		}
		req.DryRun, req.Planned = false, new(gc)
		if gc, err = op.client.GC(ctx, req); err != nil {
			return err
		}
	}
	if op.deleted = gc.States; !op.json {
		op.showGC(op.out, gc)
	}
	if err := gc.Failure(); err != nil && !op.dryRun {
		return err
	}
	return op.result(api.DeployReply{System: op.req.System, Unchanged: true}, "", "")
}
