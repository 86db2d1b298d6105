package compose

import (
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// mountsNullDevice takes a bind mount of /dev/null, which hides a file or discards a log, as a device. It reports whether it has
// done so. A service that is deployed with a mount at that path keeps the mount until the service changes.
func (t *translator) mountsNullDevice(s *service, m mount) bool {
	device, ok := rights.ParseDevice(m.Source + ":" + m.Target)
	if !ok || device.From != "/dev/null" || !t.project.WritableFiles || s.isReplicatedPostgres() {
		return false
	}
	if t.project.deployed.hasMountAt(s.name, m.Target) && !t.shouldApplyOptional(s, func(api.ContainerRights) bool { return true }) {
		return false
	}
	s.devices = append(s.devices, device.String())
	return true
}
