package compose

import (
	"cmp"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/image/listing"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/client/hcltext"
	"github.com/isonomia-mesh/isonomia/node/client/ignore"
)

// ProjectFiles is a mounted file or directory of the project, whose package the deployment has yet to make.
type ProjectFiles struct {
	Service     string // the volume or package in the model
	Path, Shown string
	IsVolume    bool
	IsFile      bool
	IsMissing   bool // this machine does not have it, so it stays as it is deployed
	ForUser     bool // as in Data
	Private     []PrivateCopy

	// Withheld has the paths that the last call of Source has left out because the project is a copy.
	Withheld map[string]bool

	projectDir string
	copyFiles  *copyFiles
}

// PrivateCopy is a deployed container's own copy of a file, which the deployment replaces.
type PrivateCopy struct {
	Service, At string
	Path        string // of the file on this machine
	Package     string // the id of the package from which the copy was made
}

func (t *translator) listProjectFiles(s *storageService) {
	t.mounted[s.name] = &ProjectFiles{Service: s.name, Path: s.path, Shown: t.displayPath(s.path), IsVolume: s.isVolume, IsFile: t.isFile(s.path),
		IsMissing: t.isMissing(s.path), ForUser: s.data.ForUser, Private: s.private, projectDir: t.project.Dir, copyFiles: t.project.copyFiles}
}

// Mounts returns the mounted files and directories of the services that this deployment takes from the Compose files.
func (m *Model) Mounts() (all []*ProjectFiles) {
	for _, name := range state.SortedKeys(m.mounted) {
		if block := m.tree.block("service", name); block != nil && block.at != nil { // a deployed block has no place in the YAML files
			all = append(all, m.mounted[name])
		}
	}
	return all
}

// PackageKey returns the key of the files' package in a deployment.
func (f *ProjectFiles) PackageKey() string {
	if f.IsVolume {
		return state.ListingKey(f.Service)
	}
	return f.Service
}

// Source returns the files without those that are not copied: what the ignore file names, and the repository of the project itself.
func (f *ProjectFiles) Source() (listing.Source, error) {
	if f.IsFile && f.copyFiles.withholdsFile(f.Path) {
		return listing.Source{}, f.copyFiles.refusal(f.Path)
	}
	if f.IsFile {
		return listing.Source{Path: f.Path}, nil
	}
	rules, err := ignore.Load(f.Path)
	if err != nil {
		return listing.Source{}, err
	}
	var repositories []string
	if rel, containsProject := relativeInside(f.Path, f.projectDir); containsProject {
		repositories = []string{".git", filepath.ToSlash(filepath.Join(rel, ".git"))}
	}
	withheld, err := f.withheldFromCopy(rules)
	f.Withheld = withheld
	return listing.Source{Path: f.Path, Skip: func(rel string, isDir bool) bool {
		return withheld[rel] || slices.Contains(repositories, rel) || rules.Skips(rel, isDir)
	}}, err
}

// withheldFromCopy returns the paths that only a copy lacks. It refuses a read-only directory of which nothing would be left, such as a build's output.
func (f *ProjectFiles) withheldFromCopy(rules ignore.Rules) (map[string]bool, error) {
	if f.copyFiles == nil {
		return nil, nil
	}
	contents, err := f.copyFiles.divide(f.Path)
	maps.DeleteFunc(contents.Withheld, func(rel string, _ bool) bool {
		return rel == ".git" || rules.Skips(rel, !isFile(filepath.Join(f.Path, rel)))
	})
	if err == nil && !f.IsVolume && len(contents.Withheld) > 0 && len(contents.Given) == 0 {
		err = f.copyFiles.refusal(f.Path)
	}
	return contents.Withheld, err
}

// Revise restarts the deployment's services that see one of the edited paths in a volume. The caller must send Source again.
func (m *Model) Revise(volume string, edited []string, revision string) {
	for _, user := range m.tree.all("service") {
		for _, block := range user.all("volume") {
			subpath := cmp.Or(strings.Join(block.child("subpath").texts(), ""), listing.Top)
			isSeen := func(name string) bool { return subpath == listing.Top || strings.HasPrefix(name+"/", subpath+"/") }
			if user.at == nil || !block.child("from").hasText(volume) || !slices.ContainsFunc(edited, isSeen) {
				continue
			}
			block.body = slices.DeleteFunc(block.body, func(e *element) bool { return e.name == "revision" })
			block.body = append(block.body, &element{at: block.at, name: "revision", value: hclExpression(hcltext.Quote(revision))})
		}
	}
	m.Source.Files[ModelFile], m.origins = m.tree.format()
}
