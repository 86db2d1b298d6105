package process

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"syscall"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/image/firststart"
	"github.com/isonomia-mesh/isonomia/activate/image/volumes"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/internal/locks"
)

// signalStatusBase is what a shell adds to the number of a signal to make an exit status.
const signalStatusBase = 128

// volumeLocks has one lock per service data directory, for jobs and processes. A launch holds its locks until the program has been started.
var volumeLocks locks.ByName

// volumeStateDirs returns the sorted data directories of the services that may hold volumes of an instance.
func volumeStateDirs(in activate.Instance) []volumes.StateDir {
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
	for _, dir := range volumeStateDirs(in) {
		held = append(held, volumeLocks.Lock(string(dir)))
	}
	return func() {
		for _, release := range held {
			release()
		}
	}
}

// CutOff returns the directories into which the files of the instance's volumes were moved after an interrupted first start.
func CutOff(in activate.Instance) (dirs []string) {
	for _, dir := range volumeStateDirs(in) {
		dirs = append(dirs, firststart.SetAside(dir)...)
	}
	return dirs
}

// forEachUninitializedVolume calls visit for each writable volume of the instance on which no program has become ready yet.
func forEachUninitializedVolume(in activate.Instance, visit func(firststart.Volume, firststart.Note) error) error {
	if !in.Spec.Launch.Image {
		return nil
	}
	c, err := ImageConfig(in.Package)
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

// beginVolumeInitialization records this program run in each new volume, after moving aside the files of earlier runs that were interrupted.
func (m *Module) beginVolumeInitialization(ctx context.Context, in activate.Instance, start string) error {
	if !in.Spec.Launch.Image {
		return nil
	}
	if err := m.resetInterruptedVolumes(ctx, in, isReplacedBy(in)); err != nil {
		return err
	}
	return forEachUninitializedVolume(in, func(v firststart.Volume, n firststart.Note) error {
		if !n.HasWriters() && n.Package == "" && volumes.HasFiles(v.Dir(), ".") {
			return v.Forget() // the files were put there by hand
		}
		if reset, err := m.resetVolumeIfInterrupted(ctx, v, n, isReplacedBy(in)); err != nil {
			return err
		} else if reset {
			n.Starts, n.Exited = nil, nil
		}
		n.Starts = append(n.Starts, start)
		return v.Write(n)
	})
}

// containerKey identifies a container and its replacements in Note.Exited.
func containerKey(in activate.Instance) string { return fmt.Sprintf("%s/%d", in.Service, in.Index) }

// abandonRule reports whether the files of the containers that have exited by themselves are to be set aside.
type abandonRule func(firststart.Note) bool

// isReplacedBy abandons the files of a container that in replaces, because a corrected deployment must initialize the volume again.
func isReplacedBy(in activate.Instance) abandonRule {
	return func(n firststart.Note) bool {
		layer, hasExited := n.Exited[containerKey(in)]
		return hasExited && layer != in.Spec.Launch.Container.Layer
	}
}

// noteOwnExit lets a Compose container that has exited by itself find its files when it is restarted, as under Docker. Some programs write
// their configuration and exit. A shell or an init reports a killed child with its own exit code, so that counts as an interruption too.
// So does the exit of a database, which would otherwise become healthy with half of its init scripts applied.
func noteOwnExit(in activate.Instance, start string, e keeper.Exit) error {
	signal := syscall.Signal(exit(e).Status() - signalStatusBase)
	if _, isDatabase := DatabaseOf(in); isDatabase || !in.Spec.OfCompose || e.Stopped || e.Unleased || e.OutOfMemory || signal == syscall.SIGKILL || signal == syscall.SIGTERM {
		return nil
	}
	defer lockVolumes(in)()
	return forEachUninitializedVolume(in, func(v firststart.Volume, n firststart.Note) error {
		i := slices.Index(n.Starts, start)
		if i < 0 {
			return nil
		}
		if n.Exited == nil {
			n.Exited = map[string]string{}
		}
		n.Starts, n.Exited[containerKey(in)] = slices.Delete(n.Starts, i, i+1), in.Spec.Launch.Container.Layer
		return v.Write(n)
	})
}

func (m *Module) resetVolumeIfInterrupted(ctx context.Context, v firststart.Volume, n firststart.Note, abandons abandonRule) (reset bool, err error) {
	for _, id := range n.Starts {
		list, err := m.keeper.ListBelow(ctx, id)
		if err != nil || slices.ContainsFunc(list, func(s keeper.Status) bool { return s.ID == id && s.State != keeper.Exited }) {
			return false, err
		}
	}
	if len(n.Starts) == 0 && !abandons(n) {
		return false, nil
	}
	return true, v.Reset(n)
}

// resetInterruptedVolumes sets aside a service's own volumes whose first start was interrupted, even if they are no longer mounted.
func (m *Module) resetInterruptedVolumes(ctx context.Context, in activate.Instance, abandons abandonRule) error {
	noted, err := firststart.Noted(volumes.StateDir(in.StateDir))
	for _, v := range noted {
		n, failed := v.Note()
		if n != nil {
			_, failed = m.resetVolumeIfInterrupted(ctx, v, *n, abandons)
		}
		err = errors.Join(err, failed)
	}
	return err
}

// endVolumeInitialization marks the new volumes as initialized if the program is ready or has succeeded. It returns outcome, or its own error.
func endVolumeInitialization(in activate.Instance, outcome error) error {
	exited := new(activate.ExitedError)
	if outcome != nil && (!errors.As(outcome, &exited) || exited.Exit.Code != 0 || exited.Exit.Signal != 0) {
		return outcome
	}
	defer lockVolumes(in)()
	err := forEachUninitializedVolume(in, func(v firststart.Volume, n firststart.Note) error {
		if in.Type == JobType && v.Own == "" && len(n.Starts) <= 1 {
			if entries, err := os.ReadDir(v.Dir()); err == nil && len(entries) == 0 { // the job left the volume empty, so a later start will initialize it
				n.Starts, n.Exited = nil, nil
				return v.Write(n)
			}
		}
		return v.Complete()
	})
	if err == nil {
		err = markLayerInitialized(in)
	}
	return cmp.Or(err, outcome)
}

// KeepNewVolumes makes the new volumes of an instance permanent although its program has not been ready. The agent calls it before
// such a program gets clients, because a later start must find what those clients have written.
func KeepNewVolumes(in activate.Instance) error { return endVolumeInitialization(in, nil) }

// checkVolumesInitialized fails if a volume is still new. It protects starts that bypass the agent, which alone can confirm a first start.
func checkVolumesInitialized(in activate.Instance) error {
	return forEachUninitializedVolume(in, func(firststart.Volume, firststart.Note) error { return errors.New("it is new") })
}

// makeVolumesKeepWrites keeps a later start from resetting a volume in which a person has worked, for example to mend the cause of a failed first
// start. A new volume that nothing has written to stays new, because the next start takes the files that it finds there for put there by hand.
func makeVolumesKeepWrites(in activate.Instance) error {
	return forEachUninitializedVolume(in, func(v firststart.Volume, n firststart.Note) error {
		if !n.HasWriters() && n.Package == "" {
			return nil
		}
		return v.Complete()
	})
}
