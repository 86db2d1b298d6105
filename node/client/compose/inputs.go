package compose

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"iter"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/consts"
	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/internal/startup"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// storedTranslationInputs records everything that a translation read besides the YAML files. The cluster stores it as api.Project.Inputs, so that a later
// translation works even if files are missing locally. This is a stored format: only add fields. With a checkout, the CLI first fetches only the
// fields that api.Project.Outline keeps; fetchDeployedValues gets the rest.
//
// Paths are relative to the project's directory, with slashes.
type storedTranslationInputs struct {
	Name     string   `json:"name"`
	Dir      string   `json:"dir"`  // the project's absolute directory on the machine that deployed it
	Home     string   `json:"home"` // the home directory on that machine, to which ~ was expanded
	Profiles []string `json:"profiles,omitempty"`

	// Shell and the project-level EnvFiles store only the variables that the project uses; a service's env_file is stored whole.
	Shell    valuesWithPasswordRefs `json:"shell,omitempty"`
	EnvFiles []storedEnvFile        `json:"env_files,omitempty"`
	// Hidden names the variables that must not be displayed, although their stored value has text beside the references to passwords.
	Hidden []string `json:"hidden,omitempty"`

	Paths     map[string]storedPath `json:"paths,omitempty"`
	Builds    map[string]string     `json:"builds,omitempty"` // the tags of built images, by the service's name in the model
	Passwords []storedPassword      `json:"passwords,omitempty"`
	// Unapplied names the services whose changes in the Compose files were not deployed, because the command selected other services.
	Unapplied []string `json:"unapplied,omitempty"`
	// LabelHosts names the ingress blocks that have routes from Traefik's labels. Release cb9a0d2 did not list its own; see traefik_deployed.go.
	LabelHosts []string `json:"label_hosts,omitempty"`
	// Definitions has the digests of the deployed services, by their names in the model.
	Definitions map[string]definitionDigest `json:"definitions,omitempty"`
	// FromShell names the variables of the shell that a copy gets.
	FromShell []string `json:"from_shell,omitempty"`

	// These are only used while the inputs are being built.
	usedSecrets map[string]bool  // the secrets that the model refers to
	indexes     map[password]int // into Passwords
}

// valueWithPasswordRefs is a string in which each password is replaced by its index in storedTranslationInputs.Passwords, between two NUL characters.
type valueWithPasswordRefs string

type valuesWithPasswordRefs map[string]valueWithPasswordRefs

var storedPasswordPattern = startup.LazyRegexp("\x00(\\d{1,9})\x00")

// storedPassword names the secret that holds a password, so that later deploys use the secret's current value. Value is the value that was
// deployed. It is not set for a file that has a secret, and release cb9a0d2 set it only for a variable without one.
type storedPassword struct {
	Scope  string `json:"scope,omitempty"`
	Name   string `json:"name"`
	Secret string `json:"secret,omitempty"`
	Value  []byte `json:"value,omitempty"`
}

type envFileUse string

const (
	envFileForProject envFileUse = "project" // the project's .env file, or a file given with --env-file
	envFileForInclude envFileUse = "include" // the env file of an included project
	envFileForService envFileUse = "service" // a file named by a service's env_file key
)

type storedEnvFile struct {
	Path    string                 `json:"path"`
	Use     envFileUse             `json:"use"`
	Service string                 `json:"service,omitempty"`
	Values  valuesWithPasswordRefs `json:"values,omitempty"`
}

type pathKind string

const (
	missingPath   pathKind = ""
	filePath      pathKind = "file"
	directoryPath pathKind = "directory"
)

// storedPath records a file or directory that the project refers to. Its content is in Content, or else in a deployed package.
type storedPath struct {
	Kind    pathKind              `json:"kind"`
	Content valueWithPasswordRefs `json:"content,omitempty"` // set only for a file that became a secret or part of the model
}

// loadedEnvFile is an env file that has been read, with its absolute path and its variables. Passwords in the values are replaced by tokens.
type loadedEnvFile struct {
	path    string
	use     envFileUse
	service string
	values  types.Mapping
}

