package compose

import (
	"cmp"
	"fmt"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/cli/internal/hcltext"
	"github.com/isonomia-mesh/isonomia/internal/text/label"
	"github.com/isonomia-mesh/isonomia/model/image"
)

// Prefixes of the services that hold files. They are always there, so that no new service can rename a volume.
const (
	namedVolume     = "volume-"
	directoryVolume = "dir-"
	fileVolume      = "file-"
	filesPackage    = "files-"
)

// store is a service of type volume or package.
type store struct {
	at       place
	name     string
	path     string // of its files on this machine; "" for a named volume
	isVolume bool
	ofServer bool       // it has the data of a server with replicas
	policy   []settings // x-isonomia of the volume, then of its services
	data     Data
}

// mount is an item of volumes.
type mount struct {
	types.ServiceVolumeConfig
	at     place
	device string // as written, if it is a volume that driver_opts bind to a path

	tmpfsOptions []string // if it is a volume that driver_opts make a tmpfs
}

// mountsOf returns a service's mounts, with those of volumes_from. The loader has refused cycles.
func (t *translator) mountsOf(s *service) []mount {
	if s.mounts != nil {
		return s.mounts
	}
	s.mounts = []mount{}
	for _, v := range s.Volumes {
		at := s.at.in("volumes", v.Target)
		t.plain(at, v.Source)
		v.ReadOnly = v.ReadOnly || s.onlyReads(v)
		m := t.throughDriver(mount{ServiceVolumeConfig: v, at: at})
		if m.Type == types.VolumeTypeBind {
			m.Source = t.project.asInCheckout(m.Source, t.writtenSource(m))
		}
		if !t.leavesOutEngineSocket(s, m) {
			s.mounts = append(s.mounts, m)
		}
	}
	for _, from := range s.VolumesFrom {
		name, mode, _ := strings.Cut(from, ":")
		other, at := t.byName[name], s.at.in("volumes_from", from)
		if other == nil || len(t.imageVolumes(other)) > 0 || slices.ContainsFunc(other.Volumes, isAnonymous) {
			t.fail(at, "Mount a named volume in both services.", "only the named volumes and paths of another service can be shared, so volumes_from cannot share all of %s", from)
			continue
		}
		for _, m := range t.mountsOf(other) {
			if m.ReadOnly = m.ReadOnly || mode == "ro"; m.Type != types.VolumeTypeTmpfs && !mountsAt(s.mounts, m.Target) {
				s.mounts = append(s.mounts, m)
			}
		}
	}
	return s.mounts
}

func isAnonymous(v types.ServiceVolumeConfig) bool {
	return v.Type == types.VolumeTypeVolume && v.Source == ""
}

func mountsAt(mounts []mount, target string) bool {
	return slices.ContainsFunc(mounts, func(m mount) bool { return m.Target == target })
}

// imageVolumes returns the volumes of a service's image at which the file mounts nothing.
func (t *translator) imageVolumes(s *service) []string {
	return slices.DeleteFunc(slices.Clone(s.image.Volumes), func(at string) bool {
		at = path.Clean(at)
		return mountsAt(t.mountsOf(s), at) || slices.ContainsFunc(s.Tmpfs, func(tmpfs string) bool { return strings.HasPrefix(tmpfs+":", at+":") })
	})
}

// inProject reports whether a bind mount means files of this machine, not of the node.
func (t *translator) inProject(m mount) bool {
	_, inside := below(t.project.Dir, m.Source)
	return strings.HasPrefix(t.writtenSource(m), ".") || inside && filepath.Dir(t.project.Dir) != t.project.Dir
}

// writtenSource returns a text that begins with the source of a bind mount, as the file has it.
func (t *translator) writtenSource(m mount) string {
	item := t.docs.written(m.at)
	return cmp.Or(m.device, t.docs.text(cmp.Or(t.docs.value(item, "source"), item)))
}

func isFile(path string) bool { return firstIn("", []string{path}) != "" }

func (t *translator) findWritable() {
	for _, s := range t.services {
		for _, m := range t.mountsOf(s) {
			if m.Type == types.VolumeTypeBind && !m.ReadOnly && t.inProject(m) && !t.isFile(m.Source) {
				t.writable = append(t.writable, filepath.Clean(m.Source))
			}
		}
	}
	slices.Sort(t.writable)
}

