package client

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/filecopy"
	"github.com/isonomia-mesh/isonomia/internal/text/words"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
)

// Local edits to files in a mounted directory are copied to the cluster once the plan is approved, and the deployment restarts the services that
// mount them. So a new image starts with its new configuration. Only a service that is not deployed yet gets them after the deployment.

// EditedFiles lists the locally edited files of mounted directories that were copied or are still pending.
type EditedFiles struct {
	Copied  []string `json:"copied_edits,omitempty"`
	Pending []string `json:"pending_edits,omitempty"`

	accepted []compose.Edit // the edited files that the user agreed to copy, and that are not copied yet
}

// AwaitCopy reports whether the user agreed to copy files that are not copied yet. Client.Finish copies them.
func (e EditedFiles) AwaitCopy() bool { return len(e.accepted) > 0 }

// offerToCopyEditedFiles lists the locally edited files of mounted directories, and asks whether to copy them. Choose the volume imports first.
func (p *preparation) offerToCopyEditedFiles(ctx context.Context) error {
	p.change.Edits = EditedFiles{}
	p.change.Request.Restart = nil
	m := p.model.Compose
	if m == nil || !m.HasDirectories() || p.change.Request.Project == nil || p.IgnoreEdits {
		return nil
	}
	edits, err := p.findEditedFiles(ctx)
	if err != nil {
		return err
	}
	if p.ForgetEdits {
		m.Settle(edits)
		edits = nil
	}
	p.storeProject()
	if len(edits) == 0 {
		return nil
	}
	p.change.Edits.Pending = editedFileNames(edits)
	p.showNotef("These files changed since they were last copied to the cluster:\n%s", formatEditedFiles(edits))
	if accepted, err := p.confirmCopyEditedFiles(ctx, edits); !accepted {
		p.showNotef("The services keep their present files. To copy these files, add --copy-edits. To stop listing them, add --forget-edits.")
		return err
	}
	p.change.Edits.accepted = edits
	mounted := slices.DeleteFunc(slices.Clone(edits), isEditNotMountedYet)
	p.change.Request.Restart = servicesSeeingEdits(mounted)
	p.showNotef("The deployment copies these files, and restarts %s. It overwrites what a service has written to them, and a rollback does not undo that.", strings.Join(servicesSeeingEdits(edits), ", "))
	return nil
}

func (p *preparation) findEditedFiles(ctx context.Context) ([]compose.Edit, error) {
	var has api.Volumes
	var undone *api.Project
	if p.last != nil {
		var err error
		if has, err = p.API.Volumes(ctx, p.change.Request.System); err != nil {
			return nil, err
		}
		if undone, err = p.rolledBackProject(ctx); err != nil {
			return nil, err
		}
	}
	keepsData := func(volume string) bool {
		standing := timelines.Standing(has.Standings[volume])
		return p.change.Request.Imports[volume] == "" && standing != timelines.VolumeNew
	}
	edits, hints := p.model.Compose.FindEdits(ctx, keepsData, undone)
	for _, hint := range hints {
		if callIfSet(p.Progress.Notice, hint); p.Progress.Warning == nil {
			p.change.Warnings = append(p.change.Warnings, hint)
		}
	}
	return edits, ctx.Err()
}

// rolledBackProject returns the project of the newest deployment if that was rolled back, and otherwise nil.
func (p *preparation) rolledBackProject(ctx context.Context) (*api.Project, error) {
	history, err := p.API.History(ctx, p.change.Request.System, true)
	if err != nil {
		return nil, err
	}
	var newest uint64
	for _, entry := range history {
		if entry.Kind == api.KindDeploy {
			newest = max(newest, entry.Generation)
		}
	}
	if newest == 0 || newest == p.last.Generation {
		return nil, nil
	}
	outline, err := p.API.ProjectOutline(ctx, api.ProjectRequest{System: p.change.Request.System, Generation: newest})
	return outline.Project, err
}

