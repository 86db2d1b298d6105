package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/cli/progress"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client"
)

// errTimeout is the context's cause when --timeout expires.
var errTimeout = errors.New("timeout")

// watcher shows what happens to a deployment.
type watcher struct {
	*console
	client *api.Client
	system string

	track   tracker
	warned  map[string]bool // see newStartupWarnings
	retreat bool            // the end of the intent was announced, its rollback is being watched
}

// watch shows a deployment until it has settled. Its error says why it has not: rolled back, aborted, superseded,
// the timeout, Ctrl-C, or a node that cannot be reached any more. timeout 0 means none.
func (c *console) watch(ctx context.Context, node *api.Client, d *client.Deployment, timeout time.Duration) (api.WatchEvent, error) {
	w := &watcher{console: c, client: node, system: d.System, warned: map[string]bool{}}
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, timeout-d.Waited, errTimeout)
		defer cancel()
	}
	started := w.now()
	w.track.brief = w.live && !w.json
	show := w.display()
	bar := show.Meter(map[string]string{deployKind: "deploying", undeployKind: "undeploying", rollbackKind: "rolling back", restoreKind: "restoring", restartKind: "restarting",
		stopKind: "stopping", startKind: "starting", scaleKind: "scaling"}[d.Kind])
	last, err := c.newWorkflowClient(node, client.Progress{Note: show.Line, Status: func(ev api.WatchEvent) { w.show(ev, show, bar) }}).Watch(ctx, d)
	if w.track.movedData && api.CodeOf(err) != api.CodeUnreachable {
		w.showUnsaved(ctx, show, started)
	}
	bar.End()
	show.Close()
	switch {
	case errors.Is(context.Cause(ctx), errTimeout):
		return last, &api.Error{Code: api.CodeFailed, Message: fmt.Sprintf("generation %d has not finished within %s; the deployment continues", d.Generation, timeout),
			Hint: "to see its progress: isonomia status; to cancel it: isonomia abort"}
	case ctx.Err() != nil && d.DeletesData():
		return last, &api.Error{Code: api.CodeFailed, Message: "stopped watching; the cluster goes on stopping the services, and then deletes their data",
			Hint: "to see its progress: isonomia status"}
	case ctx.Err() != nil:
		return last, &api.Error{Code: api.CodeFailed, Message: fmt.Sprintf("stopped watching; generation %d is still being deployed", d.Generation),
			Hint: "to see its progress: isonomia status; to cancel it: isonomia abort"}
	case err != nil:
		return last, err
	}
	took, active := w.now().Sub(started).Round(100*time.Millisecond), count(activeInstances(last.Status), "active instance")
	if len(d.Services) > 0 {
		w.sayf("%s in %s: %s of %s.", w.paint().green("Done"), took, active, oneLine(strings.Join(d.Services, ", ")))
	} else {
		// Scripts look for the beginning of this line.
		w.sayf("%s: generation %d succeeded in %s, with %s.", w.paint().green("Settled"), last.Status.Generation, took, active)
		if urls := renderURLs(last.Status, w.paint()); urls != "" {
			w.sayf("%s", strings.TrimSpace(urls))
			w.printIngressWarnings(ctx)
		}
		w.probePublishedPorts(ctx, last.Status)
		if line := unsyncedMirrorWarning(last.Status); line != "" {
			w.sayf("%s %s", line, "To see its progress: isonomia status")
		}
		for _, line := range w.newStartupWarnings(last.Status, true) {
			w.sayf("%s", line)
		}
	}
	return last, nil
}

// showUnsaved tells of data that the deployment left in no snapshot. isonomia events has the same, so it waits little.
func (w *watcher) showUnsaved(ctx context.Context, show progress.Display, since time.Time) {
	const patience, tail = 2 * time.Second, 1000
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	for e, err := range w.client.Events(ctx, api.EventQuery{Tail: tail}) {
		if err != nil {
			return
		}
		if e.System == w.system && e.At.After(since) && (e.Kind == api.EventSetAside || e.Kind == api.EventLeftOut) {
			show.Line(fmt.Sprintf("  %s on %s: %s", oneLine(cmp.Or(e.Label, e.Service)), oneLine(e.Node), oneLine(e.Message)))
		}
	}
}

