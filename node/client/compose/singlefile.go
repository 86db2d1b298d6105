package compose

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// mountProjectFile translates a bind mount of a single project file. Most such files are configuration that merely lacks :ro, so each deploy must
// update them. A data file is put in a volume instead.
func (t *translator) mountProjectFile(s *service, m mount) {
	shown := t.displayPath(m.Source)
	_, private := t.readPrivateFile(m.at, m.Source)
	isCopied := !m.ReadOnly && !s.isReplicatedPostgres()
	switch {
	case private && isCopied:
		t.addWarning(m.at, "Add :ro to the mount. If the program must write to the file, mount the file's directory instead.", "%s is stored as a secret, so the program's changes to the file are lost when the container restarts", shown)
	case private && !m.ReadOnly:
		t.addWarning(m.at, "Add :ro to the mount. If the program must write to the file, mount the file's directory instead.", "%s is mounted read-only, and each deploy copies your edits of the file to the cluster", shown)
	case !private && t.isDataFile(m.Source):
		t.addWarning(m.at, "If no service writes to this file, add :ro wherever it is mounted. Each deploy then brings your edits to the cluster.", copiedOnceWarning, shown)
		t.mountDataFile(s, m)
		return
	case !m.ReadOnly && !isCopied:
		t.addWarning(m.at, "Add :ro to the mount, or :rw if the program must write to the file.", "%s is mounted read-only, and each deploy copies your edits of the file to the cluster", shown)
	}
	if isCopied && !private {
		t.warnIfDependentMountsSameFile(s, m)
	}
	t.mountLocalFiles(m.at, m.Source, m.Target, isCopied)
}

// isDataFile reports whether a service writes to a file. It ignores the file's content, so that an edit cannot turn data into configuration.
func (t *translator) isDataFile(file string) bool {
	byName := slices.Contains([]string{".db", ".sqlite", ".sqlite3", ".log"}, strings.ToLower(filepath.Ext(file)))
	return slices.ContainsFunc(t.services, func(s *service) bool {
		return slices.ContainsFunc(t.mountsOf(s), func(m mount) bool {
			return m.Type == types.VolumeTypeBind && m.Source == file && !m.ReadOnly && (byName || t.isExplicitlyWritable(m))
		})
	})
}

// isExplicitlyWritable reports whether a mount says :rw or read_only: false, rather than being writable by default.
func (t *translator) isExplicitlyWritable(m mount) bool {
	item := t.docs.exactNode(m.at)
	short := t.docs.interpolatedText(item)
	return t.docs.valueAtSteps(item, "read_only") != nil || slices.Contains(strings.Split(short[strings.LastIndex(short, ":")+1:], ","), "rw")
}

func (t *translator) mountDataFile(s *service, m mount) {
	holder, subpath := m.Source, filepath.Base(m.Source)
	for _, dir := range t.writable { // the first match is the outermost writable directory, because parents are sorted before their subdirectories
		if rel, inside := relativeInside(dir, m.Source); inside {
			holder, subpath = dir, rel
			break
		}
	}
	t.writeVolumeMount(s, m, t.addStorageService(t.displayPath(holder), &storageService{at: m.at, name: t.volumeNameForPath(holder), path: holder, isVolume: true}), subpath)
}

// warnIfDependentMountsSameFile warns if a service that depends on writer mounts the same file: each gets its own copy, so writer's changes are not seen.
func (t *translator) warnIfDependentMountsSameFile(writer *service, m mount) {
	isSameFile := func(other mount) bool { return other.Type == types.VolumeTypeBind && other.Source == m.Source }
	for _, reader := range t.services {
		if reader != writer && slices.ContainsFunc(t.mountsOf(reader), isSameFile) && t.dependsOnTransitively(reader, writer) {
			t.addWarning(m.at, "If "+writer.Name+" writes to the file, add :rw to this mount, so that the services share one file. Otherwise add :ro.",
				"%s gets its own copy of %s, so %s does not see what %s writes to it", writer.Name, t.displayPath(m.Source), reader.Name, writer.Name)
			return
		}
	}
}

// dependsOnTransitively reports whether s depends on another service, directly or through others.
func (t *translator) dependsOnTransitively(s, dependency *service) bool {
	reached := []*service{s}
	for i := 0; i < len(reached); i++ {
		for name := range reached[i].DependsOn {
			if next := t.byName[name]; next != nil && !slices.Contains(reached, next) {
				reached = append(reached, next)
			}
		}
	}
	return slices.Contains(reached[1:], dependency)
}
