// Package compose translates a Docker Compose project into an HCL model. It runs in the CLI, because a cluster understands only HCL.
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
	"sync"
	"unicode"

	"github.com/compose-spec/compose-go/v2/consts"
	"github.com/compose-spec/compose-go/v2/loader"
	"github.com/compose-spec/compose-go/v2/types"
	"github.com/sirupsen/logrus"
	"go.yaml.in/yaml/v4"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// The default names of Compose files and override files, in Docker's order of preference.
var (
	composeFileNames  = []string{"compose.yaml", "compose.yml", "docker-compose.yml", "docker-compose.yaml"}
	overrideFileNames = []string{"compose.override.yml", "compose.override.yaml", "docker-compose.override.yml", "docker-compose.override.yaml"}
)

// Options select the Compose files, env files and profiles that Load reads.
type Options struct {
	Dir      string   // the directory to search for a Compose file, if Files is empty
	Files    []string // Compose files; later files override earlier ones
	EnvFiles []string // env files to read instead of .env
	Profiles []string
	Environ  []string // the shell's variables, in the format of os.Environ
	// Passed has the entries of -e, each NAME or NAME=VALUE. A copy gets no other variables of the shell.
	Passed  []string
	Implied string // generated Compose text to use if Dir has no Compose file
	// ProjectDir is the flag --project-directory. It replaces Dir and the first file's directory as the base of relative paths, .env and the name.
	ProjectDir string
	// Services are the services named on the command line. As in Docker, naming a service enables its profiles.
	Services []string
	// Scale replaces the numbers of containers that the files give for these services.
	Scale map[string]int
	// OneOff, if set, makes the translation describe the container of a one-off command.
	OneOff *OneOff
	// Deployed is the project's last deployment, which has no Model if there is none. It is nil if no cluster was asked.
	Deployed *Deployed
	// NamesSystem is true if the command line names no system, so that the project's name selects the system.
	NamesSystem bool
	// KeepVariables is the flag --keep-variables: variables that are lost or outdated keep their deployed values.
	KeepVariables bool
	// RemoveVariables leaves lost variables unset. Otherwise they have their deployed values, and Project.LostVariables lists them.
	RemoveVariables bool
	// StandInForVariables makes up what the missing env files would say, so that the rest of the project can be checked. The result must not be deployed.
	StandInForVariables bool
}

// inProjectDir returns the options with Dir set to the project's directory, which by default is that of the first file.
func (opts Options) inProjectDir() Options {
	if opts.ProjectDir != "" {
		opts.Dir = opts.ProjectDir
	} else if len(opts.Files) > 0 {
		opts.Dir = filepath.Dir(opts.Files[0])
	}
	return opts
}

