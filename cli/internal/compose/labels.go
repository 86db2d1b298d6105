package compose

import "github.com/isonomia-mesh/isonomia/internal/text/label"

// labels returns what the Compose file calls each volume and mount, by its name in the model.
func (t *translator) labels() map[string]string {
	labels := map[string]string{}
	for name, s := range t.stores {
		if s.path == "" {
			labels[name] = label.Volume(s.at[len(s.at)-1]) // its key under volumes
		} else {
			labels[name] = label.Mount(t.relative(s.path))
		}
	}
	return labels
}
