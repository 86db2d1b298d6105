package process

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/internal/firststart"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/internal/image/volumes"
	"github.com/isonomia-mesh/isonomia/internal/locks"
)

// volumeLocks are by state directory, for jobs and processes alike. A launch holds them until the keeper knows its program.
var volumeLocks locks.ByName

// holdersOf returns the state directories that may have volumes of an instance, sorted.
func holdersOf(in activate.Instance) []volumes.StateDir {
	if !in.Spec.Launch.Image {
		return nil
	}
	dirs := []volumes.StateDir{volumes.StateDir(in.StateDir)}
	for _, b := range in.Spec.Launch.Binds.List() {
		dirs = append(dirs, dirs[0].Holder(b))
	}
	slices.Sort(dirs)
	return slices.Compact(dirs)
}

func lockVolumes(in activate.Instance) (unlock func()) {
	var held []func()
	for _, dir := range holdersOf(in) {
		held = append(held, volumeLocks.Lock(string(dir)))
	}
	return func() {
		for _, release := range held {
			release()
		}
	}
}

// CutOff returns the directories with the files that unfinished first starts have left in an instance's volumes.
func CutOff(in activate.Instance) (dirs []string) {
	for _, dir := range holdersOf(in) {
		dirs = append(dirs, firststart.SetAside(dir)...)
	}
	return dirs
}

// eachNewVolume visits the volumes to which an instance may write, and on which no program has been ready.
func eachNewVolume(in activate.Instance, visit func(firststart.Volume, firststart.Note) error) error {
	if !in.Spec.Launch.Image {
		return nil
	}
	c, err := readImage(in.Package)
	if err != nil {
		return err
	}
	seen := map[firststart.Volume]bool{}
	for _, v := range volumesOf(in, c) {
		note, err := v.stored.Note()
		if note == nil && err == nil && v.Own != "" && !v.stored.In.Exists(v.Own) {
			note = &firststart.Note{}
		}
		if note != nil && !v.ReadOnly && !seen[v.stored] {
			seen[v.stored], err = true, visit(v.stored, *note)
		}
		if err != nil {
			return fmt.Errorf("volume %s: %w", v.At, err)
		}
	}
	return nil
}

// beginFirstStart notes a start in the new volumes, after it has cleared them of what dead programs have left.
func (m *Module) beginFirstStart(ctx context.Context, in activate.Instance, start string) error {
	if !in.Spec.Launch.Image {
		return nil
	}
	if err := m.resetOwn(ctx, in); err != nil {
		return err
	}
	return eachNewVolume(in, func(v firststart.Volume, n firststart.Note) error {
		if len(n.Starts) == 0 && n.Package == "" && volumes.HasFiles(v.Dir(), ".") {
			return v.Forget() // a person has put them there
		}
		if reset, err := m.resetIfCutOff(ctx, v, n); err != nil {
			return err
		} else if reset {
			n.Starts = nil
		}
		n.Starts = append(n.Starts, start)
		return v.Write(n)
	})
}

func (m *Module) resetIfCutOff(ctx context.Context, v firststart.Volume, n firststart.Note) (reset bool, err error) {
	for _, id := range n.Starts {
		list, err := m.keeper.ListBelow(ctx, id)
		if err != nil || slices.ContainsFunc(list, func(s keeper.Status) bool { return s.ID == id && s.State != keeper.Exited }) {
			return false, err
		}
	}
	if len(n.Starts) == 0 {
		return false, nil
	}
	return true, v.Reset(n)
}

// resetOwn sets aside a service's own volumes whose first start was cut off, also those that it no longer mounts.
func (m *Module) resetOwn(ctx context.Context, in activate.Instance) error {
	noted, err := firststart.Noted(volumes.StateDir(in.StateDir))
	for _, v := range noted {
		n, failed := v.Note()
		if n != nil {
			_, failed = m.resetIfCutOff(ctx, v, *n)
		}
		err = errors.Join(err, failed)
	}
	return err
}

// endFirstStart completes the new volumes if a program is ready or has succeeded. It returns outcome, or its own error.
func endFirstStart(in activate.Instance, outcome error) error {
	exited := new(activate.ExitedError)
	if outcome != nil && (!errors.As(outcome, &exited) || exited.Exit.Code != 0 || exited.Exit.Signal != 0) {
		return outcome
	}
	defer lockVolumes(in)()
	err := eachNewVolume(in, func(v firststart.Volume, n firststart.Note) error {
		if in.Type == JobType && v.Own == "" && len(n.Starts) <= 1 {
			if entries, err := os.ReadDir(v.Dir()); err == nil && len(entries) == 0 { // the start that fills it is still to come
				n.Starts = nil
				return v.Write(n)
			}
		}
		return v.Complete()
	})
	if err != nil {
		return err
	}
	return outcome
}

// KeepNewVolumes makes the new volumes of an instance permanent although its program has not been ready. The agent calls it before
// such a program gets clients, because a later start must find what those clients have written.
func KeepNewVolumes(in activate.Instance) error { return endFirstStart(in, nil) }

// refuseFirstStart is for a start without the agent, which alone could tell that it has succeeded.
func refuseFirstStart(in activate.Instance) error {
	return eachNewVolume(in, func(firststart.Volume, firststart.Note) error { return errors.New("it is new") })
}
