package compose

import (
	"cmp"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/consts"
	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// inputs is everything that a translation has read beside the YAML files. The cluster stores it as api.Project.Inputs, so that a
// later translation can do without the files that are missing on its machine. It is a stored format: only add fields.
// A checkout first gets only the fields that api.Project.Outline keeps; see needDeployedValues for the others.
//
// Paths are relative to the project's directory, with slashes.
type inputs struct {
	Name     string   `json:"name"`
	Dir      string   `json:"dir"`  // absolute, on the machine that had the checkout
	Home     string   `json:"home"` // what ~ stood for there
	Profiles []string `json:"profiles,omitempty"`

	// Shell and EnvFiles have only the variables that the project uses.
	Shell    storedValues    `json:"shell,omitempty"`
	EnvFiles []storedEnvFile `json:"env_files,omitempty"`
	// Hidden names variables that do not look like passwords, and yet have the value of one.
	Hidden []string `json:"hidden,omitempty"`

	Paths     map[string]storedPath `json:"paths,omitempty"`
	Builds    map[string]string     `json:"builds,omitempty"` // the tags of built images, by the service's name in the model
	Passwords []storedPassword      `json:"passwords,omitempty"`
	// Unapplied names the containers whose changes in the files were left out, because the deployment named other services.
	Unapplied []string `json:"unapplied,omitempty"`
	// Warnings has the warningID of each warning about the files that the deploying person has seen.
	Warnings []string `json:"warnings,omitempty"`
	// Tracked has hashes of the files that were copied into the volumes of the project's directories.
	Tracked *trackedFiles `json:"tracked,omitempty"`

	usedSecrets map[string]bool // by the model, while it is stored
}

// storedValue is a text in which each password is its index in inputs.Passwords, between two NUL characters.
type storedValue string

type storedValues map[string]storedValue

var storedToken = pattern("\x00(\\d{1,9})\x00")

// storedPassword refers to the secret that has the password, so that its present value counts. Only a password that is no
// secret of its own, such as a build argument, has a Value.
type storedPassword struct {
	Scope  string `json:"scope,omitempty"`
	Name   string `json:"name"`
	Secret string `json:"secret,omitempty"`
	Value  []byte `json:"value,omitempty"`
}

// envFileUse says who reads an env file.
type envFileUse string

const (
	forProject envFileUse = "project" // .env or --env-file
	forInclude envFileUse = "include" // that of an included project
	forService envFileUse = "service" // env_file
)

type storedEnvFile struct {
	Path    string       `json:"path"`
	Use     envFileUse   `json:"use"`
	Service string       `json:"service,omitempty"`
	Values  storedValues `json:"values,omitempty"`
}

type pathKind string

const (
	missingPath   pathKind = ""
	filePath      pathKind = "file"
	directoryPath pathKind = "directory"
)

// storedPath is a file or a directory that the project names. Its content is a deployed package, unless it has Content.
type storedPath struct {
	Kind    pathKind    `json:"kind"`
	Content storedValue `json:"content,omitempty"` // of a file that became a secret or a part of the model
}

// readEnv is an env file with the variables that it has set, and tokens for their passwords.
type readEnv struct {
	path    string // absolute
	use     envFileUse
	service string
	values  types.Mapping
}

// stored returns the path by which inputs know a file of this machine.
func (p *Project) stored(path string) string {
	rel, _ := below(p.Dir, absolute(path))
	return cmp.Or(rel, filepath.ToSlash(path))
}

// Stored returns the project as the cluster keeps it.
func (m *Model) Stored() *api.Project {
	p := m.project
	out := &api.Project{Files: map[string]string{}}
	name := func(file string) string {
		switch {
		case file == impliedFile:
			return fileNames[0]
		case p.fromCluster:
			return file
		}
		return p.stored(file)
	}
	for file, text := range p.Source.Files {
		out.Files[name(file)] = string(text)
	}
	for _, file := range p.main {
		out.Main = append(out.Main, name(file))
	}
	out.Inputs, _ = json.Marshal(m.inputs()) // plain data always encodes
	return out
}

func (m *Model) inputs() *inputs {
	p := m.project
	in := &inputs{Name: p.spec.Name, Dir: filepath.ToSlash(p.Dir), Profiles: p.profiles, Builds: m.builtTags, Unapplied: m.unapplied, Paths: map[string]storedPath{}}
	home, _ := os.UserHomeDir() // without one, the loader has expanded no ~ either
	if in.Home = filepath.ToSlash(home); p.fromCluster {
		in.Dir, in.Home = p.deployed.Dir, p.deployed.Home
	}
	in.usedSecrets = secretsIn(string(m.Source.Files[ModelFile]))
	used := p.usedVariables()
	in.Shell = m.storeValues(in, p.shell, used)
	for _, file := range slices.Concat(p.readEnvs, p.includedEnvs()) {
		only := used
		if file.use == forService {
			only = nil
		}
		in.EnvFiles = append(in.EnvFiles, storedEnvFile{Path: p.stored(file.path), Use: file.use, Service: file.service, Values: m.storeValues(in, file.values, only)})
	}
	for _, path := range state.SortedKeys(m.paths) {
		in.Paths[path] = storedPath{Kind: m.paths[path].kind, Content: m.storeValue(in, m.paths[path].content)}
	}
	if in.Tracked = cmp.Or(m.tracked, p.deployed.Tracked); in.Tracked != nil && in.Tracked.Revision == 0 {
		in.Tracked = nil
	}
	in.Warnings = slices.Compact(slices.Sorted(slices.Values(m.warnings)))
	if p.fromCluster { // some warnings need the checkout
		in.Warnings = p.deployed.Warnings
	}
	slices.Sort(in.Hidden)
	in.Hidden = slices.Compact(in.Hidden)
	return in
}

// usedVariables returns the variables that were interpolated, and those that the loader takes by their names.
func (p *Project) usedVariables() map[string]bool {
	used := maps.Clone(p.variables.used)
	for _, name := range []string{consts.ComposeProjectName, consts.ComposeProfiles, consts.ComposeFilePath, consts.ComposePathSeparator} {
		used[name] = true
	}
	for _, s := range p.spec.Services {
		if s.Build != nil {
			maps.Copy(used, p.passedOn(s.Build.Args))
		}
	}
	for _, s := range p.spec.Secrets {
		used[s.Environment] = true
	}
	for _, c := range p.spec.Configs {
		used[c.Environment] = true
	}
	return used
}

// passedOn returns the entries that may have been written without a value, because they have that of the project's variable.
func (p *Project) passedOn(entries types.MappingWithEquals) map[string]bool {
	names := map[string]bool{}
	for name, value := range entries {
		if own, isSet := p.spec.Environment[name]; value != nil && (!isSet || own == *value) {
			names[name] = true
		}
	}
	return names
}

// storeValues stores all values if only is nil.
func (m *Model) storeValues(in *inputs, values types.Mapping, only map[string]bool) storedValues {
	out := storedValues{}
	for _, name := range state.SortedKeys(values) {
		if only != nil && !only[name] {
			continue
		}
		out[name] = m.storeValue(in, values[name])
		const shortest = 4 // a shorter text occurs in passwords by chance
		value := values[name]
		isPart := func(pw password) bool {
			return pw.value == value || len(value) >= shortest && pw.scope != "" && pw.scope != fileScope && strings.Contains(pw.value, value)
		}
		if value != "" && slices.ContainsFunc(m.project.variables.passwords, isPart) {
			in.Hidden = append(in.Hidden, name)
		}
	}
	return out
}

func (m *Model) storeValue(in *inputs, text string) storedValue {
	v := m.project.variables
	return storedValue(v.token.ReplaceAllStringFunc(text, func(token string) string {
		pw := v.lookUp(token)
		stored := storedPassword{Scope: pw.scope, Name: pw.name, Value: []byte(pw.value)}
		if secret := m.secretNames[pw]; secret != "" && in.usedSecrets[secret] {
			stored.Secret, stored.Value = secret, nil
		}
		in.Passwords = append(in.Passwords, stored)
		return fmt.Sprintf("\x00%d\x00", len(in.Passwords)-1)
	}))
}

// DescribeVariables returns a line NAME=VALUE for each variable of a stored project, below a line that says where it came from.
// Passwords appear only as the names of their secrets.
func DescribeVariables(project *api.Project) string {
	var in inputs
	if json.Unmarshal(project.Inputs, &in) != nil {
		return ""
	}
	var b strings.Builder
	describe := func(origin string, values storedValues) {
		if len(values) > 0 {
			fmt.Fprintf(&b, "from %s:\n", origin)
		}
		for _, name := range state.SortedKeys(values) {
			fmt.Fprintf(&b, "  %s=%s\n", name, in.describe(name, values[name]))
		}
	}
	describe("the shell", in.Shell)
	for _, file := range in.EnvFiles {
		describe(strings.TrimSuffix(file.Path+", for "+file.Service, ", for "), file.Values)
	}
	return b.String()
}

func (in *inputs) describe(name string, value storedValue) string {
	const hidden = "(a password)"
	if slices.Contains(in.Hidden, name) {
		return hidden
	}
	text := in.replacePasswords(value, func(pw storedPassword) string {
		if pw.Secret == "" {
			return hidden
		}
		return "(the secret " + pw.Secret + ")"
	})
	return strings.ReplaceAll(text, "\n", `\n`)
}
