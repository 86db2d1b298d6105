package compose

import (
	"cmp"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/internal/startup"
	"github.com/isonomia-mesh/isonomia/node/api/message/label"
	"github.com/isonomia-mesh/isonomia/node/client/hcltext"
)

// A mounted file or directory of the project is a copy if it is read-only. Otherwise it is a volume that starts as a copy, and that all services
// share. project_files.go tells the deployment where the files are.

// findWritableMounts finds the paths that become volumes.
func (t *translator) findWritableMounts() {
	for _, s := range t.services {
		for _, m := range t.mountsOf(s) {
			if m.Type != types.VolumeTypeBind || m.ReadOnly || !t.isProjectMount(m) {
				continue
			}
			if !t.isFile(m.Source) || !s.isReplicatedPostgres() && !t.isNeededOnSeveralNodes(m.Source) && t.hasFilesToShare(m.Source) {
				t.writable = append(t.writable, filepath.Clean(m.Source))
			}
		}
	}
	slices.Sort(t.writable)
}

// isNeededOnSeveralNodes reports whether the services that mount a file cannot share one volume.
func (t *translator) isNeededOnSeveralNodes(file string) bool {
	users := slices.DeleteFunc(slices.Clone(t.services), func(s *service) bool {
		return !slices.ContainsFunc(t.mountsOf(s), func(m mount) bool { return m.Type == types.VolumeTypeBind && m.Source == file })
	})
	return slices.ContainsFunc(users, func(s *service) bool {
		return s.runsOnSeveralNodes() || slices.ContainsFunc(users, s.avoidsNodeOf)
	})
}

func (s *service) runsOnSeveralNodes() bool {
	nodes, _ := parseScalar(s.placement.values["instances"]).(int)
	perNode := s.Deploy.Placement.MaxReplicas
	return s.Deploy.Mode == "global" || nodes > 1 || perNode > 0 && uint64(s.GetScale()) > perNode
}

func (s *service) avoidsNodeOf(other *service) bool {
	own, others := asList(s.placement.values["nodes"]), asList(other.placement.values["nodes"])
	isShared := func(node any) bool {
		name, ok := node.(string)
		return !ok || slices.Contains(others, any(name))
	}
	isOther := func(name any) bool { return s != other && name == any(other.Name) }
	return len(own) > 0 && len(others) > 0 && !slices.ContainsFunc(own, isShared) || slices.ContainsFunc(asList(s.placement.values["apart_from"]), isOther)
}

// hasFilesToShare is false for a file that is missing here, and of which the cluster has no volume. Its mounts stay as they are deployed.
func (t *translator) hasFilesToShare(file string) bool {
	return !t.isMissing(file) || t.project.deployed.hasVolume(t.storageServiceName(fileVolumePrefix, file)) ||
		t.project.deployed.hasVolume(label.WithHashSuffix(t.storageServiceName(fileVolumePrefix, file), label.Mount(t.displayPath(file))))
}

// isMissing reports whether this machine cannot tell what a path of the project contains.
func (t *translator) isMissing(path string) bool {
	_, err := os.Stat(path)
	return t.project.fromCluster || os.IsNotExist(err)
}

// volumePathOf returns the outermost writable path that contains a mount's source, and the source's path in that volume.
func (t *translator) volumePathOf(m mount) (holder, subpath string, ok bool) {
	isFile := t.isFile(m.Source)
	if isFile && !slices.Contains(t.writable, filepath.Clean(m.Source)) {
		return "", "", false
	}
	for _, holder := range t.writable { // parents are sorted before what is in them
		if subpath, inside := relativeInside(holder, m.Source); inside && isFile && subpath == "." {
			return holder, filepath.Base(holder), true
		} else if inside {
			return holder, subpath, true
		}
	}
	return "", "", false
}