// storedPathKey converts a local path to the form that storedTranslationInputs uses: relative to the project, with slashes.
func (p *Project) storedPathKey(path string) string {
	rel, _ := relativeInside(p.Dir, absPath(path))
	return cmp.Or(rel, filepath.ToSlash(path))
}

// Stored returns the project in the form in which the cluster stores it: its YAML files and all other inputs.
func (m *Model) Stored() *api.Project {
	p := m.project
	out := &api.Project{Files: map[string]string{}}
	name := func(file string) string {
		switch {
		case file == generatedComposeFileName:
			return composeFileNames[0]
		case p.fromCluster:
			return file
		}
		return p.storedPathKey(file)
	}
	for file, text := range p.Source.Files {
		out.Files[name(file)] = string(text)
	}
	for _, file := range p.mainFiles {
		out.Main = append(out.Main, name(file))
	}
	out.Inputs, _ = json.Marshal(m.collectTranslationInputs()) // marshalling these plain structs cannot fail
	return out
}

// ReadInputs returns what the project's Compose files and env files on this machine contain now, by path. Pipes and missing files are left out.
func (p *Project) ReadInputs() map[string][]byte {
	inputs := map[string][]byte{}
	for _, path := range slices.Concat(state.SortedKeys(p.Source.Files), p.envFiles) {
		if info, err := os.Stat(path); err == nil && info.Mode().IsRegular() {
			inputs[path], _ = os.ReadFile(path) // a file that has become unreadable differs too
		}
	}
	return inputs
}

func (m *Model) collectTranslationInputs() *storedTranslationInputs {
	p := m.project
	in := &storedTranslationInputs{Name: p.spec.Name, Dir: filepath.ToSlash(p.Dir), Profiles: p.profiles, Builds: m.builtTags, Unapplied: m.unapplied, LabelHosts: m.labelHosts,
		Paths: map[string]storedPath{}, Definitions: m.deployedDefinitions(), FromShell: p.copyVariables.fromShell}
	home, _ := os.UserHomeDir() // if there is no home directory, the Compose loader has not expanded ~ either
	if in.Home = filepath.ToSlash(home); p.fromCluster {
		in.Dir, in.Home = p.deployed.Dir, p.deployed.Home
	}
	in.usedSecrets, in.indexes = m.tree.secrets(), map[password]int{}
	used := p.usedVariables()
	in.Shell = m.toStoredValues(in, p.shell, used)
	for _, file := range slices.Concat(p.loadedEnvFiles, p.readIncludedEnvFiles()) {
		only := used
		if file.use == envFileForService {
			only = nil
		}
		in.EnvFiles = append(in.EnvFiles, storedEnvFile{Path: p.storedPathKey(file.path), Use: file.use, Service: file.service, Values: m.toStoredValues(in, file.values, only)})
	}
	for _, path := range state.SortedKeys(m.paths) {
		in.Paths[path] = storedPath{Kind: m.paths[path].kind, Content: m.toStoredValue(in, m.paths[path].content, false)}
	}
	slices.Sort(in.Hidden)
	in.Hidden = slices.Compact(in.Hidden)
	return in
}

