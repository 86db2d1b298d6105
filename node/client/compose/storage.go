package compose

import (
	"cmp"
	"fmt"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/internal/startup"
	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/node/api/message/label"
)

// Name prefixes of the model's services for volumes and files. They are always added, so that a new Compose service cannot take a volume's name.
const (
	namedVolumePrefix     = "volume-"
	directoryVolumePrefix = "dir-"
	fileVolumePrefix      = "file-"
	filesPackagePrefix    = "files-"
	sitePackagePrefix     = "site-" // for a site whose directory is also mounted
)

// storageService is a service of the model that runs nothing and only holds files: its type is volume or package.
type storageService struct {
	at            keyPath
	name          string
	path          string // the local path of its files; empty for a named volume
	isVolume      bool
	isSite        bool               // an ingress serves the package
	isForPostgres bool               // the volume holds the data of a replicated PostgreSQL server
	policy        []xIsonomiaMapping // the x-isonomia settings of the volume, followed by those of the services that mount it
	data          Data
	private       []PrivateCopy
}

type mount struct {
	types.ServiceVolumeConfig
	at     keyPath
	device string // driver_opts.device as written, if the driver options make the volume a bind mount

	tmpfsOptions []string // the mount options in driver_opts.o, if the driver options make the volume a tmpfs
}

// mountsOf returns a service's mounts, including those from volumes_from. The recursion ends because the Compose loader rejects cycles.
func (t *translator) mountsOf(s *service) []mount {
	if s.mounts != nil {
		return s.mounts
	}
	s.mounts = []mount{}
	for _, v := range s.Volumes {
		at := s.at.withKeys("volumes", v.Target)
		v.ReadOnly = v.ReadOnly || s.isInitScriptMount(v)
		m := t.applyDriverOptions(mount{ServiceVolumeConfig: v, at: at})
		if m.Type == types.VolumeTypeBind {
			m.Source = t.project.resolveMountInOriginalCheckout(m.Source, t.mountSourceAsWritten(m))
		}
		if !t.skipEngineSocket(s, m) {
			s.mounts = append(s.mounts, m)
		}
	}
	for _, from := range s.VolumesFrom {
		name, mode, _ := strings.Cut(from, ":")
		other, at := t.byName[name], s.at.withKeys("volumes_from", from)
		if other == nil || len(t.unmountedImageVolumes(other)) > 0 || slices.ContainsFunc(other.Volumes, isAnonymousVolume) {
			t.addError(at, "Mount a named volume in both services.", "only the named volumes and paths of another service can be shared, so volumes_from cannot share all of %s", from)
			continue
		}
		for _, m := range t.mountsOf(other) {
			if m.ReadOnly = m.ReadOnly || mode == "ro"; m.Type != types.VolumeTypeTmpfs && !hasMountAt(s.mounts, m.Target) {
				s.mounts = append(s.mounts, m)
			}
		}
	}
	return s.mounts
}

func isAnonymousVolume(v types.ServiceVolumeConfig) bool {
	return v.Type == types.VolumeTypeVolume && v.Source == ""
}

func hasMountAt(mounts []mount, target string) bool {
	return slices.ContainsFunc(mounts, func(m mount) bool { return m.Target == target })
}

// unmountedImageVolumes returns the VOLUME paths of a service's image at which the Compose file mounts nothing.
func (t *translator) unmountedImageVolumes(s *service) []string {
	return slices.DeleteFunc(slices.Clone(s.image.Volumes), func(at string) bool {
		at = path.Clean(at)
		return hasMountAt(t.mountsOf(s), at) || slices.ContainsFunc(s.Tmpfs, func(tmpfs string) bool { return strings.HasPrefix(tmpfs+":", at+":") })
	})
}

// isProjectMount reports whether a bind mount refers to local files of the project, rather than to a path on the node.
func (t *translator) isProjectMount(m mount) bool {
	_, inside := relativeInside(t.project.Dir, m.Source)
	return strings.HasPrefix(t.mountSourceAsWritten(m), ".") || slices.Contains(t.project.localOneOffPaths, m.Source) || inside && filepath.Dir(t.project.Dir) != t.project.Dir
}

// mountSourceAsWritten returns a bind mount's source as the Compose file spells it. In the short syntax, the target and options follow.
func (t *translator) mountSourceAsWritten(m mount) string {
	item := t.docs.exactNode(m.at)
	return cmp.Or(m.device, t.docs.interpolatedText(cmp.Or(t.docs.valueAtSteps(item, "source"), item)))
}

func isFile(path string) bool { return firstExistingFile("", []string{path}) != "" }