func (t *translator) mountProjectPath(s *service, m mount) {
	shown := t.displayPath(m.Source)
	switch missing := t.recordPathKind(m.Source) == missingPath; {
	case missing && m.Bind != nil && !bool(m.Bind.CreateHostPath):
		t.addError(m.at, "Create the missing file or directory, or correct the path.", "%s does not exist", shown)
	case missing && !m.ReadOnly && len(path.Ext(shown)) > len(".d") && path.Ext(shown) == path.Ext(m.Target):
		t.addWarning(m.at, "If you meant to mount a file, create the file before you deploy.", "%s does not exist, and is mounted as an empty directory", shown)
	}
	if holder, subpath, ok := t.volumePathOf(m); ok && !(s.isReplicatedPostgres() && t.isFile(m.Source)) {
		volume := t.addStorageService(t.displayPath(holder), &storageService{at: m.at, name: t.volumeNameForPath(holder), path: holder, isVolume: true})
		if s.runsOnSeveralNodes() {
			t.addError(m.at, "If no service writes there, add :ro wherever it is mounted. Otherwise run all replicas on one node.",
				"%s runs on several nodes, which cannot share the writable mount %s", s.Name, t.displayPath(holder))
		}
		t.writeVolumeMount(s, m, volume, subpath)
		t.notePrivateCopy(s, m, volume)
		return
	}
	for _, holder := range t.writable {
		if _, inside := relativeInside(m.Source, holder); inside && holder != m.Source {
			t.addWarning(m.at, "To see what services write, also mount the path that they write to in this service.", "the read-only mount %s does not show what services write to %s", shown, t.displayPath(holder))
		}
		if _, inside := relativeInside(holder, m.Source); inside && holder != m.Source && holder != t.project.Dir {
			t.addWarning(m.at, "To see what services write, mount the directory instead of the file.", "the read-only mount %s does not show what services write to %s", shown, t.displayPath(holder))
		}
	}
	if t.shouldMountEmptyDirectory(s, m) {
		t.addNote("%s does not exist, and is mounted as an empty directory", shown)
		s.tmpfs = append(s.tmpfs, formatTmpfs(m))
		return
	}
	if !m.ReadOnly && !t.isMissing(m.Source) {
		t.addNote("%s is read-only in %s, because several nodes cannot share a writable file", shown, s.Name)
	}
	if files := t.mountLocalFiles(m.at, m.Source, m.Target); files != nil && !m.ReadOnly {
		t.notePrivateCopy(s, m, files)
	}
}

// notePrivateCopy records that the deployed service has a private copy of the file, as release cb9a0d2 made them.
func (t *translator) notePrivateCopy(s *service, m mount, replacement *storageService) {
	for _, b := range t.project.deployed.mountsOfDeployedService(s.name) {
		if b.Writable && b.Package != "" && b.At == path.Clean(m.Target) {
			replacement.private = append(replacement.private, PrivateCopy{Service: s.name, At: b.At, Path: m.Source, Package: t.project.deployed.Packages[b.Package]})
		}
	}
}

// mountLocalFiles mounts a read-only copy of a local file or directory, and returns the service with its package.
func (t *translator) mountLocalFiles(at keyPath, source, target string) *storageService {
	shown := t.displayPath(source)
	if t.isMissing(source) {
		if t.recordPathKind(source) == missingPath || !t.keepDeployedMount(at, source, target) {
			t.addError(at, "Create the missing file or directory, or correct the path.", "%s does not exist", shown)
		}
		return nil
	}
	name := t.storageServiceName(filesPackagePrefix, source)
	if owner := t.nameOwners[name]; owner != "" && owner != shown {
		name = label.WithHashSuffix(name, shown)
	}
	files := t.addStorageService(shown, &storageService{at: at, name: name, path: source})
	inside := "${package." + files.name + "}"
	if t.isFile(source) {
		inside += hcltext.Escape("/" + filepath.Base(source))
	}
	t.writeBlock(at, "mount", target, func() {
		t.writeAttribute(at, "source", hclExpression(`"`+inside+`"`))
		t.writeAttributeIfNonZero(at, "listed", !t.project.PackagesData)
	})
	return files
}

