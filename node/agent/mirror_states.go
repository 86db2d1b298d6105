package agent

import (
	"errors"
	"os"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/activate/registry"
	"github.com/isonomia-mesh/isonomia/activate/statedir"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Marks stay on their node, and a mirror does not. So they count only while it stays mounted, and the disk says which states it has.

// forgetMirrored removes the marks from the last stay of a system's mirror.
func (i *instances) forgetMirrored(system string) {
	for _, m := range i.modules {
		if err := registry.Open(i.dir.module(m.typ)).ForgetIn(i.dir.mirrored(system, "")); err != nil {
			i.cfg.Log.Warn("removing old marks", "system", system, "type", m.typ, "err", err)
		}
	}
}

var errOutOfReach = errors.New("its mirror holds all writes, or is not mounted; see isonomia status")

// isOutOfReach reports whether r's state lies on a mirror that is not mounted here, or whose writes are held.
func (i *instances) isOutOfReach(r state.InstanceSpec) bool {
	return r.OnMirror() && !i.replication.Usable(r.System)
}

// mirroredNames returns the names in the directory of a mirror's states; none if that is out of reach.
func (i *instances) mirroredNames(system string) (names []string) {
	if _, err := os.Lstat(i.dir.server(state.MirrorKey(system))); err != nil || !i.replication.Usable(system) {
		return nil
	}
	entries, _ := os.ReadDir(i.dir.mirrored(system, "")) // it may have left since
	for _, e := range entries {
		names = append(names, e.Name())
	}
	return names
}

// ownersOfStates is statesByOwner, with the states on mirrors.
func (i *instances) ownersOfStates() (map[int][]stateName, error) {
	owned := statesByOwner(i.dir)
	systems, _ := os.ReadDir(i.dir.state("", ""))
	for _, system := range systems {
		for _, name := range i.mirroredNames(system.Name()) {
			if o, _ := statedir.OwnerAt(i.dir.mirrored(system.Name(), name)); o != nil {
				owned[o.UID] = append(owned[o.UID], stateName{system.Name(), filepath.Join(types.MirroredStates, name)})
			}
		}
	}
	return owned, nil
}
