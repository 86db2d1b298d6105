package client

import (
	"context"
	"fmt"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/text/units"
	"github.com/isonomia-mesh/isonomia/internal/text/words"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/poll"
)

// Progress holds a Client's callbacks, any of which may be nil. They may be called from several goroutines, but never after the Client's method has
// returned. Text from builds and services may contain control characters.
type Progress struct {
	// Note receives messages for the user, for example that a connection broke and is being retried.
	Note func(text string)
	// Notice receives advice that is no part of a change's progress.
	Notice func(text string)
	// Warning receives the warnings of Prepare before anything is sent. If it is nil, they become warnings of the plan.
	Warning func(text string)
	// Task is called when a download, upload or build begins, advances and ends. Only one task runs at a time.
	Task func(Task)
	// Build receives the log of a build, and then its result.
	Build func(service string, event api.BuildEvent)
	// Status receives each status change of a deployment that is being watched.
	Status func(api.WatchEvent)
	// Output receives a job's output during a change of kind api.KindRun.
	Output func(api.LogLine)
}

// Task is the progress of a download, an upload or a build.
type Task struct {
	Name        string // a description for the user, such as "sending web"
	Done, Total int64  // Total is 0 if unknown
	Ended       bool
}

func callIfSet[T any](callback func(T), value T) {
	if callback != nil {
		callback(value)
	}
}

func (c *Client) showNote(text string) { callIfSet(c.Progress.Note, text) }

func (c *Client) showNotef(format string, args ...any) { c.showNote(fmt.Sprintf(format, args...)) }

type taskProgressReporter struct {
	name     string
	callback func(Task)
}

func (c *Client) beginProgressTask(task string) taskProgressReporter {
	m := taskProgressReporter{task, c.Progress.Task}
	m.reportProgress(0, 0)
	return m
}

func (m taskProgressReporter) reportProgress(done, total int64) {
	callIfSet(m.callback, Task{Name: m.name, Done: done, Total: total})
}
func (m taskProgressReporter) reportEnd() { callIfSet(m.callback, Task{Name: m.name, Ended: true}) }

// reportTransfers periodically reports the transfers between nodes that a deployment waits for. stop returns the last report.
func (c *Client) reportTransfers(ctx context.Context, system string) (stop func() (last string)) {
	return poll.Report(ctx, c.showNote, func(ctx context.Context) string {
		all, _ := c.API.Transfers(ctx, system) // a failure only leaves out the progress note
		return describeTransfers(all)
	})
}

const maxShownTransfers = 3 // the most transfers listed in one progress line

func describeTransfers(all []api.Transfer) string {
	var parts []string
	for _, t := range all {
		if t.Total > 0 {
			parts = append(parts, words.OneLine(fmt.Sprintf("copying a %s to %s: %s of %s", t.Kind, t.Node, units.Bytes(t.Done), units.Bytes(t.Total))))
		}
	}
	if more := len(parts) - maxShownTransfers; more > 0 {
		parts = append(parts[:maxShownTransfers], fmt.Sprintf("and %d more", more))
	}
	return strings.Join(parts, "; ")
}