// Project is a loaded Compose project, with the settings that control its translation.
type Project struct {
	impliedText string // generated Compose text for a directory without a Compose file; see Options.Implied
	// PackagesData makes Translate put non-empty data directories into packages, instead of listing them in Model.Data for import. It is for a model
	// that somebody saves, and then deploys as HCL.
	PackagesData bool
	// KeepsImages makes pull_policy default to "missing", as in Docker. KeepsBuilds reuses deployed images instead of building them again.
	KeepsImages, KeepsBuilds bool
	// Prebuilt has the images that the command build has left in the local builder, by service. With KeepsBuilds, they replace the deployed ones.
	Prebuilt map[string]Prebuilt
	// Nodes lists the rights that each node grants to containers.
	Nodes []api.ContainerRights
	// HostPaths knows the data of the paths in volumes_below. Without it, each new one counts as a directory.
	HostPaths HostPathFinder
	// Selection says which services are deployed from the Compose files. All other services stay as they are currently deployed.
	Selection Selection

	unsetWarnings []string // the text of each warning about an unset variable

	diagnosticReport
	Dir    string       // the project's absolute directory
	Source state.Source // the YAML files' text, from which error messages quote lines

	spec      *types.Project
	variables *variableTracker
	envFiles  []string // the paths of all env files that were read

	mainFiles          []string // the top-level Compose files, which are merged in order
	profiles           []string // the profiles enabled on the command line
	scale              map[string]int
	shell              types.Mapping
	loadedEnvFiles     []loadedEnvFile
	namedEnvFiles      []string                 // the env files named on the command line
	includedEnvFiles   []string                 // the absolute paths of included projects' env files, which need not exist
	missingIncludeEnvs map[string][]*yaml.Node  // for each YAML file, its references to missing env files whose deployed values are used
	givenVariables     types.Mapping            // the marked variables of namedEnvFiles, for a project from the cluster
	markedEnvironments map[string]types.Mapping // the marked variables of each service
	withoutReplicas    []string                 // the services with a scale of 0
	scaledToZero       []types.ServiceConfig    // their definitions, which spec lacks

	copy          *Copy // nil unless the project is deployed as a copy
	copyFiles     *copyFiles
	copyVariables copyVariables

	oneOff           *OneOff
	localOneOffPaths []string // the sources of its mounts that are on this machine

	lost                 lostVariables
	standsInForVariables bool
	standsInForEnvFiles  bool
	standIns             map[string]string // the made-up values, by the name of the variable or missing env file

	deployed    lastDeployment
	secrets     map[string]string // a cache of the secrets read from the cluster, by name
	fromCluster bool              // the project was loaded from the cluster by LoadStored, not from a local checkout
	storedRoot  string            // the temporary directory of LoadStored

	definitions   map[string]definitionDigest // by the services' names in the model
	storedProject func() (*Project, error)    // calls Deployed.load once, and only if needed, because that fetches the values of variables
}

// FileIn returns the path of the Compose file in a directory, or "".
func FileIn(dir string) string { return firstExistingFile(dir, composeFileNames) }

// NamesFilesByVariable reports whether COMPOSE_FILE is set, by the shell or by the project's env files.
func (opts Options) NamesFilesByVariable() bool {
	if opts = opts.inProjectDir(); len(opts.EnvFiles) == 0 && isFile(filepath.Join(opts.Dir, defaultEnvFile)) {
		opts.EnvFiles = []string{filepath.Join(opts.Dir, defaultEnvFile)}
	}
	return newProject(context.Background(), nil).projectVariables(opts, false)[consts.ComposeFilePath] != ""
}

func firstExistingFile(dir string, names []string) string {
	for _, name := range names {
		if info, err := os.Stat(filepath.Join(dir, name)); err == nil && !info.IsDir() {
			return filepath.Join(dir, name)
		}
	}
	return ""
}

// Load reads a Compose project. Errors in the project are reported later, by Translate.
func Load(ctx context.Context, opts Options) *Project {
	p := newProject(ctx, opts.Deployed)
	opts = opts.inProjectDir()
	p.standsInForEnvFiles = opts.StandInForVariables
	p.standsInForVariables = opts.StandInForVariables && len(opts.EnvFiles) == 0 && !isFile(filepath.Join(opts.Dir, defaultEnvFile))
	p.readProjectFiles(ctx, opts)
	p.warnOfStandIns()
	return p
}

func newProject(ctx context.Context, deployed *Deployed) *Project {
	logrus.SetOutput(io.Discard) // silence the Compose loader: its warnings have no line numbers, and may quote part of a password
	p := &Project{docs: newYAMLDocuments(), Source: state.Source{Files: map[string][]byte{}}, variables: newVariableTracker(),
		secrets: map[string]string{}, missingIncludeEnvs: map[string][]*yaml.Node{}, givenVariables: types.Mapping{},
		markedEnvironments: map[string]types.Mapping{}, standIns: map[string]string{}, definitions: map[string]definitionDigest{}}
	p.setLastDeployment(deployed)
	p.storedProject = sync.OnceValues(func() (*Project, error) { return deployed.load(ctx) })
	return p
}

func (p *Project) readProjectFiles(ctx context.Context, opts Options) {
	p.readProjectFilesWith(opts, func(opts Options, details types.ConfigDetails) error { return p.runComposeLoader(ctx, details, opts) })
}

