package compose

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/internal/bigtemp"
	"github.com/isonomia-mesh/isonomia/internal/startup"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// BuilderVariable is the environment variable that selects the program that builds images.
const BuilderVariable = "ISONOMIA_BUILDER"

// Build describes an image to get from the local image builder (Docker, Podman or Buildah).
type Build struct {
	Tag     string
	Context string // the build context; empty if the builder already has the image
	// Prebuilt is Prebuilt.ID if an earlier command has built the image, so that it need only be saved.
	Prebuilt string

	flags      []string
	env        []string // environment variables with the values of variables, so that flags need only their names
	dockerfile string   // the text of an inline Dockerfile
	copyFiles  *copyFiles
}

// Inputs returns a text that is equal for builds that give the same image.
func (b *Build) Inputs() string {
	if b.Context == "" {
		return b.Tag
	}
	return fmt.Sprintf("%q", [][]string{{b.Context, b.dockerfile, b.Prebuilt}, b.flags, b.env})
}

// Prebuilt is an image that waits in the local builder. Tags that one build has made have the same ID.
type Prebuilt struct{ Tag, ID string }

// prebuiltID returns the ID of the image that waits for s, which gets that of maker, or "" if there is none or it is to be built anew.
func (t *translator) prebuiltID(s, maker *service) string {
	if t.project.copy != nil && t.project.deployed.Model == "" { // that build could not know that it was for a copy
		return ""
	}
	if image := t.project.Prebuilt[s.name]; image.Tag == t.imageTag(maker) && t.project.KeepsBuilds && maker.PullPolicy != types.PullPolicyBuild {
		return image.ID
	}
	return ""
}

// ServicesWithBuiltTag returns the services whose image is built locally under that tag.
func (m *Model) ServicesWithBuiltTag(tag string) []string {
	return slices.DeleteFunc(state.SortedKeys(m.builtTags), func(service string) bool { return m.builtTags[service] != tag })
}

// NewlyBuiltTag returns the tag of the image that is built for a service in this deployment, or "".
func (m *Model) NewlyBuiltTag(service string) string {
	for _, b := range m.Builds {
		if b.Tag == m.builtTags[service] && b.Context != "" && b.Prebuilt == "" && m.KeptPackages[service] == nil {
			return b.Tag
		}
	}
	return ""
}

// ServicesToPush returns those of the named services, or of all, that have both build and image, as in Docker.
func (p *Project) ServicesToPush(named []string, withDependencies bool) (all []types.ServiceConfig, err error) {
	scope := types.IgnoreDependencies
	if withDependencies {
		scope = types.IncludeDependencies
	}
	err = p.spec.ForEachService(named, func(_ string, s *types.ServiceConfig) error {
		if s.Build != nil && s.Image != "" {
			all = append(all, *s)
		}
		return nil
	}, scope)
	slices.SortFunc(all, func(a, b types.ServiceConfig) int { return strings.Compare(a.Name, b.Name) })
	return all, err
}

func (t *translator) writeImageAttribute(s *service) {
	at, name := t.pathOfKeyOrAlternative(s, "build", "image"), s.Image
	maker := s
	for _, other := range t.services {
		if maker.Build == nil && other.Build != nil && strings.TrimSuffix(t.imageTag(other), ":latest") == strings.TrimSuffix(name, ":latest") {
			maker = other
		}
	}
	switch {
	case maker.Build != nil || s.PullPolicy == types.PullPolicyNever:
		archive := maker.name + ".image.tar"
		name = "./" + archive
		t.builtTags[s.name] = t.imageTag(maker)
		if prebuilt := t.prebuiltID(s, maker); prebuilt != "" || !t.keepsDeployedImage(s, maker) {
			build := t.newBuild(maker)
			build.Prebuilt = cmp.Or(prebuilt, cmp.Or(t.Builds[archive], build).Prebuilt)
			t.Builds[archive] = build
		}
	case strings.HasPrefix(name, "."):
		t.keepImageIfArchiveMissing(s, resolvePath(t.project.Dir, name))
	}
	t.KeepImages[s.name] = t.imageTagRefreshInterval(s)
	if s.Platform == "" {
		t.writeAttribute(at, "image", name)
		return
	}
	system, arch, _ := strings.Cut(s.Platform, "/")
	arch, _, _ = strings.Cut(arch, "/")
	switch {
	case system != "linux":
		t.addError(s.at.withKeys("platform"), "Use an image for Linux, such as linux/amd64.", "nodes cannot run the platform %s", s.Platform)
	case arch == "":
		t.writeAttribute(at, "image", name)
	default:
		t.writeAttribute(at, "image", map[string]any{"linux/" + normalizeArchitecture(arch): name})
	}
}

