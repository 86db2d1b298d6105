// Package compose translates a Compose project into a model. It runs on the deploying machine: a cluster knows only HCL.
package compose

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"github.com/compose-spec/compose-go/v2/consts"
	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/sirupsen/logrus"
	"go.yaml.in/yaml/v4"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// The usual names, in Docker's order of preference.
var (
	fileNames     = []string{"compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"}
	overrideNames = []string{"compose.override.yml", "compose.override.yaml", "docker-compose.override.yml", "docker-compose.override.yaml"}
)

// Options say what to load.
type Options struct {
	Dir      string   // where to look if there are no Files
	Files    []string // later ones override earlier ones
	EnvFiles []string // instead of .env
	Profiles []string
	Environ  []string // as from os.Environ
	Implied  string   // the text to take for the Compose file, if Dir has none
	// Services are those that a command names. As in Docker, that enables their profiles.
	Services []string
	// Deployed is the project's last deployment, if there is one and a cluster was asked.
	Deployed *Deployed
	// NamesSystem says that the name of the project chooses the system, because the command has named none.
	NamesSystem bool
}

// Project is a Compose project that was read.
type Project struct {
	implied string // the text of impliedFile
	// FirstTranslation makes the model that release a471ed3 made, where that took the file.
	FirstTranslation bool
	// StartIfUnready says that the cluster supports that attribute, which a plain depends_on becomes.
	StartIfUnready bool
	// Imports makes directories with data Model.Data, and no packages.
	Imports bool
	// SecondCopy gives all data second_copy, unless the file says otherwise.
	SecondCopy bool
	// IgnoresTraefik leaves Traefik's labels without effect, unless the file says otherwise.
	IgnoresTraefik bool
	// MayBeDeployed says that the cluster is too old to tell of the project's last deployment.
	MayBeDeployed bool
	// WritableFiles says that the cluster can give containers their own copies of files, and can create missing host paths.
	WritableFiles bool
	// KeepsImages makes missing the default pull_policy, as in Docker. KeepsBuilds keeps deployed images instead of building them.
	KeepsImages, KeepsBuilds bool
	// Nodes says what the nodes allow containers. It is empty until all nodes support devices, privileges and shared networks.
	Nodes []api.ContainerRights
	// Retranslates gives the services that are deployed unchanged what those nodes allow.
	Retranslates bool
	// Selection says which services the model takes from the files. The others stay as they are deployed.
	Selection Selection

	report
	Dir    string       // absolute
	Source state.Source // the YAML files, for Diagnostics.Text

	spec      *types.Project
	variables *variables
	envFiles  []string // all that were read
	givenName string   // by the environment

	main             []string // the files that are merged
	profiles         []string // that the command has enabled
	shell            types.Mapping
	readEnvs         []readEnv
	namedEnvFiles    []string                // by the command
	includedEnvFiles []string                // absolute; they need not exist
	keptIncludeEnvs  map[string][]*yaml.Node // by YAML file: where it names a missing env file whose values are deployed
	withoutReplicas  []string                // the services with a scale of 0

	changed         map[string]bool // the services that get their optional settings: see access.go
	skippedOptional bool            // a service lacks an optional setting that a node allows

	deployed    deployment
	secrets     map[string]string // those of the cluster that were read, by name
	fromCluster bool              // there is no checkout: see LoadStored
	storedRoot  string            // the temporary directory of LoadStored
}

// FileIn returns the path of the Compose file in a directory, or "".
func FileIn(dir string) string { return firstIn(dir, fileNames) }

func firstIn(dir string, names []string) string {
	for _, name := range names {
		if info, err := os.Stat(filepath.Join(dir, name)); err == nil && !info.IsDir() {
			return filepath.Join(dir, name)
		}
	}
	return ""
}

// Load reads a project. Translate reports its mistakes.
func Load(ctx context.Context, opts Options) *Project {
	p := newProject(opts.Deployed)
	if len(opts.Files) > 0 {
		opts.Dir = filepath.Dir(opts.Files[0])
	}
	p.read(ctx, opts)
	return p
}

func newProject(deployed *Deployed) *Project {
	logrus.SetOutput(io.Discard) // the loader's warnings have no lines, and may quote a part of a password
	p := &Project{report: report{docs: &documents{interpolated: map[string]string{}}}, Source: state.Source{Files: map[string][]byte{}}, variables: newVariables(),
		secrets: map[string]string{}, keptIncludeEnvs: map[string][]*yaml.Node{}}
	p.useDeployed(deployed)
	return p
}

func (p *Project) read(ctx context.Context, opts Options) {
	defer func() {
		if cause := recover(); cause != nil { // the loader asserts some types before it validates them
			p.fail(nil, "Look for a value of the wrong kind, such as a list in place of a mapping.", "the project cannot be read: %v", cause)
		}
	}()
	p.Dir = absolute(opts.Dir)
	if p.implied = opts.Implied; p.implied != "" {
		opts.Files = []string{impliedFile}
	}
	if opts.NamesSystem && SystemName(p.deployed.Name) != SystemName(filepath.Base(p.Dir)) {
		p.deployed.Name = "" // the deployed name would lead to another system
	}
	p.namedEnvFiles = opts.EnvFiles
	if dotEnv := firstIn(opts.Dir, []string{".env"}); len(opts.EnvFiles) == 0 && dotEnv != "" && !p.fromCluster {
		opts.EnvFiles = []string{dotEnv}
	}
	opts.EnvFiles = p.withMissingEnvFiles(opts.EnvFiles, len(p.namedEnvFiles) > 0)
	details := types.ConfigDetails{WorkingDir: p.Dir, Environment: p.environment(opts, false)}
	p.givenName = details.Environment[consts.ComposeProjectName]
	p.main, p.profiles = p.files(opts, details.Environment), opts.Profiles
	for _, file := range p.main {
		text := p.readDocument(file, opts.Dir, details.Environment)
		details.ConfigFiles = append(details.ConfigFiles, types.ConfigFile{Filename: absolute(file), Content: p.withoutKeptEnvFiles(file, text)})
	}
	if p.diagnostics.HasErrors() {
		return
	}
	p.warnOfMissingOverride()
	p.variables.secret, p.variables.plain = p.docs.list(extensionKey, "secrets"), p.docs.list(extensionKey, "plain")
	details.Environment = p.environment(opts, true)
	if err := p.load(ctx, details, opts.Profiles, opts.Services); err != nil {
		p.loaderError(err)
	}
}

