package content

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// References come from a State that is no older than the leader's: a node that lags or is cut off collects nothing.
// There is no list of things to remove. Each round looks at everything again, and so finishes an interrupted one.

// Grace is how long a tree is kept after it was last stored, requested or referenced.
const Grace = 2 * time.Hour

const (
	collectEvery = 5 * time.Minute
	collectLate  = time.Hour // between two looks at all objects when what is referred to has not changed
	asidePrefix  = ".gc-"    // of the name of a package's directory that is being removed
)

// collector remembers between rounds what was referred to lately. It belongs to one goroutine.
type collector struct {
	*Store
	grace time.Duration
	now   func() time.Time

	trees, dirs map[string]time.Time // when last referred to, or first seen
	kept        []string             // trees that the last collection of objects kept
	last        time.Time            // when that was
}

func (c *Store) newCollector() *collector {
	return &collector{Store: c, grace: Grace, now: time.Now, trees: map[string]time.Time{}, dirs: map[string]time.Time{}}
}

func (c *Store) collect(ctx context.Context) {
	rounds := c.newCollector()
	for ctx.Err() == nil {
		wait.For(ctx, collectEvery)
		if err := rounds.round(ctx); err != nil && ctx.Err() == nil {
			c.cfg.Log.Warn("deleting unused packages failed", "err", err)
		}
	}
}

func (c *Store) newestState(ctx context.Context) (*state.State, error) {
	reading, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	s, err := c.cfg.Replica.Read(reading)
	if err != nil {
		return nil, fmt.Errorf("cannot determine which packages and snapshots are still in use: %w", err)
	}
	return s, nil
}

// round removes what nothing has referred to for the grace time.
func (c *collector) round(ctx context.Context) error {
	s, err := c.newestState(ctx)
	if err != nil {
		return err
	}
	if err := c.collectDirs(s); err != nil {
		return err
	}
	return c.collectObjects(ctx, s)
}

// referred returns the trees that State refers to.
func referred(s *state.State) map[string]bool {
	trees := needed(s)
	maps.Copy(trees, buildOutputs(s))
	return trees
}

func buildOutputs(s *state.State) map[string]bool {
	trees := map[string]bool{}
	for _, b := range s.Builds.All() {
		trees[b.Output] = true
	}
	return trees
}

// needed returns the trees that must be kept: snapshots and packages. Packages count if they
// are of a kept generation, of an intent that a rollback can compose again, or of a deployment under way.
func needed(s *state.State) map[string]bool {
	trees := neededPackages(s)
	for _, snap := range s.Snapshots.All() {
		trees[snap.ID], trees[snap.Facts] = true, true
	}
	for _, c := range s.Custody.All() {
		trees[c.Snapshot] = true
	}
	delete(trees, "")
	return trees
}

func neededPackages(s *state.State) map[string]bool {
	trees := map[string]bool{}
	for _, inst := range s.Specs.All() {
		addPackages(trees, inst.Spec)
	}
	for _, inst := range s.Instances.All() {
		addPackages(trees, inst.Spec)
	}
	for inst := range s.OpenOneOffs("") {
		addPackages(trees, inst.Spec)
	}
	packages := func(m map[string]string) {
		for _, tree := range m {
			trees[tree] = true
		}
	}
	for _, in := range s.Intents.All() {
		packages(in.Packages)
	}
	for _, k := range s.Tasks.All() {
		if k.Import != nil {
			for _, tree := range k.Import.Packages {
				trees[tree] = true
			}
		}
	}
	for _, m := range s.Mounts.All() {
		trees[m.Package] = true
	}
	for _, record := range s.DataRecords.All() {
		for _, r := range record.Last {
			if r.Spec.Launch.Image && s.Custody.Has(r.CustodyKey()) { // only its image says at which paths the service had its own data
				addPackages(trees, r.Spec)
			}
		}
	}
	for _, p := range s.Pending.All() {
		for _, part := range p.Parts {
			packages(part.Packages)
			for _, inst := range part.Added {
				addPackages(trees, inst.Spec)
			}
		}
	}
	return trees
}

// addPackages adds the packages that an instance needs.
func addPackages(to map[string]bool, spec state.Spec) {
	for _, id := range spec.Packages() {
		to[id] = true
	}
}

// referredOn returns the packages that a node needs laid out: those of its own instances in all generations that are kept.
func referredOn(s *state.State, node string) map[string]bool {
	pkgs := map[string]bool{}
	for _, inst := range s.Specs.Prefix(node + "/") {
		addPackages(pkgs, inst.Spec)
	}
	for inst := range s.InstancesAndReplicasOn(node) {
		addPackages(pkgs, inst.Spec)
	}
	return pkgs
}

