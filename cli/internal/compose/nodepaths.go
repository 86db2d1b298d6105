package compose

import (
	"cmp"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// throughDriver returns the bind mount that a volume's driver_opts describe; m if it has none.
func (t *translator) throughDriver(m mount) mount {
	given, at := t.project.spec.Volumes[m.Source].DriverOpts, place{"volumes", m.Source, "driver_opts"}
	if m.Type != types.VolumeTypeVolume || hasNoOptions(given) {
		return m
	}
	options, device := strings.Split(strings.ReplaceAll(given["o"], " ", ""), ","), t.plain(at, given["device"])
	if binds := slices.Contains(options, "bind") || slices.Contains(options, "rbind"); !binds || device == "" {
		return t.throughFileSystem(m, given)
	}
	if m.device = t.docs.text(t.docs.written(at.in("device"))); !path.IsAbs(device) && !filepath.IsAbs(device) {
		device = filepath.Join(t.project.Dir, device)
	}
	m.Type, m.Source = types.VolumeTypeBind, filepath.Join(device, cmp.Or(m.Volume, &types.ServiceVolumeVolume{}).Subpath)
	m.Volume, m.ReadOnly = nil, m.ReadOnly || slices.Contains(options, "ro")
	return m
}

func isTimeZone(file string) bool { return file == "/etc/localtime" || file == "/etc/timezone" }

func (t *translator) nodeMount(s *service, m mount) {
	switch source := path.Clean(filepath.ToSlash(m.Source)); {
	case isTimeZone(source) && isTimeZone(m.Target):
		s.localTime = t.takesEffect(m.at, "%s is not mounted", source)
	case isTimeZone(source):
		t.warn(m.at, "Mount the time zone file at the same path in the container as on the node, or set TZ in environment.", "%s is not mounted", source)
	default:
		lack := "neither move nor get snapshots"
		if !m.ReadOnly && t.isOn(firstWith(t.layers(s.extension, t.defaults), keyMirror), keyMirror) {
			lack = "are not mirrored, and " + s.Name + " cannot fail over unless all nodes share them"
		}
		t.warn(m.at, fmt.Sprintf("Start the node's agent with --allow-owners %s, or use a named volume. (--allow-path also permits the mount, but gives the container other user ids in that path.)", source),
			"%s is a path of the node: its files %s", source, lack)
		s.nodeMounts = append(s.nodeMounts, source+":"+m.Target+map[bool]string{true: ":ro"}[m.ReadOnly])
		if t.createsHostPath(s, m) && !slices.Contains(s.createPaths, source) {
			s.createPaths = append(s.createPaths, source)
		}
	}
}

// createsHostPath reports whether a missing source becomes a directory. Docker does not create the device of a volume.
func (t *translator) createsHostPath(s *service, m mount) bool {
	return t.project.WritableFiles && !s.isServer() && m.device == "" && (m.Bind == nil || bool(m.Bind.CreateHostPath))
}

// nodePaths writes the attributes of run for what nodeMount has found.
func (t *translator) nodePaths(s *service) {
	t.optional(s.at.in("volumes"), "local_time", s.localTime)
	if t.optional(s.at.in("volumes"), "mounts", s.nodeMounts); len(s.nodeMounts) == 0 {
		return
	}
	t.optional(s.at.in("volumes"), "create_paths", s.createPaths)
	nearest := func(key string) settings {
		if s.extension.has(key) {
			return s.extension
		}
		return t.defaults
	}
	shared := nearest("shared_paths")
	t.optional(shared.at.in("shared_paths"), "shared_paths", listOf(shared.values["shared_paths"]))
	t.pass(nearest("path_owners"), "path_owners")
}
