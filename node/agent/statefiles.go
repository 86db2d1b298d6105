package agent

import (
	"os"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// HasFiles reports whether the state directory of an instance's service has files on this node. A successor then does
// not run beside the instance.
func (a *Agent) HasFiles(r state.InstanceSpec) bool { return a.instances.hasFiles(r) }

func (i *instances) hasFiles(r state.InstanceSpec) bool {
	entries, err := os.ReadDir(i.dir.state(r.System, r.Service))
	return err == nil && len(entries) > 0
}
