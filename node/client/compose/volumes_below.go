package compose

import (
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/activate/image/volumes"
	"github.com/isonomia-mesh/isonomia/model/plan/external"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api/message/label"
)

// x-isonomia.volumes_below turns host paths into volumes. Each outermost mounted path is one volume, and the paths in it are its subpaths. A path
// that has become a volume stays one, so that adding or removing a mount never separates a service from its data.

const keyVolumesBelow = "volumes_below"

// FormerHostPath is a host path that volumes_below has turned into a volume.
type FormerHostPath struct {
	Path   string
	IsFile bool // the volume is a directory that holds the file under its own name
	// WasMounted says that the last deployment had this path on a node, so that the node has the newest data.
	WasMounted bool
}

// HostPathFinder answers what a translation cannot know about host paths that become volumes.
type HostPathFinder interface {
	// StaysVolume reports whether the volume that an earlier deployment made for a path is still meant.
	StaysVolume(volume string, of FormerHostPath) bool
	// FilesAmong returns those of the paths that are files, and not directories, where their data is.
	FilesAmong(paths []string) []string
}

// readVolumesBelow returns the directories that volumes_below lists.
func (t *translator) readVolumesBelow() (dirs []string) {
	const example = "Write volumes_below: [/DATA/AppData], with the directory in which the services keep their data."
	for _, item := range asList(t.defaults.values[keyVolumesBelow]) {
		at := t.defaults.at.withKeys(keyVolumesBelow)
		text, isText := item.(string)
		dir := path.Clean(filepath.ToSlash(text))
		switch {
		case !isText || text == "":
			t.addError(at, example, "%s must be a list of directories, and none may be empty", keyVolumesBelow)
		case !path.IsAbs(dir):
			t.addError(at, example+" Paths in the project's directory, such as ./data, are volumes anyway.", "%q in %s is not an absolute path", text, keyVolumesBelow)
		case !rights.IsDataPath(path.Join(dir, "data")) || dir == "/":
			t.addError(at, example, "%s belongs to the operating system, and cannot become volumes", dir)
		default:
			dirs = append(dirs, dir)
		}
	}
	return dirs
}

// hostPathOf returns the path on the node that a mount names, or "" for any other kind of mount.
func (t *translator) hostPathOf(m mount) string {
	if m.Type != types.VolumeTypeBind || t.isProjectMount(m) {
		return ""
	}
	return path.Clean(filepath.ToSlash(m.Source))
}

// findVolumesBelow decides which host paths are volumes, and stores them in t.below.
func (t *translator) findVolumesBelow() {
	dirs := t.readVolumesBelow()
	converted := slices.Concat(dirs, t.project.copy.volumesBelow())
	var mounted, others []string
	for _, s := range t.services {
		for _, m := range t.mountsOf(s) {
			switch source := t.hostPathOf(m); {
			case source == "" || !rights.IsWithin(source, converted...):
			case t.project.copy != nil && external.OnlyDescribesMachine(external.Use{Kind: external.UsePath, Name: source, ReadOnly: m.ReadOnly}):
			case rights.IsDataPath(source):
				mounted = append(mounted, source)
			default:
				others = append(others, source)
			}
		}
	}
	for _, socket := range others { // a socket is no data, but it goes where its directory does
		if rights.IsWithin(socket, mounted...) {
			mounted = append(mounted, socket)
		}
	}
	t.below = volumesForHostPaths{mounted: mounted, byPath: t.project.deployed.formerHostPaths()}
	finder := t.project.HostPaths
	maps.DeleteFunc(t.below.byPath, func(_ string, kept FormerHostPath) bool {
		isMounted := slices.ContainsFunc(mounted, func(source string) bool { return overlaps(source, kept.Path) })
		return !isMounted || finder != nil && !finder.StaysVolume(kept.volumeName(), kept)
	})
	added := slices.DeleteFunc(rights.OutermostPaths(mounted), func(source string) bool { return t.below.holderOf(source) != "" })
	var files []string
	if len(added) > 0 && finder != nil {
		files = finder.FilesAmong(added)
	}
	for _, source := range added {
		t.below.byPath[source] = FormerHostPath{Path: source, IsFile: slices.Contains(files, source)}
	}
	mayApplyElsewhere := len(t.project.spec.DisabledServices) > 0 || rights.IsWithin(filepath.ToSlash(t.project.Dir), dirs...) // the project's own paths are volumes anyway
	if len(dirs) > 0 && len(mounted) == 0 && !mayApplyElsewhere {
		t.addWarning(t.defaults.at.withKeys(keyVolumesBelow), "Correct the directory, or remove the setting.", "%s has no effect, because no service mounts a path below %s", keyVolumesBelow, strings.Join(dirs, " or "))
	}
}

