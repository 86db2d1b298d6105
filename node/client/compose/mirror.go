package compose

import (
	"fmt"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/model/config"
)

// The x-isonomia keys that configure a mirror (a virtual disk that two nodes store).
const (
	keyMirror     = "mirror"
	keyMirrorFree = "mirror_free"
	keyStrict     = "strict"
)

// parseBool reads a boolean setting in any spelling that Compose accepts, such as yes or on. A missing key is false.
func (t *translator) parseBool(s xIsonomiaMapping, key string) bool {
	switch strings.ToLower(fmt.Sprint(s.values[key])) {
	case "true", "yes", "y", "on":
		return true
	case "false", "no", "n", "off":
		return false
	}
	if s.has(key) {
		t.addError(s.at.withKeys(key), "Write "+key+": true.", "%s must be true or false", key)
	}
	return false
}

// writeMirror writes a volume's mirror settings. layers includes the project's defaults; own does not, and is used for unmanaged data.
func (t *translator) writeMirror(own, layers []xIsonomiaMapping) {
	if isUnmanaged := parseScalar(firstLayerWithKey(own, "managed").values["managed"]) == false; isUnmanaged {
		layers = own
	}
	asked := firstLayerWithKey(layers, keyMirror)
	if !asked.has(keyMirror) {
		t.rejectMirrorKeysWithoutMirror(own)
		return
	}
	isMirrored := t.parseBool(asked, keyMirror)
	t.writeAttribute(asked.at.withKeys(keyMirror), keyMirror, isMirrored)
	if strict := firstLayerWithKey(layers, keyStrict); t.parseBool(strict, keyStrict) && isMirrored {
		t.writeAttribute(strict.at.withKeys(keyStrict), keyStrict, true)
	}
	if free := firstLayerWithKey(layers, keyMirrorFree); free.has(keyMirrorFree) && isMirrored {
		t.writeAttribute(free.at.withKeys(keyMirrorFree), keyMirrorFree, normalizeSize(free.values[keyMirrorFree]))
	}
}

// normalizeSize parses a size as Compose parses mem_limit. An invalid size is returned unchanged, for the model's parser to reject.
func normalizeSize(value any) string {
	var bytes types.UnitBytes
	if bytes.DecodeMapstructure(fmt.Sprint(value)) != nil || bytes <= 0 {
		return fmt.Sprint(value)
	}
	return formatSize(bytes)
}

func (t *translator) rejectMirrorKeysWithoutMirror(layers []xIsonomiaMapping) {
	if free := firstLayerWithKey(layers, keyMirrorFree); free.has(keyMirrorFree) {
		t.addError(free.at.withKeys(keyMirrorFree), "Add mirror: true.", "mirror_free sets the free space on a mirror's disk, but there is no mirror")
	}
	if strict := firstLayerWithKey(layers, keyStrict); t.parseBool(strict, keyStrict) {
		t.addError(strict.at.withKeys(keyStrict), "Add mirror: true. To make PostgreSQL wait for its replicas instead, write database: {replicas: 1, strict: true}.", "strict makes writes wait for a mirror, but there is no mirror")
	}
}

func (t *translator) warnOfUnusedMirror() {
	const (
		needsVolume = "Mount a named volume at the path where the service keeps its data. Volumes that an image declares are mirrored too, but config check cannot see them."
		hasReplicas = "Remove mirror: this data is already protected by the replicas in the database setting."
	)
	inVain := func(extension xIsonomiaMapping, hint, format string, args ...any) {
		layers := t.dataPolicyLayers(extension)
		if asked := firstLayerWithKey(layers, keyMirror); !asked.has(keyMirror) {
			t.rejectMirrorKeysWithoutMirror(layers)
		} else if t.parseBool(asked, keyMirror) {
			t.addWarning(asked.at.withKeys(keyMirror), hint, format, args...)
		}
	}
	if !slices.ContainsFunc(t.Config.Services, (*config.Service).IsMirror) {
		inVain(t.defaults, needsVolume, "mirror has no effect: the project has no volume to mirror")
	}
	for _, s := range t.services {
		switch {
		case s.isReplicatedPostgres():
			inVain(s.extension, hasReplicas, "mirror has no effect on %s", s.Name)
		case !t.Config.Service(s.name).Mirrored:
			inVain(s.extension, needsVolume, "mirror has no effect: %s has no volume to mirror", s.Name)
		}
	}
	for name, volume := range t.project.spec.Volumes {
		values, _ := volume.Extensions[extensionKey].(map[string]any)
		extension := xIsonomiaMapping{keyPath{"volumes", name, extensionKey}, values}
		switch store := t.stores[toValidModelName(namedVolumePrefix+name)]; {
		case !extension.has(keyMirror):
		case store == nil:
			inVain(extension, "Only a volume that a service mounts, and that has no driver_opts, can be mirrored.", "mirror has no effect on the volume %s", name)
		case store.isForPostgres:
			inVain(extension, hasReplicas, "mirror has no effect on the volume %s", name)
		}
	}
}
