package compose

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api/message/label"
)

// DeployedMounts returns the files and directories of this checkout that some services mount in the deployed model. It takes nothing from the local
// Compose files, and leaves out the paths that are missing here, or that have changed between file and directory.
func (p *Project) DeployedMounts(services []string) (all []*ProjectFiles) {
	d := &p.deployed
	m, diags := d.config()
	if diags.HasErrors() {
		return nil
	}
	for _, s := range m.Services {
		shown, isMount := label.Set{Services: d.Labels}.MountedPath(s.Name)
		isUsed := slices.ContainsFunc(services, func(user string) bool { return mountsService(m.Service(user), s) })
		if !isMount || !isUsed {
			continue
		}
		files := &ProjectFiles{Service: s.Name, Path: filepath.Join(p.Dir, filepath.FromSlash(shown)), Shown: shown, IsVolume: s.Type == types.Volume, projectDir: p.Dir, copyFiles: p.copyFiles}
		files.IsFile = d.Paths[p.storedPathKey(files.Path)].Kind == filePath
		if info, err := os.Stat(files.Path); err == nil && info.IsDir() != files.IsFile && d.Packages[files.PackageKey()] != "" {
			all = append(all, files)
		}
	}
	return all
}

// mountsService reports whether user, which may be nil, mounts a volume, or a package that has a listing.
func mountsService(user, files *config.Service) bool {
	return user != nil && slices.ContainsFunc(user.Binds(), func(b state.Bind) bool {
		return cmp.Or(b.Shared, b.Package) == files.Name && (b.Shared != "" || b.Listed)
	})
}
