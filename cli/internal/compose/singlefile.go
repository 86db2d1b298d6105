package compose

import (
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"
)

// singleFile mounts a file of the project. Most are configuration, whose authors have left out :ro and expect their edits to
// arrive. The others are data, and lie in a volume.
func (t *translator) singleFile(s *service, m mount) {
	shown := t.relative(m.Source)
	_, private := t.readPrivate(m.at, m.Source)
	isCopied := !m.ReadOnly && t.project.WritableFiles && !t.project.FirstTranslation && !s.isServer()
	switch {
	case private && isCopied:
		t.warn(m.at, "Add :ro to the mount. If the program must write to the file, mount the file's directory instead.", "%s is stored as a secret, so the program's changes to the file are lost when the container restarts", shown)
	case private && !m.ReadOnly:
		t.warn(m.at, "Add :ro to the mount. If the program must write to the file, mount the file's directory instead.", "%s is mounted read-only, and each deploy copies your edits of the file to the cluster", shown)
	case !private && t.isData(m.Source):
		if t.takesEffect(m.at, "%s is mounted read-only", shown) {
			t.warn(m.at, "If no service writes to this file, add :ro wherever it is mounted. Each deploy then brings your edits to the cluster.", copiedOnce, shown)
			t.dataFile(s, m)
			return
		}
	case !m.ReadOnly && !isCopied:
		t.warn(m.at, "Add :ro to the mount, or :rw if the program must write to the file.", "%s is mounted read-only, and each deploy copies your edits of the file to the cluster", shown)
	}
	t.files(m.at, m.Source, m.Target, isCopied)
}

// isData reports whether a service writes to a file. Its content has no say, so that no edit turns data into configuration.
func (t *translator) isData(file string) bool {
	byName := slices.Contains([]string{".db", ".sqlite", ".sqlite3", ".log"}, strings.ToLower(filepath.Ext(file)))
	return slices.ContainsFunc(t.services, func(s *service) bool {
		return slices.ContainsFunc(t.mountsOf(s), func(m mount) bool {
			return m.Type == types.VolumeTypeBind && m.Source == file && !m.ReadOnly && (byName || t.saysWritable(m))
		})
	})
}

// saysWritable tells :rw and read_only: false from the default.
func (t *translator) saysWritable(m mount) bool {
	item := t.docs.written(m.at)
	short := t.docs.text(item)
	return t.docs.value(item, "read_only") != nil || slices.Contains(strings.Split(short[strings.LastIndex(short, ":")+1:], ","), "rw")
}

func (t *translator) dataFile(s *service, m mount) {
	holder, subpath := m.Source, filepath.Base(m.Source)
	for _, dir := range t.writable { // the outermost comes first
		if rel, inside := below(dir, m.Source); inside {
			holder, subpath = dir, rel
			break
		}
	}
	t.volume(s, m, t.addStore(t.relative(holder), &store{at: m.at, name: t.pathVolumeName(holder), path: holder, isVolume: true}), subpath)
}
