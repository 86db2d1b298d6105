package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/cli/words"
	"github.com/isonomia-mesh/isonomia/internal/text/phrase"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Finish takes the last step of a deployment from Submit that has worked. With DeleteState it waits for the deletion and
// returns its result, which is otherwise nil. If a deploy or a rollback changed no service, it checks that they all run.
func (c *Client) Finish(ctx context.Context, d *Deployment) (*api.GC, error) {
	switch {
	case d.deletion != nil && !d.Finished:
		return c.awaitDeletion(ctx, d)
	case d.Kind != api.KindDeploy && d.Kind != api.KindRollback:
	case d.Finished:
		return nil, c.checkAlive(ctx, d.System, fmt.Sprintf("generation %d is already deployed, but", d.Generation))
	case !d.Plan.ChangesServices():
		return nil, c.checkAlive(ctx, d.System, "no service was changed, and")
	}
	return nil, nil
}

func (c *Client) awaitDeletion(ctx context.Context, d *Deployment) (*api.GC, error) {
	var gc api.GC
	err := d.deletion.Next(&gc)
	if api.CodeOf(err) == api.CodeUnreachable { // an agent that has restarted has forgotten it
		gc, err = c.API.GC(ctx, d.garbage)
	}
	if err != nil {
		return nil, cmp.Or(ctx.Err(), amended(err, "", "everything is stopped; isonomia gc deletes the data"))
	}
	return &gc, phrase.NotDeleted(gc)
}

// checkAlive returns an error if a deployed instance is not working. Its message begins with the text in but.
func (c *Client) checkAlive(ctx context.Context, system, but string) error {
	for again := c.newRetry(alivePatience); ; {
		status, _ := c.API.Status(ctx, system, false) // without an answer, what was asked for is still done
		status.Instances = slices.DeleteFunc(status.Instances, func(in api.Instance) bool { return in.Dispensable })
		down := phrase.NotRunning(status, time.Now())
		if len(down) == 0 {
			c.noteStopped(status)
			return nil
		}
		if !again.wait(ctx) {
			return &api.Error{Code: api.CodeFailed, Message: but + " " + strings.Join(down, "; "),
				Hint: "see isonomia status; to restart a service: isonomia restart SERVICE"}
		}
	}
}

func (c *Client) noteStopped(s api.Status) {
	for _, in := range s.Instances {
		if in.StoppedBy != "" {
			c.note(words.OneLine(fmt.Sprintf("%s on %s stays stopped, by %s. To start it: isonomia start %s", api.InstanceLabel(in.Service, in.Index), in.Node, in.StoppedBy, in.Service)))
		}
	}
}
