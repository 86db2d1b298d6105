package client

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	secretPollPause = 200 * time.Millisecond
	// secretSteadyTime is how long the services must work with a new value. Without a health check, a program counts as ready before it has
	// looked at its settings.
	secretSteadyTime = 3 * time.Second
)

// SecretUse says which services have got the new values of secrets.
type SecretUse struct {
	Running []string `json:"running"` // they run with the new values
	Idle    []string `json:"idle"`    // they do not run now, and get the new values at their next start
	// Labels has the Compose names of services, as in api.Status.
	Labels map[string]string `json:"-"`
}

// AwaitSecrets waits until every service that uses one of the secrets works with its new value, and no instance with an earlier value runs.
// The error is a *ServiceError if an instance fails. After patience it says what is still awaited; the cluster goes on in any case.
func (c *Client) AwaitSecrets(ctx context.Context, set []api.SecretSet, patience time.Duration) (SecretUse, error) {
	w := newSecretWait(set)
	if len(w.services) == 0 && !slices.ContainsFunc(set, func(s api.SecretSet) bool { return len(s.Ingresses) > 0 }) {
		return SecretUse{}, &api.Error{Code: api.CodeFailed, Message: w.subject + " is set, but no service uses it", Hint: "isonomia secret list shows the names that services use"}
	}
	deadline, awaited := time.Now().Add(patience), "the cluster does not answer"
	for steadySince := time.Now(); ctx.Err() == nil; wait.For(ctx, secretPollPause) {
		status, err := c.API.Status(ctx, w.system, false)
		if err != nil && !isTransient(err) {
			return SecretUse{}, cmp.Or(ctx.Err(), err)
		}
		var use SecretUse
		isCurrent := err == nil && status.Index >= w.index
		if isCurrent {
			if use, awaited, err = w.judge(status); err != nil {
				return use, err
			}
		}
		switch {
		case isCurrent && awaited == "" && (len(use.Running) == 0 || time.Since(steadySince) >= secretSteadyTime):
			return use, c.checkSecretsAreNewest(ctx, set)
		case isCurrent && awaited == "":
		case time.Now().After(deadline):
			return use, &api.Error{Code: api.CodeFailed, Message: fmt.Sprintf("%s is set, but is not in use after %v: %s", w.subject, patience, cmp.Or(awaited, "the cluster does not answer")),
				Hint: "the cluster keeps trying; see isonomia status"}
		default:
			steadySince = time.Now()
		}
	}
	return SecretUse{}, ctx.Err()
}

func (c *Client) checkSecretsAreNewest(ctx context.Context, set []api.SecretSet) error {
	all, err := c.API.Secrets(ctx, set[0].System)
	for _, now := range all {
		if slices.ContainsFunc(set, func(s api.SecretSet) bool { return s.Name == now.Name && s.Version != now.Version }) {
			return &api.Error{Code: api.CodeConflict, Message: now.Name + " was changed again meanwhile, and the services use that value", Hint: "see isonomia secret history " + now.Name}
		}
	}
	return err
}

// secretWait is what AwaitSecrets waits for.
type secretWait struct {
	system, subject string
	index           uint64
	names, services []string
}

func newSecretWait(set []api.SecretSet) (w secretWait) {
	for _, s := range set {
		w.system, w.index = s.System, max(w.index, s.Index)
		w.names, w.services = slices.Concat(w.names, []string{s.Name}, s.Copies), append(w.services, s.Services...)
	}
	if w.subject = "each secret"; len(set) == 1 {
		w.subject = set[0].Name
	}
	w.services = slices.Compact(slices.Sorted(slices.Values(w.services)))
	return w
}

// judge returns why the wait goes on, or "" if the new values are in use.
func (w secretWait) judge(status api.Status) (use SecretUse, awaited string, err error) {
	use = SecretUse{Running: []string{}, Idle: []string{}, Labels: status.Labels}
	for _, service := range w.services {
		instances := slices.DeleteFunc(slices.Clone(status.Instances), func(in api.Instance) bool { return in.Service != service })
		name := cmp.Or(status.Labels[service], service)
		for _, in := range instances {
			if w.failsWithNewValue(in) {
				return use, "", w.failure(name, in, instances)
			}
			if why := w.awaitedOf(in); why != "" && awaited == "" {
				awaited = strings.TrimSuffix(fmt.Sprintf("%s on %s %s: %s", name, in.Node, why, cmp.Or(in.Reason, status.Why)), ": ")
			}
		}
		if slices.ContainsFunc(instances, func(in api.Instance) bool { return !in.Obsolete && !isIdle(in) }) {
			use.Running = append(use.Running, service)
		} else if len(instances) > 0 {
			use.Idle = append(use.Idle, service)
		}
	}
	return use, awaited, nil
}

func (w secretWait) hasOldValue(in api.Instance) bool {
	return slices.ContainsFunc(in.OldSecrets, func(name string) bool { return slices.Contains(w.names, name) })
}

// isIdle reports whether an instance is not meant to have a program now.
func isIdle(in api.Instance) bool {
	return in.StoppedBy != "" || in.Phase == api.PhaseDone || in.Phase == api.PhaseSleeping
}

func (w secretWait) failsWithNewValue(in api.Instance) bool {
	return !in.Obsolete && !w.hasOldValue(in) && in.StoppedBy == "" && (in.Phase == api.PhaseFailed || in.StaysDown || in.Restarts > 0 && !in.Ready)
}

func (w secretWait) awaitedOf(in api.Instance) string {
	switch isOld := w.hasOldValue(in); {
	case in.Obsolete && (!isOld || in.Phase == api.PhaseStopped || in.Phase == api.PhaseFailed || isIdle(in)):
		return ""
	case isOld && in.Phase == api.PhaseLost:
		return "may still run with the old value, because its node is down"
	case isOld:
		return "still has the old value"
	case isIdle(in) || in.Dispensable || in.Ready && !in.OnTrial:
		return ""
	}
	return "is not ready with the new value"
}

func (w secretWait) failure(name string, failed api.Instance, all []api.Instance) error {
	what := fmt.Sprintf("%s is set, but %s fails with the new value", w.subject, name)
	if failed.StaysDown { // it may have failed earlier, because a new value does not start it again
		what = fmt.Sprintf("%s is set, but %s has failed, and does not run", w.subject, name)
	}
	if slices.ContainsFunc(all, func(in api.Instance) bool { return w.hasOldValue(in) && in.Phase == api.PhaseActive }) {
		what += ", and keeps running with the old one"
	}
	return deploymentError(&failed, api.CodeFailed, what, "")
}