// System returns the name of the project's system. That may be known even if the project has mistakes or lacks values.
func (p *Project) System() (name string, known bool) {
	if p.spec != nil {
		return modelName(p.spec.Name), true
	}
	name = cmp.Or(p.givenName, p.docs.text(p.docs.written(place{"name"})), filepath.Base(p.Dir))
	return SystemName(name), !strings.Contains(name, "$")
}

// files returns the files to merge. As in Docker, only a directory brings its override file along.
func (p *Project) files(opts Options, env types.Mapping) (files []string) {
	override := firstIn(opts.Dir, overrideNames)
	switch {
	case len(opts.Files) > 0:
		if len(opts.Files) == 1 && override != "" && filepath.Clean(opts.Files[0]) == FileIn(opts.Dir) {
			p.add(config.SeverityWarning, config.Range{}, "To use the override file, name the project's directory, or name both files with -f.", override+" is not read")
		}
		return opts.Files
	case env[consts.ComposeFilePath] != "":
		for file := range strings.SplitSeq(env[consts.ComposeFilePath], cmp.Or(env[consts.ComposePathSeparator], string(os.PathListSeparator))) {
			files = append(files, joined(opts.Dir, file))
		}
		return files
	case override != "":
		return []string{FileIn(opts.Dir), override}
	}
	return []string{FileIn(opts.Dir)}
}

func (p *Project) load(ctx context.Context, details types.ConfigDetails, profiles, services []string) error {
	if len(profiles) == 0 {
		profiles = strings.Fields(strings.ReplaceAll(details.Environment[consts.ComposeProfiles], ",", " "))
	}
	for _, service := range services {
		profiles = slices.Concat(profiles, p.docs.list("services", service, "profiles"))
	}
	// Containers have host names that are made from the name, so a checkout in another directory keeps the deployed one.
	name := details.Environment[consts.ComposeProjectName]
	var used *loader.Options
	merged, err := loader.LoadModelWithContext(ctx, details, func(o *loader.Options) {
		o.SetProjectName(cmp.Or(loader.NormalizeProjectName(cmp.Or(name, p.deployed.Name, filepath.Base(p.Dir))), "default"), name != "")
		o.Profiles, o.SkipResolveEnvironment, o.SkipResolveLabels, o.Interpolate.Substitute = profiles, true, true, p.substitute
		used = o
	})
	if err != nil {
		return err
	}
	found := findKeys(merged, nil, "") // before ModelToProject changes the map
	if p.spec, err = loader.ModelToProject(merged, used, details); err != nil {
		return err
	}
	if written := p.docs.text(p.docs.written(place{"name"})); name == "" && strings.ContainsFunc(written, func(r rune) bool { return r > unicode.MaxASCII }) {
		p.warn(place{"name"}, "Write the project's name with only the letters a to z, digits and hyphens.", "non-ASCII letters are removed from project names, so the project is called %q", p.spec.Name)
	}
	for _, profile := range profiles {
		if profile != "*" && !slices.Contains(p.spec.AllServices().GetProfiles(), profile) {
			p.warn(place{"services"}, "Check the spelling of the profile.", "no service has the profile %q", profile)
		}
	}
	for _, name := range state.SortedKeys(p.spec.Services) {
		s := p.spec.Services[name]
		if s.GetScale() == 0 {
			delete(p.spec.Services, name)
			p.withoutReplicas = append(p.withoutReplicas, modelName(name))
			continue
		}
		s.Environment = p.serviceEnvironment(&s)
		p.spec.Services[name] = s
	}
	if len(p.spec.Services) == 0 {
		p.fail(place{"services"}, "Add a service, or enable services with --profile. To stop all services, undeploy the system.", "the project has no service to run")
	}
	p.reportKeys(found)
	return nil
}

func absolute(path string) string {
	abs, _ := filepath.Abs(path) // without a working directory, reading it fails too
	return cmp.Or(abs, path)
}

func joined(dir, path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(dir, path)
}

// below returns a path relative to dir, with slashes, and whether it is dir or inside it.
func below(dir, path string) (string, bool) {
	rel, err := filepath.Rel(dir, path)
	return filepath.ToSlash(rel), err == nil && filepath.IsLocal(rel)
}

// readRegular reads a file. A device or a pipe might never end.
func readRegular(path string, limit int64) ([]byte, error) {
	switch info, err := os.Stat(path); {
	case os.IsNotExist(err):
		return nil, fmt.Errorf("%s does not exist", path)
	case err != nil:
		return nil, err
	case !info.Mode().IsRegular():
		return nil, fmt.Errorf("%s is not a regular file", path)
	case info.Size() > limit:
		return nil, fmt.Errorf("%s is larger than %d KiB", path, limit>>10)
	}
	return os.ReadFile(path)
}
