package compose

import (
	"cmp"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/model/rights"
)

// applyDriverOptions converts a volume with driver_opts into the bind mount or tmpfs that they describe. Other mounts are returned unchanged.
func (t *translator) applyDriverOptions(m mount) mount {
	given, at := t.project.spec.Volumes[m.Source].DriverOpts, keyPath{"volumes", m.Source, "driver_opts"}
	if m.Type != types.VolumeTypeVolume || hasNoDriverOptions(given) {
		return m
	}
	options, device := strings.Split(strings.ReplaceAll(given["o"], " ", ""), ","), given["device"]
	if binds := slices.Contains(options, "bind") || slices.Contains(options, "rbind"); !binds || device == "" {
		return t.convertFileSystemVolume(m, given)
	}
	if m.device = t.docs.interpolatedText(t.docs.exactNode(at.withKeys("device"))); !path.IsAbs(device) && !filepath.IsAbs(device) {
		device = filepath.Join(t.project.Dir, device)
	}
	m.Type, m.Source = types.VolumeTypeBind, filepath.Join(device, cmp.Or(m.Volume, &types.ServiceVolumeVolume{}).Subpath)
	m.Volume, m.ReadOnly = nil, m.ReadOnly || slices.Contains(options, "ro")
	return m
}

func isTimeZoneFile(file string) bool { return file == "/etc/localtime" || file == "/etc/timezone" }

func (t *translator) addHostPathMount(s *service, m mount) {
	switch source := path.Clean(filepath.ToSlash(m.Source)); {
	case isTimeZoneFile(source) && isTimeZoneFile(m.Target):
		s.localTime = true
	case isTimeZoneFile(source):
		t.addWarning(m.at, "Mount the time zone file at the same path in the container as on the node, or set TZ in environment.", "%s is not mounted", source)
	default:
		t.warnOfUnmirroredHostPath(s, m, source)
		s.nodeMounts = append(s.nodeMounts, source+":"+m.Target+map[bool]string{true: ":ro"}[m.ReadOnly])
		if s.createsHostPath(m) && !slices.Contains(s.createPaths, source) {
			s.createPaths = append(s.createPaths, source)
		}
	}
}

// warnOfUnmirroredHostPath warns if a service that is meant to fail over writes to a path that only one node has.
func (t *translator) warnOfUnmirroredHostPath(s *service, m mount, source string) {
	if m.ReadOnly || !t.parseBool(firstLayerWithKey(t.dataPolicyLayers(s.extension, t.defaults), keyMirror), keyMirror) {
		return
	}
	for _, shared := range asList(firstLayerWithKey([]xIsonomiaMapping{s.extension, t.defaults}, "shared_paths").values["shared_paths"]) {
		if dir, isText := shared.(string); isText && rights.IsWithin(source, dir) {
			return
		}
	}
	t.addWarning(m.at, "Make it a volume with x-isonomia: {volumes_below: ["+source+"]}, or mount the path read-only. If all nodes have the same files at that path, list the path under shared_paths.",
		"%s is a path of the node: its files are not mirrored, and %s cannot fail over", source, s.Name)
}

// createsHostPath reports whether a missing host path is created as a directory. As in Docker, the device in driver_opts is never created.
func (s *service) createsHostPath(m mount) bool {
	return !s.isReplicatedPostgres() && m.device == "" && (m.Bind == nil || bool(m.Bind.CreateHostPath))
}

func (t *translator) writeHostPaths(s *service) {
	t.writeAttributeIfNonZero(s.at.withKeys("volumes"), "local_time", s.localTime)
	if t.writeAttributeIfNonZero(s.at.withKeys("volumes"), "mounts", s.nodeMounts); len(s.nodeMounts) == 0 {
		return
	}
	t.writeAttributeIfNonZero(s.at.withKeys("volumes"), "create_paths", s.createPaths)
	nearest := func(key string) xIsonomiaMapping {
		if s.extension.has(key) {
			return s.extension
		}
		return t.defaults
	}
	shared := nearest("shared_paths")
	t.writeAttributeIfNonZero(shared.at.withKeys("shared_paths"), "shared_paths", asList(shared.values["shared_paths"]))
	t.copyAttributes(nearest("path_owners"), "path_owners")
}

// tryMountNullDevice translates a bind mount of /dev/null (used to hide a file or discard a log) into a device entry, and reports whether it did. A
// service already deployed with a mount at that path keeps the mount until the service changes.
func (t *translator) tryMountNullDevice(s *service, m mount) bool {
	device, ok := rights.ParseDevice(m.Source + ":" + m.Target)
	if !ok || device.From != rights.NullDevice || s.isReplicatedPostgres() {
		return false
	}
	if t.project.deployed.hasMountAt(s.name, m.Target) && t.isUnchanged(s) {
		return false
	}
	s.devices = append(s.devices, device.String())
	return true
}