// keepsDeployedImage reports whether s keeps its deployed image, instead of getting the image that is built locally for the service maker.
func (t *translator) keepsDeployedImage(s, maker *service) bool {
	p, c := t.project, maker.Build
	wanted := c != nil && p.KeepsBuilds && maker.PullPolicy != types.PullPolicyBuild
	lacksSources := c != nil && !isRemoteURL(c.Context) && (p.isFileMissingLocally(c.Context) || c.DockerfileInline == "" && !isFile(dockerfilePath(c)))
	isDeployed := p.deployed.Builds[s.name] == t.imageTag(maker)
	switch {
	case (wanted || lacksSources || p.fromCluster) && isDeployed && t.keepDeployedPackages(s.name):
	case p.fromCluster:
		t.addError(s.at, needsCheckoutHint, "service %s has no deployed image, and the image cannot be built from the copy of the project that the cluster stores", s.Name)
		return true
	default:
		return false
	}
	if lacksSources {
		t.warnMissingPathKeepsContent(maker.at.withKeys("build"), t.displayPath(dockerfilePath(c)), "image")
	} else if wanted {
		t.KeptBuilds = append(t.KeptBuilds, s.Name)
	}
	return true
}

// keepImageIfArchiveMissing makes a service keep its deployed image if the image's archive file is missing locally.
func (t *translator) keepImageIfArchiveMissing(s *service, archive string) {
	t.recordPathKind(archive) // record the archive's path, so that the next deployment knows it existed
	if _, isKept := t.project.deployedRecordOfMissingPath(archive); isKept && t.keepDeployedPackages(s.name) {
		t.warnMissingPathKeepsContent(s.at.withKeys("image"), s.Image, "image")
	} else if t.project.fromCluster {
		t.addError(s.at.withKeys("image"), needsCheckoutHint, "service %s has no deployed image", s.Name)
	}
}

// ForEver is the refresh interval, in Model.KeepImages, of an image whose tag is never looked up again.
const ForEver = time.Duration(math.MaxInt64)

// imageTagRefreshInterval returns how long the service's pull_policy keeps a deployed image before its tag is resolved again.
func (t *translator) imageTagRefreshInterval(s *service) time.Duration {
	if t.project.KeepsImages && (s.PullPolicy == "" || s.PullPolicy == types.PullPolicyMissing || s.PullPolicy == types.PullPolicyIfNotPresent) {
		return ForEver
	}
	_, tag, _ := strings.Cut(path.Base(s.Image), ":")
	if s.PullPolicy == types.PullPolicyMissing || s.PullPolicy == types.PullPolicyIfNotPresent {
		if tag != "" && tag != "latest" {
			return ForEver
		}
	}
	_, every, err := s.GetPullPolicy()
	if err != nil {
		t.addWarning(s.at.withKeys("pull_policy"), "Write a pull_policy such as every_12h.", "pull_policy has no effect: %v", err)
	}
	return every
}

func (t *translator) imageTag(s *service) string {
	return cmp.Or(s.Image, strings.ToLower(t.project.spec.Name+"-"+s.Name))
}

// builderSettingPattern matches the variables that would change what the builder itself does, if they were in its environment.
var builderSettingPattern = startup.LazyRegexp(`^(PATH|HOME|USER|TMPDIR|(?i:\w+_PROXY)|(DOCKER|BUILDKIT|BUILDX|BUILDAH|CONTAINERS?|REGISTRY|STORAGE|XDG|LD|SSL|SSH)_\w+)$`)