// usedVariables returns the variables that were substituted in the files, and the variables that the Compose loader reads by name.
func (p *Project) usedVariables() map[string]bool {
	used := maps.Clone(p.variables.used)
	for _, name := range []string{consts.ComposeProjectName, consts.ComposeProfiles, consts.ComposeFilePath, consts.ComposePathSeparator} {
		used[name] = true
	}
	for _, s := range p.spec.Services {
		if s.Build != nil {
			maps.Copy(used, p.inheritedVariables(s.Build.Args))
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

// inheritedVariables returns the names of entries that may have been written without a value, to inherit the project's variable of that name.
func (p *Project) inheritedVariables(entries types.MappingWithEquals) map[string]bool {
	names := map[string]bool{}
	for name, value := range entries {
		if own, isSet := p.spec.Environment[name]; value != nil && (!isSet || own == *value) {
			names[name] = true
		}
	}
	return names
}

// toStoredValues converts the variables named in only, or all variables if only is nil, to their stored form.
func (m *Model) toStoredValues(in *storedTranslationInputs, values types.Mapping, only map[string]bool) valuesWithPasswordRefs {
	out := valuesWithPasswordRefs{}
	for _, name := range state.SortedKeys(values) {
		if only != nil && !only[name] {
			continue
		}
		v, marked := m.project.variables, values[name]
		if value := v.revealPasswords(marked); m.isPublic(in, marked) {
			out[name] = valueWithPasswordRefs(value)
			continue
		}
		out[name] = m.toStoredValue(in, marked, true)
		if strings.TrimSpace(v.token.ReplaceAllString(marked, "")) != "" {
			in.Hidden = append(in.Hidden, name)
		}
	}
	return out
}

// isPublic reports whether a variable has no secret, and its value is in the model anyway, as that of an image's tag is.
func (m *Model) isPublic(in *storedTranslationInputs, marked string) bool {
	v := m.project.variables
	if token := v.token.FindString(marked); token != marked || token != "" && in.usedSecrets[m.secretNames[v.passwordForToken(token)]] {
		return false
	}
	return bytes.Contains(m.Source.Files[ModelFile], []byte(v.revealPasswords(marked)))
}

func (m *Model) toStoredValue(in *storedTranslationInputs, text string, isVariable bool) valueWithPasswordRefs {
	v := m.project.variables
	return valueWithPasswordRefs(v.token.ReplaceAllStringFunc(text, func(token string) string {
		pw := v.passwordForToken(token)
		if _, isStored := in.indexes[pw]; !isStored {
			stored := storedPassword{Scope: pw.scope, Name: pw.name}
			if secret := m.secretNames[pw]; in.usedSecrets[secret] {
				stored.Secret = secret
			}
			if isVariable || stored.Secret == "" {
				stored.Value = []byte(pw.value)
			}
			in.indexes[pw], in.Passwords = len(in.Passwords), append(in.Passwords, stored)
		}
		return fmt.Sprintf("\x00%d\x00", in.indexes[pw])
	}))
}

// DescribeVariables returns a line NAME=VALUE for each variable of a stored project, below a line that says where it came from. Only the values
// that are in the model anyway appear.
func DescribeVariables(project *api.Project) string { return DescribeVariablesSince(nil, project) }

// DescribeVariablesSince is like DescribeVariables, and also says which hidden values differ from those in an earlier project, which may be nil.
func DescribeVariablesSince(earlier, project *api.Project) string {
	in, before := inputsOf(project), inputsOf(earlier)
	was := map[[2]string]string{}
	for origin, values := range before.byOrigin() {
		for name, value := range values {
			was[[2]string{origin, name}] = before.deployedValue(value)
		}
	}
	var b strings.Builder
	for origin, values := range in.byOrigin() {
		if len(values) > 0 {
			fmt.Fprintf(&b, "from %s:\n", origin)
		}
		for _, name := range state.SortedKeys(values) {
			shown, value := in.describeValue(name, values[name]), in.deployedValue(values[name])
			if old := was[[2]string{origin, name}]; old != "" && old != value && shown != value {
				shown += ", changed"
			}
			fmt.Fprintf(&b, "  %s=%s\n", name, shown)
		}
	}
	return b.String()
}

// inputsOf returns the inputs of a stored project. They are empty if there is no project, or if they cannot be read.
func inputsOf(project *api.Project) *storedTranslationInputs {
	var in storedTranslationInputs
	if project == nil || json.Unmarshal(project.Inputs, &in) != nil {
		return &storedTranslationInputs{}
	}
	return &in
}

func (in *storedTranslationInputs) byOrigin() iter.Seq2[string, valuesWithPasswordRefs] {
	return func(yield func(string, valuesWithPasswordRefs) bool) {
		more := yield("the shell", in.Shell)
		for _, file := range in.EnvFiles {
			more = more && yield(strings.TrimSuffix(file.Path+", for "+file.Service, ", for "), file.Values)
		}
	}
}

func (in *storedTranslationInputs) deployedValue(value valueWithPasswordRefs) string {
	return in.replacePasswords(value, func(pw storedPassword) string { return string(pw.Value) })
}

func (in *storedTranslationInputs) describeValue(name string, value valueWithPasswordRefs) string {
	const hidden = "(not shown)"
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
