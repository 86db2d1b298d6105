package compose

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// LoadStored loads the project that the cluster stores, for a user without a checkout. It uses only Deployed, EnvFiles, Profiles, Scale and Services of
// opts. It ignores the shell's variables, because files that somebody else wrote must not be able to read them.
func LoadStored(ctx context.Context, opts Options) *Project {
	p := newProject(ctx, opts.Deployed)
	p.fromCluster = true
	root, err := os.MkdirTemp("", "isonomia-project-")
	if err == nil {
		defer func() { _ = os.RemoveAll(root) }() // ignore the error: the operating system cleans up leftover temporary files
		p.storedRoot = root
		opts.Dir, err = p.writeStoredFiles(root)
	}
	if err != nil {
		p.addDiagnostic(config.SeverityError, config.Range{}, "", fmt.Sprintf("the stored Compose files cannot be read: %v", err))
		return p
	}
	opts.Files, opts.Environ = nil, nil
	for _, file := range p.deployed.Project.Main {
		opts.Files = append(opts.Files, filepath.Join(opts.Dir, filepath.FromSlash(file)))
	}
	if len(opts.Profiles) == 0 {
		opts.Profiles = p.deployed.Profiles
	}
	p.readProjectFiles(ctx, opts)
	p.restoreOriginalFileNames()
	return p
}

// load loads the Compose files with which the project was deployed. It returns nil if the cluster has none.
func (d *Deployed) load(ctx context.Context) (_ *Project, err error) {
	if d == nil || d.Project == nil {
		return nil, nil
	}
	whole := *d
	if whole.Whole = nil; d.Whole != nil {
		if whole.Project, err = d.Whole(); err != nil || whole.Project == nil {
			return nil, err
		}
	}
	return LoadStored(ctx, Options{Deployed: &whole}), nil
}

// writeStoredFiles writes the stored project's files below root, for the Compose loader to read, and returns the project's directory.
func (p *Project) writeStoredFiles(root string) (dir string, err error) {
	files := maps.Clone(p.deployed.Project.Files)
	if len(p.deployed.Project.Main) == 0 || slices.ContainsFunc(p.deployed.Project.Main, func(name string) bool { return files[name] == "" }) {
		return "", errors.New("one of the project's main Compose files is missing")
	}
	for _, file := range p.deployed.EnvFiles {
		if file.Use == envFileForInclude {
			files[file.Path] = p.envFileText(file.Values)
		}
	}
	const mostParents = 32
	parents := 0
	for _, name := range slices.Concat(state.SortedKeys(files), state.SortedKeys(p.deployed.Paths)) {
		parents = max(parents, min(strings.Count(name, "../"), mostParents))
	}
	dir = strings.Repeat("parent/", parents) + path.Base(p.deployed.Dir)
	inside, err := os.OpenRoot(root)
	if err != nil {
		return "", err
	}
	defer func() { err = errors.Join(err, inside.Close()) }()
	for name, text := range files {
		file := filepath.FromSlash(path.Join(dir, name))
		if err := inside.MkdirAll(filepath.Dir(file), 0o700); err != nil {
			return "", err
		}
		if err := inside.WriteFile(file, []byte(text), 0o600); err != nil {
			return "", err
		}
	}
	return filepath.Join(root, filepath.FromSlash(dir)), nil
}

func (p *Project) envFileText(values valuesWithPasswordRefs) string {
	escape := strings.NewReplacer(`\`, `\\`, `"`, `\"`, `$`, `$$`, "\n", `\n`, "\r", `\r`)
	var b strings.Builder
	for _, name := range state.SortedKeys(values) {
		fmt.Fprintf(&b, "%s=\"%s\"\n", name, escape.Replace(p.variables.revealPasswords(p.restoreDeployedValue(values[name], nil))))
	}
	return b.String()
}

// restoreOriginalFileNames replaces the temporary paths of a stored project's files with their original names, for use in messages.
func (p *Project) restoreOriginalFileNames() {
	files := map[string][]byte{}
	for file, text := range p.Source.Files {
		files[p.storedPathKey(file)] = text
	}
	p.Source.Files = files
	for i := range p.docs.all {
		p.docs.all[i].file = p.storedPathKey(p.docs.all[i].file)
	}
	for i := range p.mainFiles {
		p.mainFiles[i] = p.storedPathKey(p.mainFiles[i])
	}
	for i, d := range p.diagnostics {
		if _, isStored := relativeInside(p.storedRoot, d.Subject.File); isStored {
			p.diagnostics[i].Subject.File = p.storedPathKey(d.Subject.File)
		}
	}
}

// mayLoaderReadFile reports whether the Compose loader may read a file. A project from the cluster must not read local files outside itself.
func (p *Project) mayLoaderReadFile(file string) bool {
	_, isStored := relativeInside(p.storedRoot, file)
	return !p.fromCluster || isStored
}

// resolveMountInOriginalCheckout resolves a stored project's bind mount source as on the machine that deployed it. An absolute path into that checkout, such as
// ${PWD}/data, is a project file, and ~ is the home directory on that machine.
func (p *Project) resolveMountInOriginalCheckout(source, written string) string {
	if !p.fromCluster {
		return source
	}
	if home, err := os.UserHomeDir(); err == nil && strings.HasPrefix(written, "~") {
		rest, _ := relativeInside(home, source)
		source = path.Join(p.deployed.Home, rest)
	}
	if rel, inside := relativeInside(filepath.FromSlash(p.deployed.Dir), source); inside && p.deployed.Dir != "/" {
		return filepath.Join(p.Dir, filepath.FromSlash(rel))
	}
	return source
}
