package client

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const exitPollPause = 200 * time.Millisecond

// HasExited reports whether the program of an instance has ended, and does not run again by itself.
func HasExited(in api.Instance) bool {
	return in.Phase == api.PhaseDone || in.Phase == api.PhaseStopped && in.StoppedBy != "" || in.StaysDown || in.Job && in.Phase == api.PhaseFailed
}

// WaitForExits calls exited once for each of the instances, when its program exits, until exited returns false. An instance that has exited already
// counts at once. If an instance is replaced before its exit is known, as in a failover, WaitForExits waits for its successor instead.
func (c *Client) WaitForExits(ctx context.Context, system string, instances []api.Instance, exited func(api.Instance, api.Exit) (goOn bool)) error {
	waiting, lastWithoutLost := slices.Clone(instances), time.Now()
	for again := c.newBackoff(nodeReconnectTimeout); ; {
		status, err := c.API.Status(ctx, system, false)
		if err != nil && isTransient(err) && again.wait(ctx) {
			continue
		} else if err != nil {
			return cmp.Or(ctx.Err(), err)
		}
		again = c.newBackoff(nodeReconnectTimeout)
		var left []api.Instance
		for _, before := range waiting {
			now, exists := presentInstance(status, before)
			exit, has := exitSince(before, now)
			switch {
			case !exists || has && exit == nil:
				return &api.Error{Code: api.CodeFailed, Where: before.Service, Message: before.Service + " was stopped or removed, and its exit code is not known", Hint: "see isonomia history"}
			case !has:
				left = append(left, before)
			case !exited(now, *exit):
				return nil
			}
		}
		if waiting = left; len(waiting) == 0 {
			return nil
		}
		if lost, isLost := firstOnDeadNode(status, waiting); !isLost {
			lastWithoutLost = time.Now()
		} else if time.Since(lastWithoutLost) > api.DeadNodePatience {
			return &api.Error{Code: api.CodeFailed, Where: lost.Service, Message: "the exit code of " + lost.Service + " is not known, because its node " + lost.Node + " is down", Hint: "see isonomia status"}
		}
		wait.For(ctx, exitPollPause)
	}
}

// firstOnDeadNode returns one of the instances that is on a node that is down, and has no successor.
func firstOnDeadNode(status api.Status, instances []api.Instance) (api.Instance, bool) {
	for _, before := range instances {
		if now, _ := presentInstance(status, before); now.Phase == api.PhaseLost {
			return now, true
		}
	}
	return api.Instance{}, false
}

// presentInstance returns an instance as it is now, or else its successor.
func presentInstance(status api.Status, before api.Instance) (now api.Instance, exists bool) {
	for _, in := range status.Instances {
		switch {
		case in.Row == before.Row && (!in.Obsolete || in.Phase != api.PhaseLost):
			return in, true
		case in.Service == before.Service && !in.Obsolete && api.InstanceLabel("", in.Index) == api.InstanceLabel("", before.Index):
			now, exists = in, true
		}
	}
	return now, exists
}

// exitSince reports whether a program has exited for good, or since an earlier look. exit is nil if its code is not known.
func exitSince(before, now api.Instance) (exit *api.Exit, has bool) {
	isNew := now.LastExit != nil && (before.LastExit == nil || now.LastExit.At.After(before.LastExit.At))
	return now.LastExit, isNew || HasExited(now)
}