// refresh updates seen for the referenced trees, and returns the trees that have been unreferenced for the grace time.
func refresh(seen map[string]time.Time, referred map[string]bool, now time.Time, grace time.Duration) (expired []string) {
	for tree := range referred {
		seen[tree] = now
	}
	for tree, at := range seen {
		if !referred[tree] && now.Sub(at) >= grace {
			expired = append(expired, tree)
		}
	}
	slices.Sort(expired)
	return expired
}

// collectDirs removes directories of packages. The grace time of one that was never referred to begins when it is first seen.
func (c *collector) collectDirs(s *state.State) error {
	pkgs, err := c.laidOut()
	if err != nil {
		return err
	}
	for _, pkg := range pkgs {
		if _, known := c.dirs[pkg]; !known {
			c.dirs[pkg] = c.now()
		}
	}
	for _, pkg := range refresh(c.dirs, referredOn(s, c.cfg.Node), c.now(), c.grace) {
		delete(c.dirs, pkg)
		if _, err := c.removeUnless(pkg, referredOn); err != nil {
			return fmt.Errorf("remove package %.12s: %w", pkg, err)
		}
	}
	return c.unpacked.Collect()
}

// laidOut returns the packages that have a directory here.
func (c *Store) laidOut() ([]string, error) {
	entries, err := os.ReadDir(c.cfg.Dir)
	if err != nil {
		return nil, fmt.Errorf("list packages: %w", err)
	}
	var pkgs []string
	for _, e := range entries {
		if _, err := snapshotstore.ParseID(e.Name()); err == nil && e.IsDir() {
			pkgs = append(pkgs, e.Name())
		}
	}
	return pkgs, nil
}

// removeUnless takes the directory of a package away unless it is among the wanted ones by now. It vanishes by rename, so that nothing
// ever runs from a part of it.
func (c *Store) removeUnless(pkg string, wanted func(s *state.State, node string) map[string]bool) (gone bool, err error) {
	defer c.dirLocks.Lock(pkg)()
	aside := filepath.Join(c.cfg.Dir, asidePrefix+pkg)
	if err := durable.RemoveAll(aside); err != nil {
		return false, err
	}
	inUse := func() bool { return wanted(c.cfg.Replica.State(), c.cfg.Node)[pkg] }
	if gone, err := c.cfg.Move(pkg, aside, inUse); err != nil || !gone {
		return false, err
	}
	c.cfg.Log.Info("removing a package that is no longer used", "package", pkg)
	return true, cmp.Or(durable.RemoveAll(aside), c.cfg.Objects.RemoveTree(c.path(pkg))) // only the package's marker file is left
}

// sweep removes half-made and half-removed packages from a directory.
func sweep(dir string) error {
	left, err := filepath.Glob(filepath.Join(dir, asidePrefix+"*"))
	if err != nil {
		return err
	}
	for _, d := range left {
		if err := durable.RemoveAll(d); err != nil {
			return err
		}
	}
	if err := snapshotstore.RemoveUnfinished(dir); err != nil {
		return err
	}
	return sweepMarkers(dir)
}

// sweepMarkers removes the markers of directories that are no more.
func sweepMarkers(dir string) error {
	markers, err := filepath.Glob(filepath.Join(dir, ".*.complete"))
	if err != nil {
		return err
	}
	for _, m := range markers {
		pkg := strings.TrimSuffix(strings.TrimPrefix(filepath.Base(m), "."), ".complete")
		if _, err := os.Lstat(filepath.Join(dir, pkg)); errors.Is(err, fs.ErrNotExist) {
			if err := os.Remove(m); err != nil {
				return err
			}
		}
	}
	return nil
}

// collectObjects removes the objects of trees that nothing has referred to for the grace time. The store itself spares what was
// put or asked for in that time. Looking at all objects is not free, so it is done when the references changed, and once an hour.
func (c *collector) collectObjects(ctx context.Context, s *state.State) error {
	for _, tree := range refresh(c.trees, referred(s), c.now(), c.grace) {
		delete(c.trees, tree)
	}
	keep := slices.Sorted(maps.Keys(c.trees))
	if slices.Equal(keep, c.kept) && c.now().Sub(c.last) < collectLate {
		return nil
	}
	removed, bytes, err := c.cfg.Objects.Collect(ctx, snapshotstore.ValidIDs(keep))
	if err != nil {
		return err
	}
	c.kept, c.last = keep, c.now()
	if removed > 0 {
		c.cfg.Log.Info("deleted unused objects from the package store", "objects", removed, "bytes", bytes)
	}
	return nil
}