func (t *translator) mounts(s *service) {
	own := t.imageVolumes(s)
	for _, m := range t.mountsOf(s) {
		switch {
		case isAnonymous(m.ServiceVolumeConfig):
			own = append(own, m.Target)
			t.volume(s, m, nil, "")
		case m.Type == types.VolumeTypeVolume:
			t.volume(s, m, t.namedVolume(m.Source), "")
		case m.Type == types.VolumeTypeTmpfs:
			s.tmpfs = append(s.tmpfs, tmpfs(m))
		case m.Type != types.VolumeTypeBind:
			t.fail(m.at, "Use the mount type volume, bind or tmpfs.", "a mount cannot have the type %q", m.Type)
		case t.mountsDevice(s, m):
		case t.inProject(m):
			t.projectMount(s, m)
		default:
			t.nodeMount(s, m)
		}
	}
	for _, ref := range s.Secrets {
		t.secretMount(s.at.in("secrets", ref.Source), types.FileReferenceConfig(ref))
	}
	for _, ref := range s.Configs {
		t.configMount(s.at.in("configs", ref.Source), types.FileReferenceConfig(ref))
	}
	if s.isServer() && s.sharesVolume { // the state block of that one counts
		return
	}
	for _, at := range own {
		t.Anonymous = append(t.Anonymous, at+" of "+s.Name)
	}
	switch {
	case len(own) > 0 && s.replicas:
		t.warn(s.at, "To have this data moved and included in snapshots, mount a named volume at that path.", "the replicas of %s on a node share %s, which Isonomia neither moves to other nodes nor snapshots", s.Name, strings.Join(own, " and "))
	case len(own) > 0 && !s.isJob:
		t.block(s.at, "state", "", func() { t.policy(s.isServer(), s.extension) })
	}
}