// readProjectFilesWith reads the YAML files and the variables, and calls load if they are within the limits. It reports the error of load.
func (p *Project) readProjectFilesWith(opts Options, load func(Options, types.ConfigDetails) error) {
	defer func() {
		if cause := recover(); cause != nil { // the Compose loader panics on some values of the wrong type
			p.addError(nil, "Look for a value of the wrong kind, such as a list in place of a mapping.", "the project cannot be read: %v", cause)
		}
	}()
	opts, details := p.readDocuments(opts)
	if p.diagnostics.HasErrors() {
		return
	}
	p.warnOfMissingOverride()
	p.scale, p.oneOff = opts.Scale, opts.OneOff
	p.lost.areKept = !opts.RemoveVariables && !p.fromCluster
	p.variables.project = p.projectVariables(opts, true)
	details.Environment = p.variables.revealAll(p.variables.project)
	if err := load(opts, details); !p.reportMissingVariables() && err != nil {
		p.reportLoaderError(err)
	}
}

// readDocuments reads the YAML files and the project's variables, for the Compose loader. It returns opts with the files that are read by default.
func (p *Project) readDocuments(opts Options) (Options, types.ConfigDetails) {
	p.Dir = absPath(opts.Dir)
	p.findFilesOfCopy()
	if p.impliedText = opts.Implied; p.impliedText != "" {
		opts.Files = []string{generatedComposeFileName}
	}
	if opts.NamesSystem && SystemName(p.deployed.Name) != SystemName(filepath.Base(p.Dir)) {
		p.deployed.Name = "" // forget the deployed project's name, because it would make the command act on another system
	}
	p.namedEnvFiles = opts.EnvFiles
	if dotEnv := firstExistingFile(opts.Dir, []string{defaultEnvFile}); !p.copyFiles.withholdsValues(dotEnv) && len(opts.EnvFiles) == 0 && dotEnv != "" && !p.fromCluster {
		opts.EnvFiles = []string{dotEnv}
	}
	opts.EnvFiles = p.withMissingEnvFiles(opts.EnvFiles, len(p.namedEnvFiles) > 0)
	details := types.ConfigDetails{WorkingDir: p.Dir, Environment: p.projectVariables(opts, false)}
	p.copyVariables.set = details.Environment
	p.mainFiles, p.profiles = p.composeFiles(opts, details.Environment), opts.Profiles
	for _, file := range p.mainFiles {
		text := p.readMainFile(file, opts.Dir, details.Environment)
		details.ConfigFiles = append(details.ConfigFiles, types.ConfigFile{Filename: absPath(file), Content: p.replaceMissingEnvFiles(file, text)})
	}
	return opts, details
}

// SystemOf returns the name of the system that a local project deploys, without loading the project. The name is often known even if the project has
// errors or unset variables.
func SystemOf(opts Options) (name string, known bool) {
	names, known := NamesOf(opts)
	return SystemName(names.Project), known
}

// composeFiles returns the Compose files to merge. As in Docker, the override file is added only if no file was named explicitly.
func (p *Project) composeFiles(opts Options, env types.Mapping) (files []string) {
	override := firstExistingFile(opts.Dir, overrideFileNames)
	switch {
	case len(opts.Files) > 0:
		if len(opts.Files) == 1 && override != "" && filepath.Clean(opts.Files[0]) == FileIn(opts.Dir) {
			p.addNote("%s is not read, because the command names the Compose file", override)
		}
		return opts.Files
	case env[consts.ComposeFilePath] != "":
		for file := range strings.SplitSeq(env[consts.ComposeFilePath], cmp.Or(env[consts.ComposePathSeparator], string(os.PathListSeparator))) {
			files = append(files, resolvePath(opts.Dir, file))
		}
		return files
	case override != "" && p.copyFiles.withholdsFile(override):
		p.addNote(notTrackedMessage+". To read it, name both files with -f", filepath.Base(override))
	case override != "":
		return []string{FileIn(opts.Dir), override}
	}
	return []string{FileIn(opts.Dir)}
}

