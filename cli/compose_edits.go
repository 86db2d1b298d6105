package cli

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/filecopy"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
)

// Local edits to files in a mounted directory are copied to the cluster once the plan is approved, and the deployment restarts the services that
// mount them. So a new image starts with its new configuration. Only a service that is not deployed yet gets them after the deployment.

// editedFiles lists, in the JSON output, the locally edited files of mounted directories that were copied or are still pending.
type editedFiles struct {
	Copied  []string `json:"copied_edits,omitempty"`
	Pending []string `json:"pending_edits,omitempty"`
}

type fileEditState struct {
	editedFiles
	accepted []compose.Edit // the edited files that the user agreed to copy, and that are not copied yet
}

// offerToCopyEditedFiles lists the locally edited files of mounted directories, and asks whether to copy them. Choose the volume imports first.
func (op *operation) offerToCopyEditedFiles(ctx context.Context) error {
	op.edits = fileEditState{}
	op.req.Restart = nil
	m := op.compose.model
	if m == nil || !m.HasDirectories() || op.req.Project == nil || op.options.pull == "" { // this command has no flags for copying edited files
		return nil
	}
	edits, err := op.findEditedFiles(ctx)
	if err != nil {
		return err
	}
	if op.options.forgetEdits {
		m.Settle(edits)
		edits = nil
	}
	op.storeProject()
	if len(edits) == 0 {
		return nil
	}
	op.edits.Pending = editedFileNames(edits)
	op.sayf("These files changed since they were last copied to the cluster:\n%s", formatEditedFiles(edits))
	if accepted, err := op.confirmCopyEditedFiles(ctx, edits); !accepted {
		op.sayf("The services keep their present files. To copy these files, add --copy-edits. To stop listing them, add --forget-edits.")
		return err
	}
	op.edits.accepted = edits
	mounted := slices.DeleteFunc(slices.Clone(edits), isEditNotMountedYet)
	op.req.Restart = servicesSeeingEdits(mounted)
	op.sayf("The deployment copies these files, and restarts %s. It overwrites what a service has written to them, and a rollback does not undo that.", strings.Join(servicesSeeingEdits(edits), ", "))
	return nil
}

func (op *operation) findEditedFiles(ctx context.Context) ([]compose.Edit, error) {
	var has api.Volumes
	var undone *api.Project
	if op.project.last != nil {
		var err error
		if has, err = op.client.Volumes(ctx, op.req.System); err != nil {
			return nil, err
		}
		if undone, err = op.rolledBackProject(ctx); err != nil {
			return nil, err
		}
	}
	keepsData := func(volume string) bool {
		standing := timelines.Standing(has.Standings[volume])
		return op.req.Imports[volume] == "" && standing != timelines.VolumeNew
	}
	edits, hints := op.compose.model.FindEdits(ctx, keepsData, undone)
	for _, hint := range hints {
		if op.note(hint); op.json {
			op.notes = append(op.notes, hint)
		}
	}
	return edits, ctx.Err()
}

// rolledBackProject returns the project of the newest deployment if that was rolled back, and otherwise nil.
func (op *operation) rolledBackProject(ctx context.Context) (*api.Project, error) {
	history, err := op.client.History(ctx, op.req.System, true)
	if err != nil {
		return nil, err
	}
	var newest uint64
	for _, entry := range history {
		if entry.Kind == deployKind {
			newest = max(newest, entry.Generation)
		}
	}
	if newest == 0 || newest == op.project.last.Generation {
		return nil, nil
	}
	outline, err := op.client.ProjectOutline(ctx, api.ProjectRequest{System: op.req.System, Generation: newest})
	return outline.Project, err
}

// confirmCopyEditedFiles reports whether to copy the edited files. --yes is not enough, because scripts that pass it must not overwrite data.
func (op *operation) confirmCopyEditedFiles(ctx context.Context, edits []compose.Edit) (bool, error) {
	if op.options.copyEdits || op.yes || op.dryRun || op.cannotAsk() {
		return op.options.copyEdits, nil
	}
	err := op.confirm(ctx, fmt.Sprintf("Copy them over the files of %s, and restart?", strings.Join(servicesSeeingEdits(edits), ", ")))
	return err == nil, ctx.Err()
}

func isEditNotMountedYet(e compose.Edit) bool { return !e.IsMounted }

