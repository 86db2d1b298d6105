package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/text/words"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/phrase"
)

// Finish completes a successful deployment from Submit. With DeleteState, it waits for the deletion of the data and returns its result; otherwise the
// result is nil. If a deploy or rollback changed no service, it checks that the services are running.
func (c *Client) Finish(ctx context.Context, d *Deployment) (*api.GC, error) {
	c.reportFailedContainers(d)
	switch {
	case d.deletes != nil && !d.Finished:
		return c.awaitDataDeletion(ctx, d)
	case d.Kind != api.KindDeploy && d.Kind != api.KindRollback:
	case d.Finished:
		return nil, c.checkInstancesRunning(ctx, d, fmt.Sprintf("generation %d is already deployed, but", d.Generation))
	case !d.Plan.ChangesServices():
		return nil, c.checkInstancesRunning(ctx, d, "no service was changed, and")
	default:
		return nil, c.checkServicesOfDeadNodes(d)
	}
	return nil, nil
}

// reportFailedContainers names the containers that a change has started, and that have exited with an error since. As under Docker, it succeeds anyway.
func (c *Client) reportFailedContainers(d *Deployment) {
	for _, in := range d.last.Instances {
		isChanged := slices.ContainsFunc(d.Plan.Changes, func(step api.Change) bool { return step.Service == in.Service })
		if in.StaysDown && !in.Obsolete && isChanged {
			c.showNote(words.OneLine(fmt.Sprintf("%s has exited with code %d. See isonomia logs %s", api.InstanceLabel(in.Service, in.Index), in.ExitCode, in.Service)))
		}
	}
}

// checkServicesOfDeadNodes looks at the services that a deployment has succeeded without, because they were already waiting for a dead node. That is
// an error only if the deployment was asked to run one of them.
func (c *Client) checkServicesOfDeadNodes(d *Deployment) error {
	if d.last.Generation != d.Generation {
		return nil
	}
	var waiting []string
	for _, in := range d.last.Instances {
		if in.Obsolete || in.Dispensable || in.Job || in.StoppedBy != "" || in.Phase != api.PhaseLost && in.Phase != api.PhasePrepared {
			continue
		}
		name := cmp.Or(in.Label, in.Service)
		if slices.Contains(d.only, in.Service) {
			return &api.Error{Code: api.CodeFailed, Hint: "see isonomia status",
				Message: appendReason(fmt.Sprintf("generation %d is deployed, but %s on %s cannot start", d.Generation, name, in.Node), in.Reason)}
		}
		waiting = append(waiting, name)
	}
	if len(waiting) > 0 {
		c.showNote(words.OneLine("Still waiting for a node that is down: " + strings.Join(slices.Compact(waiting), ", ") + ". See isonomia status."))
	}
	return nil
}

// DeletesData reports whether the cluster deletes data once the deployment has ended.
func (d *Deployment) DeletesData() bool { return d.deletes != nil }

func (c *Client) awaitDataDeletion(ctx context.Context, d *Deployment) (*api.GC, error) {
	req := api.GCRequest{System: d.System, Services: d.deletes.Services, Undeployed: true, KeepsSystem: d.deletes.KeepsSystem, Proposal: d.proposal}
	gc, err := c.API.GC(ctx, req)
	for again := c.newBackoff(nodeReconnectTimeout); isTransient(err) && again.wait(ctx); {
		gc, err = c.API.GC(ctx, req)
	}
	switch {
	case err != nil && ctx.Err() != nil:
		return nil, &api.Error{Code: api.CodeFailed, Message: "stopped waiting; the cluster goes on deleting the data", Hint: "see isonomia status"}
	case isTransient(err):
		return nil, amendError(err, "", "everything is stopped, and the cluster goes on deleting the data; see isonomia status")
	case err != nil:
		return nil, amendError(err, "", "everything is stopped; to delete the data, run the command again")
	}
	return &gc, gc.Failure()
}

// awaitEndOfTask waits until the cluster has done the rest of a command, such as starting the services that an import has stopped.
func (c *Client) awaitEndOfTask(ctx context.Context, system string) error {
	for again := c.newBackoff(nodeReconnectTimeout); ; wait.For(ctx, exitPollPause) {
		status, err := c.API.Status(ctx, system, true)
		if err == nil && status.Finishing == "" || err != nil && !(isTransient(err) && again.wait(ctx)) {
			return err
		}
	}
}

// checkInstancesRunning returns an error if a deployed instance is not running. The parameter "but" is the prefix of the error message.
func (c *Client) checkInstancesRunning(ctx context.Context, d *Deployment, but string) error {
	for again := c.newBackoff(instanceHealthyTimeout); ; {
		status, _ := c.API.Status(ctx, d.System, false) // ignore errors, because the requested change has succeeded anyway
		status.Instances = slices.DeleteFunc(status.Instances, func(in api.Instance) bool {
			return in.Dispensable || (in.Phase == api.PhaseLost || in.StaysDown) && len(d.only) > 0 && !slices.Contains(d.only, in.Service)
		})
		down := phrase.NotRunning(status, time.Now())
		if len(down) == 0 {
			c.reportStoppedInstances(status)
			return nil
		}
		if !again.wait(ctx) {
			return &api.Error{Code: api.CodeFailed, Message: but + " " + strings.Join(down, "; "),
				Hint: "see isonomia status; to restart a service: isonomia restart SERVICE"}
		}
	}
}

func (c *Client) reportStoppedInstances(s api.Status) {
	for _, in := range s.Instances {
		if in.StoppedBy != "" {
			c.showNote(words.OneLine(fmt.Sprintf("%s on %s stays stopped, by %s. To start it: isonomia start %s", api.InstanceLabel(in.Service, in.Index), in.Node, in.StoppedBy, in.Service)))
		}
	}
}
