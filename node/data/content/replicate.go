package content

import (
	"context"
	"fmt"
	"iter"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/monitor/disk"
	"github.com/isonomia-mesh/isonomia/node/rpc"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

const (
	copies       = 2                      // nodes that have a package before a generation that needs it is made; the voters follow soon
	probeTimeout = 300 * time.Millisecond // a node that takes longer is tried last
	holdEvery    = 5 * time.Second        // how often a voter looks for packages that it should have
	holdLate     = 10 * time.Minute       // at most between two tries to fetch one
)

// ReplicateFor copies the packages of a system to a second manager, if the cluster has one, so that they survive the loss of this node. A worker gets
// only the packages of its own services, because mounted files may hold passwords.
func (c *Store) ReplicateFor(ctx context.Context, system string, pkgs []string) error {
	var here []string
	for _, pkg := range slices.Compact(slices.Sorted(slices.Values(pkgs))) {
		id, err := snapshotstore.ParseID(pkg)
		if err != nil {
			return &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("%q is not a package id", pkg)}
		}
		isHere, err := c.FetchToDeploy(ctx, system, id.String())
		if err != nil {
			return &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("package %.12s is not on this node and cannot be fetched from another: %v", pkg, err), Hint: "Deploy again: that uploads the missing files. Packages of old generations are deleted when a disk is nearly full."}
		}
		if isHere {
			here = append(here, pkg)
		}
	}
	if len(here) == 0 {
		return nil
	}
	c.uploads.pinTrees(here, time.Now())
	return c.copyToOthers(ctx, system, here, copies-1)
}

// FetchToDeploy is Fetch for a package of a new deployment. On a full disk it does without a package that the system has already, because the
// deployment may be the one that frees space.
func (c *Store) FetchToDeploy(ctx context.Context, system, pkg string) (isHere bool, err error) {
	if err = c.Fetch(ctx, pkg); !disk.IsFull(err) {
		return err == nil, err
	}
	s := c.cfg.Replica.State()
	deployed, _ := s.Intent(system, s.Systems.At(system).Intent)
	if slices.Contains(slices.Collect(maps.Values(deployed.Packages)), pkg) {
		return false, nil
	}
	return false, err
}

// copyToOthers asks other managers, the leader first, to hold trees, until enough do.
func (c *Store) copyToOthers(ctx context.Context, system string, trees []string, want int) error {
	s := c.cfg.Replica.State()
	var last error
	holders := slices.DeleteFunc(c.holders(s), func(id string) bool { return !s.Nodes.At(id).Accepts(system) })
	for node := range answering(ctx, holders, c.cfg.Probe) {
		err := c.AskToHold(ctx, node, trees)
		if err == nil {
			if want--; want == 0 {
				return nil
			}
			continue
		}
		c.cfg.Log.Warn("copying packages to another node failed", "to", s.NodeName(node), "err", err)
		last = err
	}
	if last != nil {
		return &api.Error{Code: api.CodeUnreachable, Message: "no other manager could store a copy of the packages: " + last.Error(),
			Hint: "See isonomia members. A package that only one node has would be lost if that node fails."}
	}
	return nil
}

// AskToHold has a node fetch trees, and returns when that node has them on disk.
func (c *Store) AskToHold(ctx context.Context, node string, trees []string) error {
	ctx, cancel := context.WithCancelCause(ctx)
	var attending sync.WaitGroup
	defer attending.Wait()
	defer cancel(nil)
	attending.Go(func() { cancel(c.keepAvailableForFetch(ctx, node, trees)) })
	c.permits.ask(node, trees)
	_, err := rpc.Ask(ctx, rpc.Hold, c.cfg.Peers, node, rpc.Text(strings.Join(trees, "\n")))
	return err
}

// holders returns the other managers that are up and not sick, the leader first.
func (c *Store) holders(s *state.State) []string {
	leader := c.cfg.Replica.Leader()
	var ids []string
	for id, node := range s.Nodes.All() {
		if id != c.cfg.Node && node.Server && !node.Down && !node.Left && node.Sick == "" {
			ids = append(ids, id)
		}
	}
	if i := slices.Index(ids, leader); i > 0 {
		ids = slices.Insert(slices.Delete(ids, i, i+1), 0, leader)
	}
	return ids
}

// answering yields nodes; those that do not answer a probe come last, for a node that has just died is not down in
// State yet. Each is probed when its turn comes, so a caller that needs one node probes one.
func answering(ctx context.Context, nodes []string, probe func(context.Context, string) error) iter.Seq[string] {
	return func(yield func(string) bool) {
		var silent []string
		for _, node := range nodes {
			try, cancel := context.WithTimeout(ctx, probeTimeout)
			err := probe(try, node)
			cancel()
			if err != nil {
				silent = append(silent, node)
			} else if !yield(node) {
				return
			}
		}
		for _, node := range silent {
			if !yield(node) {
				return
			}
		}
	}
}

// holdDeployed makes this node, while it is a voter, hold the packages of everything that is deployed. So packages
// survive whatever the log survives, even if the nodes that run a service and the one that deployed it are lost at
// once.
func (c *Store) holdDeployed(ctx context.Context) {
	held, settled := holdings{}, uint64(0) // settled: index of the State of which everything is held
	for ctx.Err() == nil {
		wait.For(ctx, holdEvery)
		s := c.cfg.Replica.State()
		c.uploads.unpinCommittedTrees(s)
		if ctx.Err() != nil || s.Index == settled || !c.votes() {
			continue
		}
		if held = c.holdPackages(ctx, s, held, time.Now()); held.complete() {
			settled = s.Index
		}
	}
}

// holdings are the packages that a voter should hold.
type holdings map[string]holding

// holding is one package: held, or tried again at a time.
type holding struct {
	held  bool
	pause time.Duration
	next  time.Time
}

func (h holdings) complete() bool {
	for _, p := range h {
		if !p.held {
			return false
		}
	}
	return true
}

// holdPackages fetches the deployed packages that were not held before.
func (c *Store) holdPackages(ctx context.Context, s *state.State, before holdings, now time.Time) holdings {
	after := holdings{}
	for pkg := range deployed(s) {
		p := before[pkg]
		if !p.held && !now.Before(p.next) {
			err := c.Fetch(ctx, pkg)
			if p.held = err == nil; err != nil && ctx.Err() == nil {
				if p.pause == 0 {
					c.cfg.Log.Warn("cannot fetch a package that this node should store as a voting member", "package", pkg, "err", err)
				}
				p.pause = min(max(2*p.pause, holdEvery), holdLate)
				p.next = now.Add(p.pause)
			}
		}
		after[pkg] = p
	}
	return after
}

// deployed returns the packages of all instances that are to run.
func deployed(s *state.State) map[string]bool {
	pkgs := map[string]bool{}
	for _, inst := range s.Instances.All() {
		if !inst.Obsolete {
			addPackages(pkgs, inst.Spec)
		}
	}
	return pkgs
}