func (t *translator) newBuild(s *service) *Build {
	c, at := s.Build, s.at.withKeys("build")
	b := &Build{Tag: t.imageTag(s)}
	if strings.HasPrefix(b.Tag, "-") {
		t.addError(s.at.withKeys("image"), "", "%q is not the name of an image", b.Tag)
	}
	if c == nil {
		return b
	}
	b.Context, b.dockerfile, b.copyFiles = c.Context, c.DockerfileInline, t.project.copyFiles
	flag := func(name string, values ...string) {
		for _, value := range slices.Sorted(slices.Values(values)) {
			if value != "" {
				b.flags = append(b.flags, "--"+name+"="+value)
			}
		}
	}
	flag("file", t.checkBuildInputs(at, c))
	flag("target", c.Target)
	flag("network", c.Network)
	flag("tag", c.Tags...)
	flag("label", c.Labels.AsList()...)
	flag("add-host", c.ExtraHosts.AsList(":")...)
	flag("build-context", c.AdditionalContexts.Values()...)
	flag("no-cache", map[bool]string{true: "true"}[c.NoCache])
	flag("pull", map[bool]string{true: "true"}[c.Pull])
	for _, key := range c.SSH {
		flag("ssh", strings.TrimSuffix(key.ID+"="+key.Path, "="))
	}
	for _, arg := range c.Args.ToMapping().Values() {
		name, value, _ := strings.Cut(arg, "=")
		if t.variables.hasToken(t.project.markEntry(at.withKeys("args"), name, value)) && (os.Getenv(name) == value || !builderSettingPattern().MatchString(name)) {
			b.env, arg = append(b.env, arg), name // every user of this machine can see the builder's arguments
		}
		flag("build-arg", arg)
	}
	for i, ref := range c.Secrets {
		secret, variable := t.project.spec.Secrets[ref.Source], fmt.Sprintf("BUILD_SECRET_%d", i)
		from := "src=" + secret.File
		if secret.External {
			t.addError(at.withKeys("secrets"), "Define the secret with file or environment instead of external.", "a build cannot read the external secret %s", ref.Source)
		} else if t.project.copyFiles.withholdsValues(secret.File) {
			t.addError(at.withKeys("secrets"), t.project.copyFiles.hintToName(secret.File), notTrackedMessage, t.displayPath(secret.File))
		} else if secret.File == "" {
			from, b.env = "env="+variable, append(b.env, variable+"="+t.variables.revealPasswords(t.placeholderForSecret(ref.Source)))
		}
		flag("secret", "id="+cmp.Or(ref.Target, ref.Source)+","+from)
	}
	return b
}

// checkBuildInputs validates a build section, and returns the path of its Dockerfile, or "" for an inline Dockerfile.
func (t *translator) checkBuildInputs(at keyPath, c *types.BuildConfig) string {
	for _, name := range state.SortedKeys(c.AdditionalContexts) {
		if strings.HasPrefix(c.AdditionalContexts[name], types.ServicePrefix) {
			t.addError(at.withKeys("additional_contexts", name), "Use a stage of the same Dockerfile instead of the other service.", "additional_contexts cannot use another service as a build context")
		}
	}
	if c.DockerfileInline != "" || isRemoteURL(c.Context) {
		return c.Dockerfile
	}
	file := dockerfilePath(c)
	if !isFile(file) {
		t.addError(at, "Correct the path in build.context or build.dockerfile.", "%s does not exist", t.displayPath(file))
	}
	return file
}

func dockerfilePath(c *types.BuildConfig) string {
	file := resolvePath(c.Context, c.Dockerfile)
	if c.Dockerfile == "Dockerfile" {
		return cmp.Or(firstExistingFile(c.Context, []string{"Dockerfile", "dockerfile", "Containerfile"}), file)
	}
	return file
}

// Builder is the path of the program that builds images: Docker, Podman or Buildah.
type Builder string

