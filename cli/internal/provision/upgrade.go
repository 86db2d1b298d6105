package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/cli/words"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// UpgradeOptions are the arguments of Upgrade.
type UpgradeOptions struct {
	Options
	SSHOptions     []string // replace the remembered ones
	AllowDowngrade bool
	Timeout        time.Duration // for the cluster to be well, before and after each node
}

const (
	steadyFor = 2 * time.Second // how long a node must be well before the next one's turn
	askWithin = 5 * time.Second // the manager that is asked may be the one that has restarted
)

type upgrading struct {
	run
	opts UpgradeOptions
}

// Upgrade gives the targets, or all members, the source's program, one after the other. It stops at the first problem.
func Upgrade(ctx context.Context, o UpgradeOptions) (Report, error) {
	u := &upgrading{run: run{Options: o.Options}, opts: o}
	err := u.plan(ctx)
	if err == nil {
		err = u.apply(ctx)
	}
	return u.finish(ctx, err)
}

func (u *upgrading) plan(ctx context.Context) (err error) {
	if u.notes, err = readNotes(u.Dir); err != nil {
		return err
	}
	entrance, err := u.Client.Entrance(ctx)
	if err != nil {
		return err
	}
	u.report.Cluster = entrance.Cluster
	all, err := u.Client.Members(ctx)
	if err != nil {
		return err
	}
	if u.Targets, err = upgradeTargets(u.Targets, u.opts.SSHOptions, all.Members, u.notes.Nodes); err != nil {
		return err
	}
	if err := u.inspect(ctx, false); err != nil {
		return err
	}
	for _, m := range u.machines {
		m.steps, m.err = upgradeSteps(m, cluster{entrance.Cluster, all.Members}, u.opts.AllowDowngrade)
	}
	if err := u.failure(unchanged); err != nil || u.DryRun {
		return err
	}
	return u.remember()
}

func (u *upgrading) apply(ctx context.Context) error {
	var pending, finished []*machine
	for _, m := range u.machines {
		switch {
		case m.steps == nil:
			m.done, finished = true, append(finished, m)
			u.sayf(m, "%s runs %s already", m.facts.Name, m.facts.Running.Version)
		case u.DryRun:
			u.sayf(m, "planned: %s", change(m))
		default:
			pending = append(pending, m)
		}
	}
	for len(pending) > 0 {
		m := pending[0]
		before, err := u.await(ctx, 0, func(v view) error {
			m = v.next(pending)
			for _, earlier := range finished { // also of an earlier run, which may have stopped for it
				if err := v.well(earlier.facts, v); err != nil {
					return err
				}
			}
			return v.mayRestart(m.facts.NodeID)
		})
		if err == nil {
			err = u.upgrade(ctx, m, before)
		}
		if m.err = err; err != nil {
			return u.failure(fmt.Sprintf("the upgrade has stopped, with %d of %s done", len(finished), words.Count(len(u.machines), "node")))
		}
		m.done, finished = true, append(finished, m)
		pending = slices.DeleteFunc(pending, func(m *machine) bool { return m.done })
	}
	return nil
}

func change(m *machine) string {
	f := m.facts
	return fmt.Sprintf("%s from %s to %s: %s", f.Name, cmp.Or(f.Running, f.Installed).Version, f.Offered.Version, describe(m.steps))
}

func (u *upgrading) upgrade(ctx context.Context, m *machine, before view) error {
	u.sayf(m, "%s", change(m))
	if _, err := m.call(Request{Op: OpUpgrade, Steps: m.steps}); err != nil {
		return err
	}
	if _, err := u.await(ctx, steadyFor, func(v view) error { return v.well(m.facts, before) }); err != nil {
		return Failf("see isonomia status --all; run the same command again to continue with the other nodes", "node %s runs the new version, but %s", m.facts.Name, Explain(err).Message)
	}
	u.sayf(m, "%s is well", m.facts.Name)
	return nil
}

// await returns once the cluster has had a leader, and good has accepted it, for a time without a break.
func (u *upgrading) await(ctx context.Context, steady time.Duration, good func(view) error) (v view, err error) {
	var since time.Time
	last := errors.New("the cluster answers too slowly")
	if wait.Retry(ctx, u.opts.Timeout+steady, pollEvery, func() bool {
		if v, err = u.look(ctx); err == nil {
			err = good(v)
		}
		if err != nil {
			since, last = time.Time{}, err
			return false
		}
		since = cmp.Or(since, time.Now())
		return time.Since(since) >= steady
	}) {
		return v, nil
	}
	return v, last
}

func (u *upgrading) look(ctx context.Context) (view, error) {
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	overview, err := u.Client.Overview(ctx, true)
	if err != nil && Explain(err).Code == api.CodeNotFound { // 85000fe lists no problems
		_, err = u.Client.Status(ctx, "", true)
	}
	if err != nil {
		return view{}, err
	}
	all, err := u.Client.Members(ctx)
	return view{all.Members, overview.Problems}, err
}