func editedFileNames(edits []compose.Edit) (names []string) {
	for _, e := range edits {
		names = append(names, e.Shown)
	}
	return names
}

func formatEditedFiles(edits []compose.Edit) string {
	const most = 30
	var lines []string
	for _, e := range edits[:min(len(edits), most)] {
		lines = append(lines, "  "+oneLine(e.Shown))
	}
	if len(edits) > most {
		lines = append(lines, fmt.Sprintf("  and %d more, which --json lists", len(edits)-most))
	}
	return strings.Join(lines, "\n")
}

func servicesSeeingEdits(edits []compose.Edit) (services []string) {
	for _, e := range edits {
		services = append(services, e.Users...)
	}
	return slices.Compact(slices.Sorted(slices.Values(services)))
}

// copyEditedFiles copies the accepted files into their volumes, except those for which waits is true, and records that in the deployment ch.
func (op *operation) copyEditedFiles(ctx context.Context, ch *client.Change, waits func(compose.Edit) bool) error {
	rest := slices.DeleteFunc(slices.Clone(op.edits.accepted), waits)
	for len(rest) > 0 {
		first := rest[0]
		isAlongside := func(e compose.Edit) bool { return e.Service == first.Service && e.Target == first.Target }
		group := slices.DeleteFunc(slices.Clone(rest), func(e compose.Edit) bool { return !isAlongside(e) })
		req := api.CopyRequest{System: op.req.System, Service: first.Service, Path: first.Target, Top: filecopy.Contents, Upload: true, EvenIfStopped: true}
		err := runPiped(func(w io.Writer) error { return compose.PackEdits(w, group) },
			func(r io.Reader) error { return op.client.Copy(ctx, req, r, io.Discard, op.note) })
		if err != nil {
			return fmt.Errorf("copy the edited files to %s (some may have arrived, and all are offered again): %w", first.Service, err)
		}
		op.sayf("Copied %s to %s:%s.", count(len(group), "file"), first.Service, oneLine(first.Target))
		op.recordCopiedEdits(group)
		ch.Request.Project, ch.UpdatesProject = op.req.Project, true
		rest = slices.DeleteFunc(rest, isAlongside)
	}
	return nil
}

func (op *operation) recordCopiedEdits(edits []compose.Edit) {
	names := editedFileNames(edits)
	op.edits.Copied = append(op.edits.Copied, names...)
	op.edits.Pending = slices.DeleteFunc(op.edits.Pending, func(name string) bool { return slices.Contains(names, name) })
	op.edits.accepted = slices.DeleteFunc(op.edits.accepted, func(e compose.Edit) bool { return slices.Contains(names, e.Shown) })
	op.compose.model.Settle(edits)
	op.storeProject()
}

// copyRemainingEditedFiles copies the edited files that had to wait for the deployment, and then deploys again to restart the services.
func (op *operation) copyRemainingEditedFiles(ctx context.Context, d *client.Deployment) error {
	if len(op.edits.accepted) == 0 {
		return nil
	}
	ch, users := op.change(ctx), servicesSeeingEdits(op.edits.accepted)
	if err := op.copyEditedFiles(ctx, ch, func(compose.Edit) bool { return false }); err != nil {
		return err
	}
	ch.Request.Restart = users
	ch.Request.Recreate, ch.Request.Imports, ch.Request.KeepRunning = nil, nil, false
	ch.Approve = func(plan api.Plan) error {
		if plan.Base == d.Generation {
			return nil
		}
		return &api.Error{Code: api.CodeConflict, Message: "the edited files were copied, but the system has changed meanwhile, so no service was restarted", Hint: "Run this command again."}
	}
	again, err := op.newWorkflowClient(op.client, op.progressShowingOnlyNotes()).Submit(ctx, ch)
	if err != nil {
		return err
	}
	defer again.Close()
	if d.DeployReply = again.DeployReply; again.Finished {
		return nil
	}
	op.sayf("Restarting %s as generation %d.", strings.Join(users, ", "), again.Generation)
	_, err = op.watch(ctx, op.client, again, op.timeout)
	return err
}

// warnOfUncopiedEdits warns about edited files that the user agreed to copy, but that were not copied before the command ended.
func (op *operation) warnOfUncopiedEdits() {
	if len(op.edits.accepted) > 0 && op.accepted {
		op.note("the edited files were not copied, because the deployment had to finish first. Run this command again once it has")
	}
}
