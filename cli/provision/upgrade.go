package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/text/words"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// UpgradeOptions are the arguments of Upgrade.
type UpgradeOptions struct {
	Options
	SSHOptions     []string // ssh options that replace the remembered ones
	AllowDowngrade bool
	Timeout        time.Duration // how long to wait for a healthy cluster, before and after each node
}

const (
	minHealthyTimeAfterUpgrade = 2 * time.Second // how long an upgraded node must stay healthy before the next is upgraded
	clusterQueryTimeout        = 5 * time.Second // short, because the queried manager may be the one that is restarting
)

type upgradeRun struct {
	commandRun
	opts UpgradeOptions
}

// Upgrade installs the source's program on the targets, or on all members, one node at a time. It stops at the first problem.
func Upgrade(ctx context.Context, o UpgradeOptions) (Report, error) {
	u := &upgradeRun{Options: o.Options, opts: o}
	err := u.planUpgradeSteps(ctx)
	if err == nil {
		err = u.upgradeAllNodes(ctx)
	}
	return u.closeAndBuildReport(ctx, err)
}

func (u *upgradeRun) planUpgradeSteps(ctx context.Context) (err error) {
	if u.known, err = readKnownMachines(u.Dir); err != nil {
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
	if u.Targets, err = resolveUpgradeTargets(u.Targets, u.opts.SSHOptions, all.Members, u.known.Nodes); err != nil {
		return err
	}
	if err := u.connectAndInspectMachines(ctx, false); err != nil {
		return err
	}
	for _, m := range u.machines {
		m.steps, m.err = upgradeSteps(m, clusterInfo{entrance.Cluster, all.Members}, u.opts.AllowDowngrade)
	}
	if err := u.combinedError(unchangedOutcome); err != nil || u.DryRun {
		return err
	}
	return u.saveKnownMachines()
}

func (u *upgradeRun) upgradeAllNodes(ctx context.Context) error {
	var pending, finished []*machine
	for _, m := range u.machines {
		switch {
		case m.steps == nil:
			m.done, finished = true, append(finished, m)
			u.printProgressf(m, "%s runs %s already", m.facts.Name, m.facts.Running.Version)
		case u.DryRun:
			u.printProgressf(m, "planned: %s", describeUpgrade(m))
		default:
			pending = append(pending, m)
		}
	}
	for len(pending) > 0 {
		m := pending[0]
		before, err := u.waitUntilClusterIsStable(ctx, 0, func(v clusterView) error {
			m = v.nextToUpgrade(pending)
			for _, earlier := range finished { // also check nodes upgraded by an earlier run of this command, which may have stopped because one of them was unhealthy
				if err := v.checkHealthyAfterUpgrade(earlier.facts, v); err != nil {
					return err
				}
			}
			return v.checkRestartKeepsQuorum(m.facts.NodeID)
		})
		if err == nil {
			err = u.upgradeNode(ctx, m, before)
		}
		if m.err = err; err != nil {
			return u.combinedError(fmt.Sprintf("the upgrade has stopped, with %d of %s done", len(finished), words.Count(len(u.machines), "node")))
		}
		m.done, finished = true, append(finished, m)
		pending = slices.DeleteFunc(pending, func(m *machine) bool { return m.done })
	}
	return nil
}

func describeUpgrade(m *machine) string {
	f := m.facts
	return fmt.Sprintf("%s from %s to %s: %s", f.Name, cmp.Or(f.Running, f.Installed).Version, f.Offered.Version, describeSteps(m.steps))
}

func (u *upgradeRun) upgradeNode(ctx context.Context, m *machine, before clusterView) error {
	u.printProgressf(m, "%s", describeUpgrade(m))
	if _, err := m.callInstaller(Request{Op: OpUpgrade, Steps: m.steps}); err != nil {
		return err
	}
	if _, err := u.waitUntilClusterIsStable(ctx, minHealthyTimeAfterUpgrade, func(v clusterView) error { return v.checkHealthyAfterUpgrade(m.facts, before) }); err != nil {
		return Failf("see isonomia status --all; run the same command again to continue with the other nodes", "node %s runs the new version, but %s", m.facts.Name, Explain(err).Message)
	}
	u.printProgressf(m, "%s is well", m.facts.Name)
	return nil
}

// waitUntilClusterIsStable polls the cluster until, for the whole duration steady, it has had a leader and the callback good has returned nil.
func (u *upgradeRun) waitUntilClusterIsStable(ctx context.Context, steady time.Duration, good func(clusterView) error) (v clusterView, err error) {
	var since time.Time
	last := errors.New("the cluster answers too slowly")
	if wait.Retry(ctx, u.opts.Timeout+steady, pollInterval, func() bool {
		if v, err = u.fetchClusterView(ctx); err == nil {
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

func (u *upgradeRun) fetchClusterView(ctx context.Context) (clusterView, error) {
	ctx, cancel := context.WithTimeout(ctx, clusterQueryTimeout)
	defer cancel()
	overview, err := u.Client.Overview(ctx, true)
	if err != nil {
		return clusterView{}, err
	}
	all, err := u.Client.Members(ctx)
	return clusterView{all.Members, overview.Problems}, err
}