// keepDeployedMount repeats the deployed block that mounts a path which is missing here. It prefers the block of the service that is being written.
func (t *translator) keepDeployedMount(at keyPath, source, target string) bool {
	deployed, shown := &t.project.deployed, t.displayPath(source)
	for _, user := range append([]*element{deployed.service(t.open.label)}, deployed.tree().all("service")...) {
		if user == nil {
			continue
		}
		for _, b := range deployed.mountsOfDeployedService(user.label) {
			isOwn := user.label == t.open.label && b.At == path.Clean(target)
			block := cmp.Or(user.block("mount", b.At), user.block("mount", target))
			isSource := deployed.Labels[b.Package] == label.Mount(shown)
			if block == nil || !isSource && !(isOwn && deployed.Labels[b.Package] == "") {
				continue
			}
			if b.Package != "" {
				t.addStorageService(shown, &storageService{at: at, name: b.Package, path: source})
			}
			t.open.body = append(t.open.body, &element{at: at, name: "mount", label: target, body: block.body})
			t.warnMissingPathKeepsContent(at, shown, "content")
			return true
		}
	}
	return false
}

// writeProjectFiles completes the service that holds the files of a path.
func (t *translator) writeProjectFiles(s *storageService) {
	entries, err := os.ReadDir(s.path)
	isMissing, hasFiles := t.isMissing(s.path), len(entries) > 0 || os.IsPermission(err)
	switch {
	case !s.isVolume && isMissing:
		t.keepDeployedPackages(s.name)
		t.writePackage(s)
	case t.project.PackagesData && os.IsPermission(err):
		t.addError(s.at, "Deploy as a user who has permission to read this path.", "%v", err)
	case t.project.PackagesData:
		if hasFiles || !s.isVolume || isFile(s.path) {
			t.writePackage(s)
		}
	case s.isSite: // the proxy needs the files themselves, and would serve a listing's data, which has all of them
		t.writePackage(s)
		t.listProjectFiles(s)
		t.sites[s.name] = t.mounted[s.name]
		delete(t.mounted, s.name)
	case !s.isVolume:
		t.writePackage(s)
		t.listProjectFiles(s)
	default:
		if !t.isFile(s.path) {
			t.recordExistingData(s, hasFiles && !isMissing)
		} else if isMissing && t.project.deployed.Packages[s.name] != "" && t.keepDeployedPackages(s.name) { // the volume is older than listings
			t.writePackage(s)
		}
		if !s.isForPostgres { // a replicated server keeps its data in another form
			t.listProjectFiles(s)
		}
	}
}

func (t *translator) writePackage(s *storageService) {
	location, inside := relativeInside(t.project.Dir, s.path)
	if !inside {
		location = path.Join(s.name, filepath.Base(s.path))
		t.Outside[location] = s.path
	}
	if t.writeAttribute(s.at, "package", t.displayPath(filepath.Join(t.project.Dir, location))); t.isFile(s.path) {
		t.writeAttribute(s.at, "unpack", false)
	}
}

// fileNamePattern matches what is usually the name of a file, such as nginx.conf or Caddyfile, but not conf.d.
var fileNamePattern = startup.LazyRegexp(`(?i)(\.\w{2,}|file)$`)

// shouldMountEmptyDirectory reports whether a read-only mount of a missing path should get an empty directory, as under Docker. It should not if the path
// looks like a file, or if the deployed service may have files there; both are errors.
func (t *translator) shouldMountEmptyDirectory(s *service, m mount) bool {
	p := t.project
	if p.fromCluster { // without a checkout, repeat the decision of the last deployment
		mountsIt := func(deployed *element) bool { return deployed.child("run").child("tmpfs").hasText(formatTmpfs(m)) }
		return t.recordPathKind(m.Source) == missingPath && p.deployed.hasService(mountsIt)
	}
	mayLoseFiles := p.deployed.hasMountAt(s.name, m.Target)
	isLikeFile := fileNamePattern().MatchString(m.Source) || fileNamePattern().MatchString(m.Target)
	return t.recordPathKind(m.Source) == missingPath && p.isFileMissingLocally(m.Source) && !mayLoseFiles && !isLikeFile
}
