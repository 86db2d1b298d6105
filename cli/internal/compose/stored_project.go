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

// LoadStored reads the project that the cluster keeps, for a machine without a checkout. Of opts, only Deployed, EnvFiles,
// Profiles and Services count. The shell's variables do not: another person wrote the files, and must not get those.
func LoadStored(ctx context.Context, opts Options) *Project {
	p := newProject(opts.Deployed)
	p.fromCluster = true
	root, err := os.MkdirTemp("", "isonomia-project-")
	if err == nil {
		defer func() { _ = os.RemoveAll(root) }() // the system cleans up what is left there
		p.storedRoot = root
		opts.Dir, err = p.writeStored(root)
	}
	if err != nil {
		p.add(config.SeverityError, config.Range{}, "", fmt.Sprintf("the stored Compose files cannot be read: %v", err))
		return p
	}
	opts.Files, opts.Environ = nil, nil
	for _, file := range p.deployed.Project.Main {
		opts.Files = append(opts.Files, filepath.Join(opts.Dir, filepath.FromSlash(file)))
	}
	if len(opts.Profiles) == 0 {
		opts.Profiles = p.deployed.Profiles
	}
	p.read(ctx, opts)
	p.useStoredNames()
	return p
}

// writeStored writes the files that the loader reads by itself, and returns the project's directory.
func (p *Project) writeStored(root string) (dir string, err error) {
	files := maps.Clone(p.deployed.Project.Files)
	if len(p.deployed.Project.Main) == 0 || slices.ContainsFunc(p.deployed.Project.Main, func(name string) bool { return files[name] == "" }) {
		return "", errors.New("one of the project's main Compose files is missing")
	}
	for _, file := range p.deployed.EnvFiles {
		if file.Use == forInclude {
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

func (p *Project) envFileText(values storedValues) string {
	escape := strings.NewReplacer(`\`, `\\`, `"`, `\"`, `$`, `$$`, "\n", `\n`, "\r", `\r`)
	var b strings.Builder
	for _, name := range state.SortedKeys(values) {
		fmt.Fprintf(&b, "%s=\"%s\"\n", name, escape.Replace(p.variables.reveal(p.restore(values[name], nil))))
	}
	return b.String()
}

// useStoredNames makes messages name the files as the user knows them, and not by their temporary paths.
func (p *Project) useStoredNames() {
	files := map[string][]byte{}
	for file, text := range p.Source.Files {
		files[p.stored(file)] = text
	}
	p.Source.Files = files
	for i := range p.docs.all {
		p.docs.all[i].file = p.stored(p.docs.all[i].file)
	}
	for i := range p.main {
		p.main[i] = p.stored(p.main[i])
	}
	for i, d := range p.diagnostics {
		if _, isStored := below(p.storedRoot, d.Subject.File); isStored {
			p.diagnostics[i].Subject.File = p.stored(d.Subject.File)
		}
	}
}

// mayInclude reports whether the loader may read a file. A stored project must not name other files of this machine.
func (p *Project) mayInclude(file string) bool {
	_, isStored := below(p.storedRoot, file)
	return !p.fromCluster || isStored
}

// asInCheckout returns the source of a bind mount of a stored project as the machine with the checkout saw it. An absolute path
// into that checkout, such as ${PWD}/data, is a file of the project, and ~ is the home directory on that machine.
func (p *Project) asInCheckout(source, written string) string {
	if !p.fromCluster {
		return source
	}
	if home, err := os.UserHomeDir(); err == nil && strings.HasPrefix(written, "~") {
		rest, _ := below(home, source)
		source = path.Join(p.deployed.Home, rest)
	}
	if rel, inside := below(filepath.FromSlash(p.deployed.Dir), source); inside && p.deployed.Dir != "/" {
		return filepath.Join(p.Dir, filepath.FromSlash(rel))
	}
	return source
}