// mergeDocuments has the Compose loader merge the files into one tree. It also returns the loader's options, which adjust may have changed.
func (p *Project) mergeDocuments(ctx context.Context, details types.ConfigDetails, opts Options, adjust ...func(*loader.Options)) (map[string]any, *loader.Options, error) {
	profiles := opts.Profiles
	if len(profiles) == 0 {
		profiles = strings.Fields(strings.ReplaceAll(details.Environment[consts.ComposeProfiles], ",", " "))
	}
	for _, service := range opts.Services {
		profiles = slices.Concat(profiles, p.docs.valuesAt("services", service, "profiles"))
	}
	// Container host names contain the project name, so a checkout in a differently named directory keeps the deployed project name.
	name := details.Environment[consts.ComposeProjectName]
	var used *loader.Options
	merged, err := loader.LoadModelWithContext(ctx, details, func(o *loader.Options) {
		o.SetProjectName(cmp.Or(loader.NormalizeProjectName(cmp.Or(name, p.deployed.Name, filepath.Base(p.Dir))), "default"), name != "")
		o.Profiles, o.SkipResolveEnvironment, o.SkipResolveLabels, o.Interpolate.Substitute = profiles, true, true, p.substituteVariables
		for _, change := range adjust {
			change(o)
		}
		used = o
	})
	return merged, used, err
}

func (p *Project) runComposeLoader(ctx context.Context, details types.ConfigDetails, opts Options) error {
	name := details.Environment[consts.ComposeProjectName] // the loader overwrites it
	merged, used, err := p.mergeDocuments(ctx, details, opts)
	if err != nil {
		return err
	}
	found := findUnsupportedKeys(merged, nil, "") // this must run before ModelToProject modifies the merged YAML map
	if p.spec, err = p.decodeProject(merged, used, details); err != nil {
		return err
	}
	if written := p.docs.interpolatedText(p.docs.exactNode(keyPath{"name"})); name == "" && strings.ContainsFunc(written, func(r rune) bool { return r > unicode.MaxASCII }) {
		p.addWarning(keyPath{"name"}, "Write the project's name with only the letters a to z, digits and hyphens.", "non-ASCII letters are removed from project names, so the project is called %q", p.spec.Name)
	}
	for _, profile := range used.Profiles {
		if profile != "*" && !slices.Contains(p.spec.AllServices().GetProfiles(), profile) {
			p.addWarning(keyPath{"services"}, "Check the spelling of the profile.", "no service has the profile %q", profile)
		}
	}
	p.applyScale()
	p.turnOffSchedules()
	p.applyOneOff()
	for _, name := range state.SortedKeys(p.spec.Services) {
		s := p.spec.Services[name]
		if s.GetScale() == 0 {
			delete(p.spec.Services, name)
			p.withoutReplicas = append(p.withoutReplicas, toValidModelName(name))
			p.scaledToZero = append(p.scaledToZero, s)
			continue
		}
		p.markedEnvironments[name] = p.serviceEnvironment(&s)
		s.Environment = p.variables.revealAll(p.markedEnvironments[name]).ToMappingWithEquals()
		p.spec.Services[name], p.definitions[toValidModelName(name)] = s, digestDefinition(s)
	}
	if len(p.spec.Services) == 0 && len(p.scale) == 0 {
		p.addError(keyPath{"services"}, "Add a service, or enable services with --profile. To stop all services, undeploy the system.", "the project has no service to run")
	}
	p.addRandomSecrets()
	p.reportUnsupportedKeys(found)
	return nil
}

func absPath(path string) string {
	abs, _ := filepath.Abs(path) // Abs fails only without a working directory, and then reading the file fails too
	return cmp.Or(abs, path)
}

func resolvePath(dir, path string) string {
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(dir, path)
}

func relativeInside(dir, path string) (string, bool) {
	rel, err := filepath.Rel(dir, path)
	return filepath.ToSlash(rel), err == nil && filepath.IsLocal(rel)
}

// readRegularFile reads a file of at most limit bytes. It refuses devices and pipes, because reading them might never end.
func readRegularFile(path string, limit int64) ([]byte, error) {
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