// confirmCopyEditedFiles reports whether to copy the edited files. --yes is not enough, because scripts that pass it must not overwrite data.
func (p *preparation) confirmCopyEditedFiles(ctx context.Context, edits []compose.Edit) (bool, error) {
	if p.CopyEdits || p.DryRun || p.Confirm == nil {
		return p.CopyEdits, nil
	}
	err := p.Confirm(fmt.Sprintf("Copy them over the files of %s, and restart?", strings.Join(servicesSeeingEdits(edits), ", ")))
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
		lines = append(lines, "  "+words.OneLine(e.Shown))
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

// copyEditedFiles copies the accepted files into their volumes, except those for which waits is true, and records that in the change.
func (p *preparation) copyEditedFiles(ctx context.Context, waits func(compose.Edit) bool) error {
	rest := slices.DeleteFunc(slices.Clone(p.change.Edits.accepted), waits)
	for len(rest) > 0 {
		first := rest[0]
		isAlongside := func(e compose.Edit) bool { return e.Service == first.Service && e.Target == first.Target }
		group := slices.DeleteFunc(slices.Clone(rest), func(e compose.Edit) bool { return !isAlongside(e) })
		req := api.CopyRequest{System: p.change.Request.System, Service: first.Service, Path: first.Target, Top: filecopy.Contents, Upload: true, EvenIfStopped: true}
		err := filecopy.RunPiped(func(w io.Writer) error { return compose.PackEdits(w, group) },
			func(r io.Reader) error {
				return p.API.Copy(ctx, req, r, io.Discard, func(text string) { callIfSet(p.Progress.Notice, text) })
			})
		if err != nil {
			return fmt.Errorf("copy the edited files to %s (some may have arrived, and all are offered again): %w", first.Service, err)
		}
		p.showNotef("Copied %s to %s:%s.", words.Count(len(group), "file"), first.Service, words.OneLine(first.Target))
		p.recordCopiedEdits(group)
		rest = slices.DeleteFunc(rest, isAlongside)
	}
	return nil
}

func (p *preparation) recordCopiedEdits(edits []compose.Edit) {
	names := editedFileNames(edits)
	p.change.Edits.Copied = append(p.change.Edits.Copied, names...)
	p.change.Edits.Pending = slices.DeleteFunc(p.change.Edits.Pending, func(name string) bool { return slices.Contains(names, name) })
	p.change.Edits.accepted = slices.DeleteFunc(p.change.Edits.accepted, func(e compose.Edit) bool { return slices.Contains(names, e.Shown) })
	p.model.Compose.Settle(edits)
	p.storeProject()
	p.change.UpdatesProject = true
}

// copyRemainingEditedFiles copies the edited files that had to wait for the deployment, and then deploys again to restart the services.
func (c *Client) copyRemainingEditedFiles(ctx context.Context, d *Deployment) error {
	p := d.prepared
	if p == nil || !p.change.Edits.AwaitCopy() {
		return nil
	}
	users := servicesSeeingEdits(p.change.Edits.accepted)
	if err := p.copyEditedFiles(ctx, func(compose.Edit) bool { return false }); err != nil {
		return err
	}
	changedMeanwhile := &api.Error{Code: api.CodeConflict, Message: "the edited files were copied, but the system has changed meanwhile, so no service was restarted", Hint: "Run this command again."}
	ch := *p.change
	ch.prepared, ch.Merge, ch.Review = nil, nil, nil
	ch.Request.Restart, ch.Request.Recreate, ch.Request.Imports, ch.Request.KeepRunning = users, nil, nil, false
	if d.Intent != 0 { // the project that was translated is what this deployment has deployed, so it needs no new merge
		ch.Request.MergedWith = new(d.Intent)
	}
	ch.Approve = func(plan api.Plan) error {
		if plan.Base == d.Generation {
			return nil
		}
		return changedMeanwhile
	}
	again, err := c.Submit(ctx, &ch)
	if api.CodeOf(err) == api.CodeOutdated {
		return changedMeanwhile
	} else if err != nil {
		return err
	}
	defer again.Close()
	if d.DeployReply = again.DeployReply; again.Finished {
		return nil
	}
	c.showNotef("Restarting %s as generation %d.", strings.Join(users, ", "), again.Generation)
	watch := c.Watch
	if d.WatchRestart != nil {
		watch = d.WatchRestart
	}
	_, err = watch(ctx, again)
	return err
}
