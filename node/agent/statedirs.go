package agent

import (
	"os"
	"path/filepath"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// serverDirSeparator stands between service and type in the name of a replicated server's data directory. So a process that had the same service name
// before keeps its own files for a rollback.
const serverDirSeparator = "@"

// splitDataDirName splits the name of a data directory. typ is "" unless the directory belongs to a replicated server.
func splitDataDirName(name string) (service, typ string) {
	if service, typ, _ = strings.Cut(name, serverDirSeparator); types.Of(typ).Replicates {
		return service, typ
	}
	return name, ""
}

func (p paths) serviceDataDir(r state.InstanceSpec) string {
	if types.Of(r.Spec.Type).Replicates {
		return p.state(r.System, r.Service+serverDirSeparator+r.Spec.Type)
	}
	if r.OnMirror() {
		return p.mirroredDataDir(r.System, r.Service)
	}
	return p.state(r.System, r.Service)
}

// mirroredDataDir returns the data directory of a service on its system's mirror.
func (p paths) mirroredDataDir(system, service string) string {
	return filepath.Join(string(p), types.MirroredStatePath(system, service))
}

func (p paths) damagedMirrorsDir(system string) string {
	return filepath.Join(string(p), "damaged", system)
}

// mirrorStageDir is the directory on a mirror that holds the services' stages (working directories for dumps and loads). So a load is a rename, and
// an unfinished restore follows the disk to its next node.
const mirrorStageDir = ".stage"

// replicatedServerDir returns the data directory of the replicated server with the given key in State.Custody.
func (p paths) replicatedServerDir(component string) string {
	system, service, typ := state.SplitCustodyKey(component)
	return p.state(system, service+serverDirSeparator+typ)
}

// userOwnedPaths returns the parts of a data directory that a service's user may own, relative to the system's directory. A replicated server's
// directory belongs to the agent, so only its entries count.
func (p paths) userOwnedPaths(system, name string) (parts []string) {
	if _, typ := splitDataDirName(name); typ == "" {
		return []string{name}
	}
	entries, _ := os.ReadDir(p.state(system, name)) // the directory may have been deleted meanwhile
	for _, e := range entries {
		parts = append(parts, filepath.Join(name, e.Name()))
	}
	return parts
}

// ServiceOfState returns the service to which the data directory with this name belongs.
func ServiceOfState(name string) string {
	service, _ := splitDataDirName(name)
	return service
}

// HasFiles reports whether a service's data directory on this node contains files. If so, a new instance does not run beside the old one.
func (a *Agent) HasFiles(r state.InstanceSpec) bool { return a.instances.hasDataFiles(r) }

func (i *instances) hasDataFiles(r state.InstanceSpec) bool {
	entries, err := os.ReadDir(i.dir.state(r.System, r.Service))
	return err == nil && len(entries) > 0
}
