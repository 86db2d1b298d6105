package compose

import (
	"fmt"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/model/config"
)

// The keys of x-isonomia for a mirror.
const (
	keyMirror     = "mirror"
	keyMirrorFree = "mirror_free"
	keyStrict     = "strict"
)

// isOn reads a boolean in the spellings that Compose takes for its own. One that is absent is off.
func (t *translator) isOn(s settings, key string) bool {
	switch strings.ToLower(fmt.Sprint(s.values[key])) {
	case "true", "yes", "y", "on":
		return true
	case "false", "no", "n", "off":
		return false
	}
	if s.has(key) {
		t.fail(s.at.in(key), "Write "+key+": true.", "%s must be true or false", key)
	}
	return false
}

// mirror writes that part of a state block. own are its layers without those of the file, which count only where they can.
func (t *translator) mirror(own, layers []settings) {
	if isUnmanaged := typed(firstWith(own, "managed").values["managed"]) == false; isUnmanaged {
		layers = own
	}
	asked := firstWith(layers, keyMirror)
	if !asked.has(keyMirror) {
		t.refuseWithoutMirror(own)
		return
	}
	isMirrored := t.isOn(asked, keyMirror)
	t.set(asked.at.in(keyMirror), keyMirror, isMirrored)
	if strict := firstWith(layers, keyStrict); t.isOn(strict, keyStrict) && isMirrored {
		t.set(strict.at.in(keyStrict), keyStrict, true)
	}
	if free := firstWith(layers, keyMirrorFree); free.has(keyMirrorFree) && isMirrored {
		t.set(free.at.in(keyMirrorFree), keyMirrorFree, sizeOf(free.values[keyMirrorFree]))
	}
}

// sizeOf reads a size as Compose reads mem_limit. What is none stays as it is, and the model's parser refuses it.
func sizeOf(value any) string {
	var bytes types.UnitBytes
	if bytes.DecodeMapstructure(fmt.Sprint(value)) != nil || bytes <= 0 {
		return fmt.Sprint(value)
	}
	return size(bytes)
}

// refuseWithoutMirror fails for the settings that only a mirror has.
func (t *translator) refuseWithoutMirror(layers []settings) {
	if free := firstWith(layers, keyMirrorFree); free.has(keyMirrorFree) {
		t.fail(free.at.in(keyMirrorFree), "Add mirror: true.", "mirror_free sets the free space on a mirror's disk, but there is no mirror")
	}
	if strict := firstWith(layers, keyStrict); t.isOn(strict, keyStrict) {
		t.fail(strict.at.in(keyStrict), "Add mirror: true. To make PostgreSQL wait for its replicas instead, write database: {replicas: 1, strict: true}.", "strict makes writes wait for a mirror, but there is no mirror")
	}
}

// checkMirror tells of each line that asks for a mirror, and gets none in the parsed model.
func (t *translator) checkMirror() {
	const (
		needsVolume = "Mount a named volume at the path where the service keeps its data. Volumes that an image declares are mirrored too, but config check cannot see them."
		hasReplicas = "Remove mirror: this data is already protected by the replicas in the database setting."
	)
	inVain := func(extension settings, hint, format string, args ...any) {
		layers := t.layers(extension)
		if asked := firstWith(layers, keyMirror); !asked.has(keyMirror) {
			t.refuseWithoutMirror(layers)
		} else if t.isOn(asked, keyMirror) {
			t.warn(asked.at.in(keyMirror), hint, format, args...)
		}
	}
	if !slices.ContainsFunc(t.Config.Services, (*config.Service).IsMirror) {
		inVain(t.defaults, needsVolume, "mirror has no effect: the project has no volume to mirror")
	}
	for _, s := range t.services {
		switch {
		case s.isServer():
			inVain(s.extension, hasReplicas, "mirror has no effect on %s", s.Name)
		case !t.Config.Service(s.name).Mirrored:
			inVain(s.extension, needsVolume, "mirror has no effect: %s has no volume to mirror", s.Name)
		}
	}
	for name, volume := range t.project.spec.Volumes {
		values, _ := volume.Extensions[extensionKey].(map[string]any)
		extension := settings{place{"volumes", name, extensionKey}, values}
		switch store := t.stores[modelName(namedVolume+name)]; {
		case !extension.has(keyMirror):
		case store == nil:
			inVain(extension, "Only a volume that a service mounts, and that has no driver_opts, can be mirrored.", "mirror has no effect on the volume %s", name)
		case store.ofServer:
			inVain(extension, hasReplicas, "mirror has no effect on the volume %s", name)
		}
	}
}

var hclSwitch = pattern(`\b(mirror|strict|managed) = (true|false)\b`)

// inYAML spells the switches of a state block as x-isonomia has them.
func inYAML(text string) string { return hclSwitch().ReplaceAllString(text, "$1: $2") }
