package compose

import (
	"github.com/isonomia-mesh/isonomia/activate/image/volumes"
	"github.com/isonomia-mesh/isonomia/node/api/message/label"
)

// volumeDisplayNames maps the model's name of each volume and mount, and of each service whose name had to change, to its name in the Compose file.
func (t *translator) volumeDisplayNames() map[string]string {
	labels := map[string]string{}
	for _, s := range t.services {
		if s.name != s.Name {
			labels[s.name] = s.Name
		}
	}
	for name, s := range t.stores {
		switch {
		case volumes.IsAnonymousName(name):
			labels[name] = label.Volume(s.data.Mounts[0].String())
		case s.data.HostPath.Path != "":
			labels[name] = label.Volume(s.data.HostPath.Path)
		case s.path == "":
			labels[name] = label.Volume(s.at[len(s.at)-1]) // the volume's key in the top-level volumes section
		default:
			labels[name] = label.Mount(t.displayPath(s.path))
		}
	}
	for _, service := range t.tree.all("service") {
		if name := hostPathOfBlock(service); name != "" {
			labels[service.label] = label.HostPath(name)
		}
	}
	return labels
}
