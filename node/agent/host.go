package agent

import (
	"context"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/activate/process"
)

// host gives the agent's loops access to processes and to the kernel's clock. Tests that run in virtual time replace it.
type host struct {
	keeper       hostKeeper
	boottime     func() time.Duration // the clock by which leases expire
	openModules  func(paths) modules
	sweepOneOffs func(ctx context.Context, spared []string) error
}

// hostKeeper is the part of the process supervisor's client (keeper.Client) that the agent's loops, leases and snapshots need.
type hostKeeper interface {
	addressKeeper
	Watch(ctx context.Context, id string, f func(keeper.Status) bool) error
	Callers(ctx context.Context, tell func(ports []int)) error
	Lives(ctx context.Context, boot string) (bool, error)
	Outdated(program string) bool
	Renew(context.Context, keeper.Lease) error
	CutLease(context.Context, keeper.Lease) error
	Extend(context.Context, keeper.Extensions) (until time.Duration, err error)
	Pause(ctx context.Context, id string, most time.Duration) error
}

func newRealHost(cfg Config) host {
	return host{
		keeper:       cfg.Keeper,
		boottime:     keeper.Boottime,
		openModules:  func(dir paths) modules { return openModules(dir, cfg.Keeper, cfg.Secrets, cfg.Log) },
		sweepOneOffs: process.NewOneOffs(cfg.Keeper, cfg.Log).Sweep,
	}
}