func tmpfs(m mount) string {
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

func (t *translator) namedVolume(name string) *store {
	at := place{"volumes", name}
	given := t.project.spec.Volumes[name]
	if bool(given.External) && t.project.FirstTranslation {
		t.fail(at.in("external"), "To get the current behaviour, upgrade all nodes, and then plan and deploy with --retranslate.", "this project is still translated as under the earlier release, in which external is not supported")
	}
	own := t.extension(at, given.Extensions, "copies", "mirror", "mirror_free", "strict", "backups")
	return t.addStore("the volume "+name, &store{at: at, name: t.volumeNames[label.Volume(name)], isVolume: true, policy: []settings{own},
		data: Data{Docker: given.Name, External: bool(given.External)}})
}

func (t *translator) addStore(owner string, s *store) *store {
	t.reserve(s.at, s.name, owner)
	t.stores[s.name] = cmp.Or(t.stores[s.name], s)
	return t.stores[s.name]
}

var volumeLabel = pattern(`^\w[\w.%-]{0,199}$`)

// volume writes a volume block: of a shared volume, or without one a part of the service's own state.
func (t *translator) volume(s *service, m mount, from *store, subpath string) {
	label := image.VolumeDir(m.Target) // so the data stay if the image declares the same volume
	if !volumeLabel().MatchString(label) {
		label = withHash(modelName(m.Target), m.Target)
	}
	options := cmp.Or(m.Volume, &types.ServiceVolumeVolume{})
	t.block(m.at, "volume", label, func() {
		if t.set(m.at, "path", m.Target); from != nil {
			from.policy = append(from.policy, s.extension)
			s.sharesVolume = true
			from.ofServer = from.ofServer || s.isServer()
			from.data.ForUser = from.data.ForUser || !m.ReadOnly && !s.startsAsRoot()
			t.set(m.at, "from", from.name)
		}
		if subpath = path.Join(".", subpath, options.Subpath); subpath != "." {
			t.set(m.at, "subpath", subpath)
		}
		if t.optional(m.at, "read_only", m.ReadOnly); options.NoCopy || m.Type == types.VolumeTypeBind {
			t.set(m.at, "seed", false)
		}
	})
}

// relative returns a path of this machine as the Compose file would have it.
func (t *translator) relative(file string) string {
	rel, inside := below(t.project.Dir, file)
	if inside && rel != "." {
		return "./" + rel
	}
	return cmp.Or(rel, file)
}

func (t *translator) storeName(prefix, file string) string {
	return modelName(prefix + cmp.Or(strings.TrimLeft(t.relative(file), "./"), "project"))
}

func (t *translator) projectMount(s *service, m mount) {
	shown := t.relative(m.Source)
	if t.isFile(m.Source) {
		t.singleFile(s, m)
		return
	}
	switch missing := t.kindOf(m.Source) == missingPath; {
	case missing && m.Bind != nil && !bool(m.Bind.CreateHostPath):
		t.fail(m.at, "Create the missing file or directory, or correct the path.", "%s does not exist", shown)
	case missing && !m.ReadOnly && len(path.Ext(shown)) > len(".d") && path.Ext(shown) == path.Ext(m.Target):
		t.warn(m.at, "If you meant to mount a file, create the file before you deploy.", "%s does not exist, and is mounted as an empty directory", shown)
	}
	for _, dir := range t.writable { // the outermost comes first
		if subpath, inside := below(dir, m.Source); inside {
			t.volume(s, m, t.addStore(t.relative(dir), &store{at: m.at, name: t.pathVolumeName(dir), path: dir, isVolume: true}), subpath)
			return
		}
		if _, inside := below(m.Source, dir); inside {
			t.warn(m.at, "To see what services write, also mount the directory that they write to in this service.", "the read-only mount %s does not show what services write to %s", shown, t.relative(dir))
		}
	}
	if t.meansEmptyDirectory(s, m) {
		t.warn(m.at, "If the service needs files there, create the directory or correct the path.", "%s does not exist, and is mounted as an empty directory", shown)
		s.tmpfs = append(s.tmpfs, tmpfs(m))
		return
	}
	t.files(m.at, m.Source, m.Target, false)
}

// files mounts a file or a directory of this machine. With writable, the container may change its own copy of the file.
func (t *translator) files(at place, source, target string, writable bool) {
	shown := t.relative(source)
	if t.kindOf(source) == missingPath {
		t.fail(at, "Create the missing file or directory, or correct the path.", "%s does not exist", shown)
		return
	}
	if raw, private := t.readPrivate(at, source); private {
		text := t.withSecrets(at, t.remember(source, t.variables.tokenFor(fileScope, strings.TrimLeft(shown, "./"), raw)))
		t.block(at, "mount", target, func() {
			t.set(at, "content", text)
			t.optional(at, "writable", writable)
		})
		return
	}
	name := t.storeName(filesPackage, source)
	if owner := t.hosts[name]; owner != "" && owner != shown {
		name = withHash(name, shown)
	}
	inside := "${package." + t.addStore(shown, &store{at: at, name: name, path: source}).name + "}"
	if t.isFile(source) {
		inside += hcltext.Escape("/" + filepath.Base(source))
	}
	t.block(at, "mount", target, func() {
		t.set(at, "source", expression(`"`+inside+`"`))
		t.optional(at, "writable", writable)
	})
}

// readPrivate returns a file that must travel as a secret.
func (t *translator) readPrivate(at place, file string) (raw string, private bool) {
	raw, err := t.readSmallFile(at, file, readSecretFile)
	_, isKept := t.project.keptPath(file) // then it has content only if it was private
	return raw, err == nil && (isKept || slices.Contains(t.privateFiles(), file) || strings.HasPrefix(filepath.Base(file), ".env") || strings.Contains(raw, "PRIVATE KEY-----"))
}

// fileScope is put before the name of the secret that a mounted file becomes.
const fileScope = "file"

func (t *translator) content(at place, target string, text expression, mode *types.FileMode) {
	t.block(at, "mount", target, func() {
		if t.set(at, "content", text); mode != nil {
			t.set(at.in("mode"), "mode", fmt.Sprintf("%04o", int64(*mode)))
		}
	})
}

func (t *translator) secretMount(at place, ref types.FileReferenceConfig) {
	target := cmp.Or(ref.Target, ref.Source)
	if !path.IsAbs(target) {
		target = path.Join("/run/secrets", target)
	}
	t.content(at, target, t.withSecrets(at, t.secretText(ref.Source)), ref.Mode)
}

// secretText returns the token for an entry of secrets.
func (t *translator) secretText(name string) string {
	s, at := t.project.spec.Secrets[name], place{"secrets", name}
	switch {
	case bool(s.External):
		return t.variables.add(password{name: t.plain(at, s.Name)})
	case s.File != "":
		raw, err := t.readSmallFile(at.in("file"), s.File, readSecretFile)
		if err != nil {
			t.fail(at.in("file"), "Correct the secret's file or its path, or write external: true and set the secret in the cluster.", "%v", err)
		}
		return t.remember(s.File, t.variables.tokenFor("", name, raw))
	case s.Content == "":
		t.fail(at.in("environment"), "Set the variable in .env.", "the variable %s is not set", s.Environment)
	}
	return t.variables.tokenFor("", name, s.Content)
}

func (t *translator) configMount(at place, ref types.FileReferenceConfig) {
	c, target := t.project.spec.Configs[ref.Source], path.Join("/", cmp.Or(ref.Target, ref.Source))
	switch {
	case c.File != "":
		if t.files(at, c.File, target, false); ref.Mode != nil {
			t.warn(at.in("mode"), "All users in the container can read a config that comes from a file. They can also execute it if you can execute the original file.", "mode has no effect on a config from a file")
		}
	case c.Environment != "" && c.Content == "":
		t.fail(place{"configs", ref.Source, "environment"}, "Set the variable in .env.", "the variable %s is not set", c.Environment)
	case c.Environment != "":
		t.content(at, target, t.withSecrets(at, t.variables.conceal("", c.Environment, c.Content)), ref.Mode)
	default:
		t.content(at, target, t.withSecrets(at, c.Content), ref.Mode)
	}
}

// store writes the service of a volume or a package.
func (t *translator) store(s *store) {
	t.block(s.at, "service", s.name, func() {
		t.set(s.at, "type", map[bool]string{true: "volume", false: "package"}[s.isVolume])
		if _, isKept := t.project.keptPath(s.path); s.path != "" && (isKept || t.project.fromCluster) {
			t.storeDeployedFiles(s)
		} else {
			t.storeLocalFiles(s)
		}
		if s.isVolume {
			t.block(s.at, "state", "", func() { t.policy(s.ofServer, s.policy...) })
		}
	})
}

func (t *translator) storeLocalFiles(s *store) {
	t.warnOfDirectory(s)
	entries, err := os.ReadDir(s.path)
	switch imported := t.project.Imports && s.isVolume && !isFile(s.path); {
	case imported:
		t.noteData(s, len(entries) > 0 || os.IsPermission(err))
	case os.IsPermission(err):
		t.fail(s.at, "Deploy as a user who has permission to read this path.", "%v", err)
	case isFile(s.path):
		t.writePackage(s)
	case len(entries) > 0 || !s.isVolume:
		t.writePackage(s)
		t.omitPrivate(s)
	}
}

// storeDeployedFiles is storeLocalFiles for a path that is missing on this machine.
func (t *translator) storeDeployedFiles(s *store) {
	switch {
	case t.project.Imports && s.isVolume && !t.isFile(s.path):
		t.noteData(s, false)
	case t.keepPackages(s.name):
		t.writePackage(s)
		if !s.isVolume {
			t.noteKept(s.at, t.relative(s.path), "content")
		}
	case !s.isVolume || t.isFile(s.path):
		t.fail(s.at, "Create the missing file or directory, or correct the path.", "%s does not exist", t.relative(s.path))
	}
}

func (t *translator) writePackage(s *store) {
	location, inside := below(t.project.Dir, s.path)
	if !inside {
		location = path.Join(s.name, filepath.Base(s.path))
		t.Outside[location] = s.path
	}
	if t.set(s.at, "package", t.relative(filepath.Join(t.project.Dir, location))); t.isFile(s.path) {
		t.set(s.at, "unpack", false)
	}
}
