package compose

import (
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/internal/text/shellword"
)

// Under Docker, the machine and the container share a directory of the project. Here the container has a copy.

const (
	copiedOnce  = "%s is data, so only the first deploy copies it to the cluster; later edits on this computer do not arrive in the container by themselves, and what services write does not appear on this computer"
	useNodePath = "To share files with a node's own programs, mount an absolute path outside the project."
)

// warnOfDirectory says so for all but read-only directories with files, which are configuration.
func (t *translator) warnOfDirectory(s *store) {
	if s.path == "" || isFile(s.path) {
		return
	}
	shown := t.relative(s.path)
	switch empty := hasNoFiles(s.path); {
	case s.isVolume && empty:
		t.warn(s.at, useNodePath+t.copyCommands(s.path), copiedOnce, shown)
	case s.isVolume: // a command for all of its files would replace newer ones
		t.warn(s.at, "If no service writes to this directory, add :ro wherever it is mounted. Each deploy then brings your edits to the cluster. "+
			"Otherwise each deploy offers to copy the edited files that git tracks, and isonomia cp copies any file. "+useNodePath, copiedOnce, shown)
	case empty:
		t.warn(s.at, useNodePath, "the mounted directory %s has no files, and files that you add to it arrive in the container only with the next deploy", shown)
	}
}

// fileName matches what is usually the name of a file, such as nginx.conf or Caddyfile, but not conf.d.
var fileName = pattern(`(?i)(\.\w{2,}|file)$`)

// meansEmptyDirectory reports whether a read-only mount of a missing path should get an empty directory, as under Docker. A missing
// file is an error, and so is a path whose files the deployed service may have.
func (t *translator) meansEmptyDirectory(s *service, m mount) bool {
	p := t.project
	if p.fromCluster { // only a checkout can tell that a path is missing
		return t.kindOf(m.Source) == missingPath && strings.Contains(p.deployed.Model, strconv.Quote(tmpfs(m)))
	}
	mayLoseFiles := p.MayBeDeployed || p.deployed.mountsAt(s.name, m.Target)
	isLikeFile := fileName().MatchString(m.Source) || fileName().MatchString(m.Target)
	return t.kindOf(m.Source) == missingPath && p.isMissing(m.Source) && !mayLoseFiles && !isLikeFile
}

// hasNoFiles reports whether a directory is missing, or has only directories and what keeps them in a repository.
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

// copyCommands returns the part of a hint that copies a directory's files in and out; "" if no service is fit for that.
func (t *translator) copyCommands(dir string) string {
	local := dir
	if absolute(".") == t.project.Dir {
		local = t.relative(dir)
	}
	command := func(from, to string) string {
		return fmt.Sprintf("\n  isonomia cp --system %s %s %s", modelName(t.project.spec.Name), shellword.Quote(from+"/."), shellword.Quote(to))
	}
	for _, s := range t.services {
		for _, m := range t.mountsOf(s) {
			writes := m.Type == types.VolumeTypeBind && !m.ReadOnly && filepath.Clean(m.Source) == dir
			if writes && !s.isJob && !s.isServer() {
				inside := s.name + ":" + path.Clean(m.Target)
				return " Or copy the files out of the container and back in:" + command(inside, local) + command(local, inside) // the first makes a missing directory
			}
		}
	}
	return ""
}