func (t *translator) writeMounts(s *service) {
	for _, m := range t.mountsOf(s) {
		switch {
		case isAnonymousVolume(m.ServiceVolumeConfig):
			t.writeAnonymousMount(s, m)
		case m.Type == types.VolumeTypeVolume:
			t.writeVolumeMount(s, m, t.addNamedVolume(m.Source), "")
		case m.Type == types.VolumeTypeTmpfs:
			s.tmpfs = append(s.tmpfs, formatTmpfs(m))
		case m.Type != types.VolumeTypeBind:
			t.addError(m.at, "Use the mount type volume, bind or tmpfs.", "a mount cannot have the type %q", m.Type)
		case t.tryMountNullDevice(s, m), t.convertDeviceMount(s, m):
		case t.isProjectMount(m):
			t.mountProjectPath(s, m)
		case t.tryMountFormerHostPath(s, m):
		default:
			t.addHostPathMount(s, m)
		}
	}
	for _, ref := range s.Secrets {
		t.writeSecretMount(s.at.withKeys("secrets", ref.Source), types.FileReferenceConfig(ref))
	}
	for _, ref := range s.Configs {
		t.writeConfigMount(s.at.withKeys("configs", ref.Source), types.FileReferenceConfig(ref))
	}
	t.writeAnonymousData(s)
}

func formatTmpfs(m mount) string {
	options := slices.Clone(m.tmpfsOptions)
	if m.Tmpfs != nil && m.Tmpfs.Size > 0 {
		options = append(options, fmt.Sprintf("size=%d", m.Tmpfs.Size))
	}
	if m.Tmpfs != nil && m.Tmpfs.Mode > 0 {
		options = append(options, fmt.Sprintf("mode=%o", m.Tmpfs.Mode))
	}
	if m.ReadOnly {
		options = append(options, "ro")
	}
	return strings.TrimSuffix(m.Target+":"+strings.Join(options, ","), ":")
}

func (t *translator) addNamedVolume(name string) *storageService {
	at := keyPath{"volumes", name}
	given := t.project.spec.Volumes[name]
	own := t.parseXIsonomia(at, given.Extensions, "copies", "mirror", "mirror_free", "strict", "backups", keyInPreviews)
	return t.addStorageService("the volume "+name, &storageService{at: at, name: t.volumeNames[label.Volume(name)], isVolume: true, policy: []xIsonomiaMapping{own},
		data: Data{Docker: given.Name, External: bool(given.External)}})
}

func (t *translator) addStorageService(owner string, s *storageService) *storageService {
	t.reserveServiceName(s.at, s.name, owner)
	t.stores[s.name] = cmp.Or(t.stores[s.name], s)
	return t.stores[s.name]
}

var volumeLabelPattern = startup.LazyRegexp(`^\w[\w.%-]{0,199}$`)

// writeVolumeMount writes a block that mounts the shared volume named by from or, if from is nil, a directory of the service's own data.
func (t *translator) writeVolumeMount(s *service, m mount, from *storageService, subpath string) {
	name := image.VolumeDir(m.Target) // use the same name as for an image's VOLUME, so that the data is kept if the image declares this path
	if !volumeLabelPattern().MatchString(name) {
		name = label.WithHashSuffix(toValidModelName(m.Target), m.Target)
	}
	options := cmp.Or(m.Volume, &types.ServiceVolumeVolume{})
	t.writeBlock(m.at, "volume", name, func() {
		if t.writeAttribute(m.at, "path", m.Target); from != nil {
			from.policy = append(from.policy, s.extension)
			s.sharesVolume = true
			from.isForPostgres = from.isForPostgres || s.isReplicatedPostgres()
			from.data.ForUser = from.data.ForUser || !m.ReadOnly && !s.startsAsRoot()
			from.data.Mounts = append(from.data.Mounts, MountPoint{s.Name, path.Clean(m.Target)})
			t.writeAttribute(m.at, "from", from.name)
		}
		if subpath = path.Join(".", subpath, options.Subpath); subpath != "." {
			t.writeAttribute(m.at, "subpath", subpath)
		}
		if t.writeAttributeIfNonZero(m.at, "read_only", m.ReadOnly); options.NoCopy || m.Type == types.VolumeTypeBind {
			t.writeAttribute(m.at, "seed", false)
		}
		if revision := t.project.deployed.service(s.name).block("volume", name).child("revision"); revision != nil { // see Model.Revise
			t.writeAttribute(m.at, "revision", revision.value)
		}
	})
}

// displayPath returns a local path as a Compose file would write it, such as ./data.
func (t *translator) displayPath(file string) string {
	rel, inside := relativeInside(t.project.Dir, file)
	if inside && rel != "." {
		return "./" + rel
	}
	return cmp.Or(rel, file)
}

func (t *translator) storageServiceName(prefix, file string) string {
	return toValidModelName(prefix + cmp.Or(strings.TrimLeft(t.displayPath(file), "./"), "project"))
}

func (t *translator) writeStorageService(s *storageService) {
	t.writeBlock(s.at, "service", s.name, func() {
		t.writeAttribute(s.at, "type", map[bool]string{true: "volume", false: "package"}[s.isVolume])
		if s.path != "" {
			t.writeProjectFiles(s)
		} else if !t.project.PackagesData {
			t.recordExistingData(s, false)
		}
		if s.isVolume {
			t.copyAttributes(firstLayerWithKey(s.policy, keyInPreviews), keyInPreviews)
			t.writeBlock(s.at, "state", "", func() { t.writeDataPolicy(s.isForPostgres, s.policy...) })
		}
	})
}