func overlaps(a, b string) bool { return rights.IsWithin(a, b) || rights.IsWithin(b, a) }

// volumesForHostPaths is the result of volumes_below.
type volumesForHostPaths struct {
	mounted []string                  // the sources of the mounts to which it applies
	byPath  map[string]FormerHostPath // one volume lies in another if the outer path was mounted later
}

// holderOf returns the path of the innermost volume that contains a host path, or "".
func (v volumesForHostPaths) holderOf(source string) (holder string) {
	for dir := range v.byPath {
		if rights.IsWithin(source, dir) && len(dir) > len(holder) {
			holder = dir
		}
	}
	return holder
}

// formerHostPaths returns the volumes that volumes_below has made in earlier deployments, by path.
func (d *Deployed) formerHostPaths() map[string]FormerHostPath {
	all := map[string]FormerHostPath{}
	for _, name := range state.SortedKeys(d.Labels) {
		source, isFile := strings.TrimPrefix(d.Labels[name], label.Volume("")), strings.HasPrefix(name, volumes.FormerHostFilePrefix)
		if _, seen := all[source]; volumes.IsFormerHostPath(name) && path.IsAbs(source) && (!seen || d.service(name) != nil) {
			all[source] = FormerHostPath{Path: source, IsFile: isFile}
		}
	}
	return all
}

// volumeName depends only on the path and its kind, and differs for any two paths.
func (h FormerHostPath) volumeName() string {
	prefix := volumes.FormerHostPathPrefix
	if h.IsFile {
		prefix = volumes.FormerHostFilePrefix
	}
	return label.WithHashSuffix(toValidModelName(prefix+path.Base(h.Path)), h.Path)
}

// tryMountFormerHostPath writes the mount as that of a volume if volumes_below applies to it, and reports whether it does.
func (t *translator) tryMountFormerHostPath(s *service, m mount) bool {
	source := t.hostPathOf(m)
	if !slices.Contains(t.below.mounted, source) {
		for _, inner := range state.SortedKeys(t.below.byPath) {
			if source != "" && rights.IsDataPath(source) && rights.IsWithin(inner, source) {
				t.addWarning(m.at, "To see those files, add "+source+" to "+keyVolumesBelow+".", "the host path %s does not show the files of %s, which is a volume", source, inner)
			}
		}
		return false
	}
	t.mountPartOfVolume(s, m, source)
	for _, inner := range state.SortedKeys(t.below.byPath) { // the container must see the files of inner volumes where a host path would have them
		rest, isInner := strings.CutPrefix(inner, source+"/")
		nested := m
		nested.Target = path.Join(m.Target, rest)
		isCovered := slices.ContainsFunc(t.mountsOf(s), func(o mount) bool {
			return rights.IsWithin(nested.Target, o.Target) && !rights.IsWithin(m.Target, o.Target)
		})
		if isInner && !isCovered {
			t.mountPartOfVolume(s, nested, inner)
		}
	}
	return true
}

func (t *translator) mountPartOfVolume(s *service, m mount, source string) {
	holder := t.below.byPath[t.below.holderOf(source)]
	holder.WasMounted = t.project.deployed.mountsHostPathIn(holder.Path)
	subpath := strings.TrimPrefix(source, holder.Path)
	if holder.IsFile {
		subpath = path.Base(holder.Path)
	}
	if s.runsOnSeveralNodes() {
		t.addError(m.at, "Run all replicas on one node, or list only other directories in "+keyVolumesBelow+".", "%s runs on several nodes, which cannot share the volume for %s", s.Name, holder.Path)
	}
	volume := &storageService{at: m.at, name: holder.volumeName(), isVolume: true, data: Data{HostPath: holder}}
	t.writeVolumeMount(s, m, t.addStorageService("the volume for "+holder.Path, volume), subpath)
}

// mountsHostPathIn reports whether a deployed service mounts dir, or a path in it, from its node.
func (d *Deployed) mountsHostPathIn(dir string) bool {
	return d.hasService(func(service *element) bool {
		return slices.ContainsFunc(service.child("run").child("mounts").texts(), func(text string) bool {
			m, ok := rights.ParseMount(text)
			return ok && m.Within(dir)
		})
	})
}

// LooksLikeFile reports whether the mounts of a volume suggest that its host path was meant to be a file, as app.conf:/etc/app.conf does.
func (d Data) LooksLikeFile() bool {
	name := strings.TrimPrefix(path.Base(d.HostPath.Path), ".")
	return len(path.Ext(name)) > len(".d") && slices.ContainsFunc(d.Mounts, func(at MountPoint) bool { return path.Ext(at.Path) == path.Ext(name) })
}