// show prints the changes in an event and updates the progress bar.
func (w *watcher) show(ev api.WatchEvent, show progress.Display, bar progress.Meter) {
	w.learnLabels(ev.Status)
	for _, line := range w.track.observe(ev.Status, w.paint()) {
		show.Line(line)
	}
	for _, line := range w.newStartupWarnings(ev.Status, false) {
		show.Line(line)
	}
	if !w.retreat && (ev.Outcome == api.OutcomeRolledBack || ev.Outcome == api.OutcomeAborted) {
		w.retreat = true
		why := oneLine(ev.Why)
		if ev.Outcome != api.OutcomeAborted { // the reason of an abort names its outcome
			why = outcomeText(ev.Outcome) + ": " + why
		}
		show.Line(w.paint().red(why) + "; going back to what ran before.")
	}
	var doing []string
	for _, in := range ev.Status.Progress.Waiting {
		if in.Phase == api.PhaseStarting || in.Phase == api.PhaseStopping {
			doing = append(doing, in.Phase+" "+oneLine(cmp.Or(ev.Status.Labels[in.Service], in.Service)))
		}
	}
	bar.Set(int64(ev.Status.Progress.Done), int64(ev.Status.Progress.Total), strings.Join(doing, ", "))
}

func activeInstances(s api.Status) int {
	n := 0
	for _, in := range s.Instances {
		if !in.Obsolete && (in.Phase == api.PhaseActive || in.Phase == api.PhaseSleeping) {
			n++
		}
	}
	return n
}

// tracker compares one status with the next. The zero value is ready.
type tracker struct {
	brief bool // omit lines for normal starts and stops, which the progress bar shows
	rows  map[string]api.Instance

	movedData bool // a state was seen to be saved or restored
}

// observe returns a line for each instance whose phase changed. In the first status it skips instances that are active,
// sleeping, done or stopped. It skips planned and prepared ones, unless they begin to wait for a snapshot.
func (t *tracker) observe(s api.Status, p painter) []string {
	var lines []string
	first, rows := t.rows == nil, make(map[string]api.Instance, len(s.Instances))
	for _, in := range s.Instances {
		// Not the generation: an unchanged instance is the same in the next one.
		key := in.Row + "\x00" + in.Service + "\x00" + in.Node
		rows[key] = in
		t.movedData = t.movedData || in.Phase == api.PhaseSaving || in.Phase == api.PhaseRestoring
		before, known := t.rows[key]
		changed := before.Phase != in.Phase || before.Attempts != in.Attempts
		quiet := t.brief && underWay(in) || in.Phase == api.PhasePlanned || in.Phase == api.PhasePrepared || first && (in.Phase == api.PhaseActive || in.Phase == api.PhaseSleeping || in.Phase == api.PhaseDone || in.Phase == api.PhaseStopped)
		beginsToWait := in.Phase == api.PhasePlanned && in.Reason != before.Reason && in.WaitsForSnapshot
		if (!known || changed) && !quiet || beginsToWait {
			lines = append(lines, phaseLine(in, p))
		}
	}
	for key, in := range t.rows {
		if _, there := rows[key]; !there && (in.Phase == api.PhaseActive || in.Phase == api.PhaseSleeping || in.Phase == api.PhaseStopping) {
			in.ShownPhase, in.Condition, in.Reason = api.PhaseStopped, api.ConditionStopped, ""
			lines = append(lines, phaseLine(in, p))
		}
	}
	t.rows = rows
	return lines
}

// underWay reports whether an instance is starting or stopping, in its first attempt.
func underWay(in api.Instance) bool {
	return (in.Phase == api.PhaseStarting || in.Phase == api.PhaseStopping) && in.Attempts <= 1
}

func phaseLine(in api.Instance, p painter) string {
	phase, paint := in.ShownPhase, p.byPhase(in)
	if paint != nil {
		phase = paint(phase)
	}
	line := fmt.Sprintf("  %s on %s: %s", oneLine(displayName(in.Service, in.Label, in.Index)), oneLine(in.Node), phase)
	if in.StoppedBy != "" && in.Phase == api.PhaseStopped {
		line += " by " + oneLine(in.StoppedBy)
	} else if in.Reason != "" && in.Phase != api.PhaseActive {
		line += ", " + oneLine(in.Reason)
	}
	if in.Attempts > 1 && !strings.Contains(line, "attempt") {
		line += fmt.Sprintf(" (attempt %d)", in.Attempts)
	}
	return line
}