// FindBuilder returns the chosen builder, or else the first that answers "info": Docker's client is often installed without an engine.
func FindBuilder(ctx context.Context, chosen string) (Builder, error) {
	const patience = time.Minute
	if chosen != "" {
		path, err := exec.LookPath(chosen)
		return Builder(path), err
	}
	why := "this machine has no working Docker, Podman or Buildah"
	for _, name := range []string{"docker", "podman", "buildah"} {
		path, err := exec.LookPath(name)
		if err != nil {
			continue
		}
		ctx, cancel := context.WithTimeout(ctx, patience)
		err = exec.CommandContext(ctx, path, "info").Run()
		if cancel(); err == nil {
			return Builder(path), nil
		}
		why += fmt.Sprintf(" (%q fails)", name+" info")
	}
	return "", errors.New(why)
}

// BuildOptions configure Builder.Build.
type BuildOptions struct {
	Platform string
	Tags     []string
	NoCache  bool
	Flags    []string // they come after those of the Compose file, and so override them
	Output   io.Writer
}

func (program Builder) is(name string) bool {
	return strings.Contains(filepath.Base(string(program)), name)
}

// Build builds the image, unless it has no context.
func (program Builder) Build(ctx context.Context, b *Build, opts BuildOptions) error {
	if b.Context == "" {
		return nil
	}
	if b.copyFiles != nil {
		temp, err := os.MkdirTemp(bigtemp.Dir(), "isonomia-build-")
		if err != nil {
			return err
		}
		defer func() { _ = os.RemoveAll(temp) }() // the system cleans up what is left
		if b, err = b.staged(temp); err != nil {
			return err
		}
	}
	build := []string{"build", "--platform=" + opts.Platform}
	for _, tag := range opts.Tags {
		build = append(build, "--tag="+tag)
	}
	switch build = append(build, b.flags...); { // Buildah and Podman are told to use Docker's image format, because the OCI format has no HEALTHCHECK
	case program.is("buildah"):
		build = append(build, "--format=docker", "--layers")
	case program.is("podman"):
		build = append(build, "--format=docker")
	}
	if opts.NoCache {
		build = append(build, "--no-cache")
	}
	if b.dockerfile != "" {
		dir, err := os.MkdirTemp("", "isonomia-build-")
		if err != nil {
			return err
		}
		defer os.RemoveAll(dir)
		file := filepath.Join(dir, "Dockerfile")
		if err := os.WriteFile(file, []byte(b.dockerfile), 0o600); err != nil {
			return err
		}
		build = append(build, "--file="+file)
	}
	return program.run(ctx, slices.Concat(build, opts.Flags, []string{b.Context}), b.env, opts.Output)
}

// Save writes the image to the file archive.
func (program Builder) Save(ctx context.Context, b *Build, archive string, output io.Writer) error {
	tag := b.Tag
	if !strings.Contains(tag[strings.LastIndexByte(tag, '/')+1:], ":") { // without a tag, Docker would save all tags of the image
		tag += ":latest"
	}
	if program.is("buildah") {
		return program.run(ctx, []string{"push", "--quiet", tag, "docker-archive:" + archive}, nil, output)
	}
	return program.run(ctx, []string{"save", "--output=" + archive, tag}, nil, output)
}

// Push sends an image to the registry that its name says.
func (program Builder) Push(ctx context.Context, name string, output io.Writer) error {
	return program.run(ctx, []string{"push", "--", name}, nil, output)
}

func (program Builder) run(ctx context.Context, args, env []string, output io.Writer) error {
	const cleanUp = 10 * time.Second
	cmd := exec.CommandContext(ctx, string(program), args...)
	// Disable BuildKit's attestations: they contain a timestamp, so every build would produce a different image.
	cmd.Env, cmd.Stdout, cmd.Stderr = slices.Concat(os.Environ(), env, []string{"BUILDX_NO_DEFAULT_ATTESTATIONS=1"}), output, output
	cmd.Cancel, cmd.WaitDelay = func() error { return cmd.Process.Signal(os.Interrupt) }, cleanUp
	if err := cmd.Run(); err != nil {
		return fmt.Errorf("%s %s: %w", filepath.Base(string(program)), args[0], err)
	}
	return nil
}
