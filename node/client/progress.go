package client

import (
	"context"
	"fmt"
	"strings"

	"github.com/isonomia-mesh/isonomia/cli/words"
	"github.com/isonomia-mesh/isonomia/internal/poll"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Progress has the callbacks of a Client. Each may be nil. They may be called from several goroutines, but not after
// the method has returned. Text from builds and services may contain control characters.
type Progress struct {
	// Note gets a sentence for people, for example that a connection broke and is tried again.
	Note func(text string)
	// Task is called when a download, an upload or a build begins, advances and ends. They run one after another.
	Task func(Task)
	// Build gets the log of a build, and then its result.
	Build func(service string, event api.BuildEvent)
	// Status gets each change of a deployment that is watched.
	Status func(api.WatchEvent)
	// Output gets what a job writes during a change of api.KindRun.
	Output func(api.LogLine)
}

// Task is the state of a download, an upload or a build.
type Task struct {
	Name        string // for people: "sending web"
	Done, Total int64  // Total is 0 if unknown
	Ended       bool
}

func notify[T any](callback func(T), value T) {
	if callback != nil {
		callback(value)
	}
}

func (c *Client) note(text string) { notify(c.Progress.Note, text) }

// meter reports on one Task.
type meter struct {
	name     string
	callback func(Task)
}

func (c *Client) begin(task string) meter {
	m := meter{task, c.Progress.Task}
	m.set(0, 0)
	return m
}

func (m meter) set(done, total int64) {
	notify(m.callback, Task{Name: m.name, Done: done, Total: total})
}
func (m meter) end() { notify(m.callback, Task{Name: m.name, Ended: true}) }

// noteTransfers reports the transfers between nodes that a deployment waits for. stop returns the last description.
func (c *Client) noteTransfers(ctx context.Context, system string) (stop func() (last string)) {
	return poll.Report(ctx, c.note, func(ctx context.Context) string {
		all, _ := c.API.Transfers(ctx, system) // a node of an earlier release cannot tell
		return describeTransfers(all)
	})
}

const shownTransfers = 3 // in one line

func describeTransfers(all []api.Transfer) string {
	var parts []string
	for _, t := range all {
		if t.Total > 0 {
			parts = append(parts, words.OneLine(fmt.Sprintf("copying a %s to %s: %s of %s", t.Kind, t.Node, words.ByteSize(t.Done), words.ByteSize(t.Total))))
		}
	}
	if more := len(parts) - shownTransfers; more > 0 {
		parts = append(parts[:shownTransfers], fmt.Sprintf("and %d more", more))
	}
	return strings.Join(parts, "; ")
}
