package compose

import (
	"path"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/startup"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api/message/label"
)

// Each host path with data gets a volume with a fixed place. The volumes are derived from the containers of the finished model, because a partial
// deployment mixes new containers with deployed ones, and only the outermost of their paths counts.

const (
	hostPathVolumePrefix = "path-"
	keyHostPaths         = "host_paths"
	attributeHostPath    = "host_path"
)

// The values in x-isonomia.host_paths.
const (
	backUpHostPath = "backup" // whatever its size and name, and even if it is only read
	skipHostPath   = "skip"
)

var reversiblePathPattern = startup.LazyRegexp(`^(/[a-z0-9]+)+$`)

// hostPathVolumeName depends only on the path, and differs for any two paths.
func hostPathVolumeName(name string) string {
	slug := toValidModelName(hostPathVolumePrefix + name[1:])
	if reversiblePathPattern().MatchString(name) {
		return slug
	}
	return label.WithHashSuffix(slug, name)
}

func hostPathOfBlock(service *element) string {
	return strings.Join(service.child(attributeHostPath).texts(), "")
}

// readHostPathChoices validates x-isonomia.host_paths, and returns its values by cleaned path.
func (t *translator) readHostPathChoices() map[string]string {
	at, choices := t.defaults.at.withKeys(keyHostPaths), map[string]string{}
	given, isMapping := t.defaults.values[keyHostPaths].(map[string]any)
	if !isMapping && t.defaults.has(keyHostPaths) {
		t.addError(at, "Write host_paths: {/srv/media: backup, /srv/downloads: skip}.", "%s must be a mapping", keyHostPaths)
	}
	for _, name := range state.SortedKeys(given) {
		switch choice, _ := given[name].(string); {
		case choice != backUpHostPath && choice != skipHostPath:
			t.addError(at.withKeys(name), "Write backup to back the path up whatever its size, or skip to leave it out of snapshots and backups.", "%v is not a choice for a host path", given[name])
		case !t.project.mountsHostPath(path.Clean(name)):
			t.addError(at.withKeys(name), "Write the path as it is in the volumes of a service, before the colon.", "no service mounts the host path %s", name)
		default:
			choices[path.Clean(name)] = choice
		}
	}
	return choices
}

// mountsHostPath reports whether a service of any profile names a host path, directly or as the device of a volume.
func (p *Project) mountsHostPath(name string) bool {
	for _, v := range p.spec.Volumes {
		if device := v.DriverOpts["device"]; device != "" && rights.IsWithin(name, device) {
			return true
		}
	}
	for _, s := range slices.Concat(query.SortedValues(p.spec.AllServices()), p.scaledToZero) {
		for _, v := range s.Volumes {
			if path.Clean(v.Source) == name {
				return true
			}
		}
	}
	return false
}

// writeHostPathVolumes replaces the model's volumes for host paths with those that its containers need.
func (t *translator) writeHostPathVolumes() {
	t.tree.body = slices.DeleteFunc(t.tree.body, func(e *element) bool { return hostPathOfBlock(e) != "" })
	writers := map[string][]*element{}
	for _, service := range t.tree.all("service") {
		for _, text := range service.child("run").child("mounts").texts() {
			if m, ok := rights.ParseMount(text); ok && (!m.ReadOnly && rights.IsDataPath(m.From) || t.hostPathChoices[m.From] == backUpHostPath) {
				writers[m.From] = append(writers[m.From], service)
			}
		}
	}
	t.open = t.tree
	var saved, skipped []string
	for _, name := range state.SortedKeys(writers) {
		if t.skipsHostPath(name, writers[name]) {
			skipped = append(skipped, name)
		} else {
			saved = append(saved, name)
		}
	}
	saved = rights.OutermostPaths(saved)
	for _, name := range skipped {
		outer := slices.IndexFunc(saved, func(dir string) bool { return rights.IsWithin(name, dir) })
		if outer < 0 {
			t.writeHostPathVolume(name, writers[name], true)
		} else if t.hostPathChoices[name] == skipHostPath {
			t.addError(t.defaults.at.withKeys(keyHostPaths, name), "Move the directory out of that path, or skip that path too.", "%s cannot be skipped, because it lies in %s, which is saved as a whole", name, saved[outer])
		}
	}
	for _, name := range saved {
		all := writers[name]
		for _, inner := range state.SortedKeys(writers) {
			if inner != name && rights.IsWithin(inner, name) {
				all = slices.Concat(all, writers[inner])
			}
		}
		t.writeHostPathVolume(name, all, false)
	}
}

// translatedWriters returns those of the services whose blocks come from the Compose files, and not from the deployed model.
func (t *translator) translatedWriters(blocks []*element) (all []*service) {
	for _, block := range blocks {
		if i := slices.IndexFunc(t.services, func(s *service) bool { return s.name == block.label }); i >= 0 && block.at != nil {
			all = append(all, t.services[i])
		}
	}
	return all
}

func (t *translator) skipsHostPath(name string, writers []*element) bool {
	services := t.translatedWriters(writers)
	if len(services) == 0 {
		managed := t.project.deployed.service(hostPathVolumeName(name)).child("state").child("managed")
		return managed != nil && managed.value == "false"
	}
	if choice := t.hostPathChoices[name]; choice != "" {
		return choice == skipHostPath
	}
	layers := t.dataPolicyLayers(append(extensionsOf(services), t.defaults)...)
	return parseScalar(firstLayerWithKey(layers, "managed").values["managed"]) == false
}

func extensionsOf(services []*service) (all []xIsonomiaMapping) {
	for _, s := range services {
		all = append(all, s.extension)
	}
	return all
}

// writeHostPathVolume writes the volume for a host path. If the command is about none of its writers, the path stays as it is deployed, even
// without a volume: a backup must not begin to upload a path that no plan has named.
func (t *translator) writeHostPathVolume(name string, writers []*element, isSkipped bool) {
	volume, services := hostPathVolumeName(name), t.translatedWriters(writers)
	if deployed := t.project.deployed.service(volume); len(services) == 0 {
		if deployed != nil {
			t.tree.body = append(t.tree.body, deployed)
		}
		return
	}
	at, policy := services[0].at.withKeys("volumes"), extensionsOf(services)
	if t.hostPathChoices[name] == backUpHostPath {
		policy = slices.Insert(policy, 0, xIsonomiaMapping{t.defaults.at.withKeys(keyHostPaths, name), map[string]any{"offsite": true}})
	}
	policy = slices.Insert(policy, 0, xIsonomiaMapping{at, map[string]any{"managed": !isSkipped}})
	t.reserveServiceName(at, volume, "the host path "+name)
	t.writeBlock(at, "service", volume, func() {
		t.writeAttribute(at, "type", "volume")
		t.writeAttribute(at, attributeHostPath, name)
		t.copyAttributes(firstLayerWithKey(policy, keyInPreviews), keyInPreviews)
		t.writeBlock(at, "state", "", func() {
			if isSkipped {
				t.copyAttributes(policy[0], "managed")
			} else {
				t.writeDataPolicy(true, policy...)
			}
		})
	})
}
