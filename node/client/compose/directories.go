package compose

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/internal/text/shellword"
)

// Texts for warnings about mounted project directories: Docker shares such a directory with the container, but Isonomia gives it a copy.

const (
	copiedOnceWarning = "%s is data, so only the first deploy copies it to the cluster; later edits on this computer do not arrive in the container by themselves, and what services write does not appear on this computer"
	useHostPathHint   = "To share files with a node's own programs, mount an absolute path outside the project."
)

// warnDirectoryIsCopied warns that the container gets only a copy of a mounted directory. Non-empty read-only directories need no warning.
func (t *translator) warnDirectoryIsCopied(s *storageService) {
	if s.path == "" || isFile(s.path) {
		return
	}
	shown := t.displayPath(s.path)
	switch empty := hasNoFiles(s.path); {
	case s.isVolume && empty:
		t.addWarning(s.at, useHostPathHint+t.directoryCopyCommandsHint(s.path), copiedOnceWarning, shown)
	case s.isVolume: // suggest no command that copies the whole directory, because it would overwrite newer files
		t.addWarning(s.at, "If no service writes to this directory, add :ro wherever it is mounted. Each deploy then brings your edits to the cluster. "+
			"Otherwise each deploy offers to copy the edited files that git tracks, and isonomia cp copies any file. "+useHostPathHint, copiedOnceWarning, shown)
	case empty:
		t.addWarning(s.at, useHostPathHint, "the mounted directory %s has no files, and files that you add to it arrive in the container only with the next deploy", shown)
	}
}

// fileNamePattern matches what is usually the name of a file, such as nginx.conf or Caddyfile, but not conf.d.
var fileNamePattern = lazyRegexp(`(?i)(\.\w{2,}|file)$`)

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

// hasNoFiles reports whether a directory is missing, or contains only subdirectories and placeholder files such as .gitkeep.
func hasNoFiles(dir string) bool {
	placeholders := []string{".gitkeep", ".keep", ".gitignore", ".placeholder", ".DS_Store"}
	entries, err := os.ReadDir(dir)
	if err != nil {
		return os.IsNotExist(err)
	}
	return !slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		if e.IsDir() {
			return !hasNoFiles(filepath.Join(dir, e.Name()))
		}
		return !slices.Contains(placeholders, e.Name())
	})
}

// directoryCopyCommandsHint returns a hint with cp commands that copy a directory out of a container and back, or "" if no service is suitable.
func (t *translator) directoryCopyCommandsHint(dir string) string {
	local := dir
	if absPath(".") == t.project.Dir {
		local = t.displayPath(dir)
	}
	command := func(from, to string) string {
		return fmt.Sprintf("\n  isonomia cp --system %s %s %s", toValidModelName(t.project.spec.Name), shellword.Quote(from+"/."), shellword.Quote(to))
	}
	for _, s := range t.services {
		for _, m := range t.mountsOf(s) {
			writes := m.Type == types.VolumeTypeBind && !m.ReadOnly && filepath.Clean(m.Source) == dir
			if writes && !s.isJob && !s.isReplicatedPostgres() {
				inside := s.name + ":" + path.Clean(m.Target)
				return " Or copy the files out of the container and back in:" + command(inside, local) + command(local, inside) // copy out first, which creates the local directory if it is missing
			}
		}
	}
	return ""
}
