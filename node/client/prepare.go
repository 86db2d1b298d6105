package client

import (
	"bytes"
	"cmp"
	"context"
	"io"
	"maps"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
)

// PullMode says when an image is pulled from its registry.
type PullMode string

// The values of DeployOptions.Pull.
const (
	PullByPolicy PullMode = "policy" // follow the pull_policy of the Compose file
	PullAlways   PullMode = "always"
	PullMissing  PullMode = "missing"
	PullNever    PullMode = "never"
)

// DeployOptions configure Client.Prepare. Most fields correspond to the flags of isonomia up.
type DeployOptions struct {
	LoadOptions
	// System defaults to the name in the project or model, then to DefaultSystem, and then to api.DefaultSystem.
	System, DefaultSystem string
	FromCluster           bool // deploy the Compose files that the cluster stores, instead of local files
	DryRun                bool // the change is only for Client.Plan, so no data is uploaded and no question is asked
	// Stamp is Change.Stamp, if the command began before Prepare.
	Stamp *api.Stamp
	// LikeUp keeps the deployed images, and the services of profiles that are not enabled, as docker compose up does.
	LikeUp bool

	Services                                                   []string // service names as in the Compose file; empty means all services
	NoDeps, RemoveOrphans, Recreate, StartStopped, KeepRunning bool
	// NoRecreate leaves deployed services as they are. RecreateDeps is like Recreate for the dependencies of Services.
	NoRecreate, RecreateDeps bool
	// AbortsOnExit says that the caller stops the containers when one exits. It reports the exit code of the service ExitCodeFrom, if that is set.
	AbortsOnExit bool
	ExitCodeFrom string
	NoStart      bool // leave new and changed containers stopped

	Pull                    PullMode // the default is PullByPolicy
	Build, NoBuild, Rebuild bool
	InsecureRegistries      []string

	Imports                []string // each is VOLUME=SOURCE
	FromDocker, StartEmpty bool

	// CopyOf makes a new system a copy of another one. After TTL, a new system or a copy is removed with all its data; 0 ends the expiry.
	CopyOf string
	TTL    *time.Duration
	// Variables has the entries of -e: see compose.Options.Passed.
	Variables []string

	// These say what becomes of edits of mounted files and directories in which containers have changed something.
	CopyEdits, ForgetEdits bool

	// Confirm asks a person, and returns an error with api.CodeAborted for a no. If it is nil, questions are errors that name the option
	// to set.
	Confirm func(question string) error
	// BeginUpload, if set, returns the callbacks that replace Client.Progress while packages and images are sent, until end is called.
	BeginUpload func() (progress Progress, end func())
	// BuildOutput receives the output of the image builder.
	BuildOutput io.Writer
}

// preparation turns a Compose project or HCL model into a Change, and keeps what Submit and Finish need to complete it.
type preparation struct {
	*Client
	DeployOptions
	dir    string
	change *Change

	model   *Model
	project *compose.Project  // nil for an HCL model
	last    *compose.Deployed // the project's last deployment; nil if there is none
	pulled  *undeployedPulls  // nil if there are none

	packaged map[string]bool // the new volumes that get a project directory from its package, instead of by an import

	hostPaths       *hostPathFinder      // nil for an HCL model
	hostPathImports []api.HostPathImport // those that the cluster carries out once it has accepted the deployment

	source *api.CopySource  // nil unless the system is a copy
	copied []api.CopyVolume // the volumes that get the source's data once the plan is approved
	// withoutLocalFiles names the new volumes of a copy that get the source's data, or none.
	withoutLocalFiles map[string]bool
}

func (c *Client) newPreparation(dir string, opts DeployOptions) *preparation {
	if opts.Pull = cmp.Or(opts.Pull, PullByPolicy); opts.Getenv == nil {
		opts.Getenv = os.Getenv
	}
	p := &preparation{Client: c, DeployOptions: opts, dir: dir}
	p.change = &Change{Request: api.PlanRequest{Kind: api.KindDeploy, System: cmp.Or(opts.System, opts.DefaultSystem, api.DefaultSystem), CopyOf: opts.CopyOf, TTL: opts.TTL}, prepared: p}
	return p
}

// Prepare returns the Change that deploys the Compose project or HCL model in dir, which may also be the path of a Compose file. It merges a project
// with its last deployment, builds and uploads images and packages, and uploads the first data of new volumes. If somebody else deploys first, Submit
// repeats these steps in the same Change, so do not copy it. Errors in the files are returned as a *ModelError.
func (c *Client) Prepare(ctx context.Context, dir string, opts DeployOptions) (*Change, error) {
	p := c.newPreparation(dir, opts)
	if opts.Stamp != nil {
		p.change.Stamp = *opts.Stamp
	} else if !opts.DryRun {
		p.change.Stamp = c.Stamp(ctx)
	}
	if err := p.prepare(ctx); err != nil {
		return nil, err
	}
	p.change.Merge = p.newRereader()
	return p.change, nil
}

func (p *preparation) prepare(ctx context.Context) error {
	p.change.Warnings, p.change.Notes = nil, nil
	if err := p.load(ctx); err != nil {
		return err
	}
	m := p.model
	if err := p.applyDeployOptions(ctx, m); err != nil {
		return err
	}
	removeImages, err := p.buildImages(ctx, m)
	defer removeImages()
	if err != nil {
		return err
	}
	if m.Compose != nil {
		err = p.uploadProject(ctx)
	} else {
		err = p.uploadPackages(ctx)
	}
	if err != nil {
		return err
	}
	if err := p.planCopy(ctx); err != nil {
		return err
	}
	if err := p.uploadMounts(ctx); err != nil {
		return err
	}
	if err := p.nameVolumes(ctx); err != nil {
		return err
	}
	defer p.announceCopiedVolumes()
	return p.importVolumeData(ctx, m.Config)
}

// newRereader returns a function that repeats prepare, to merge the project with a newer deployment. It refuses Compose and env files that were
// edited meanwhile, unless a person will see the new plan.
func (p *preparation) newRereader() func(context.Context) error {
	if p.project == nil || p.FromCluster || p.Confirm != nil {
		return p.prepare
	}
	project := p.project
	typed := project.ReadInputs()
	return func(ctx context.Context) error {
		if !maps.EqualFunc(typed, project.ReadInputs(), bytes.Equal) {
			return &api.Error{Code: api.CodeConflict, Message: "nothing was changed: the project's files were edited while this command waited for another deployment",
				Hint: "To deploy the files as they are now, run the command again."}
		}
		return p.prepare(ctx)
	}
}

// load reads the model, with what the cluster knows of a Compose project. It also settles which system is meant.
func (p *preparation) load(ctx context.Context) (err error) {
	if err := p.checkOptions(); err != nil {
		return err
	}
	if opts, isProject := FindCompose(p.dir, p.Compose); isProject || p.FromCluster {
		p.model, err = p.loadProject(ctx, opts)
	} else {
		p.model, err = Load(ctx, p.dir, p.LoadOptions)
	}
	if err == nil && p.System == "" {
		p.change.Request.System = cmp.Or(p.model.Config.System, p.change.Request.System)
	}
	return err
}

func (p *preparation) warn(texts ...string) {
	if p.Progress.Warning == nil {
		p.change.Warnings = append(p.change.Warnings, texts...)
		return
	}
	for _, text := range texts {
		p.Progress.Warning(text)
	}
}

// uploadingClient returns the client that shows the progress of an upload, until end is called.
func (p *preparation) uploadingClient() (_ *Client, end func()) {
	c := *p.Client
	if p.BeginUpload == nil {
		return &c, func() {}
	}
	c.Progress, end = p.BeginUpload()
	return &c, end
}

func (p *preparation) uploadModel(ctx context.Context, m *Model) (*Change, error) {
	c, end := p.uploadingClient()
	defer end()
	return c.upload(ctx, m, UploadOptions{System: p.change.Request.System, Rebuild: p.Rebuild, InsecureRegistries: strings.Join(p.InsecureRegistries, ",")})
}

func (p *preparation) uploadPackages(ctx context.Context) error {
	p.warn(p.model.Warnings...) // before anything is sent
	sent, err := p.uploadModel(ctx, p.model)
	if err != nil {
		return err
	}
	req := &p.change.Request
	req.Files, req.Packages, req.Images, req.Language = sent.Request.Files, sent.Request.Packages, sent.Request.Images, sent.Request.Language
	p.change.Warnings = append(p.change.Warnings, sent.Warnings...)
	return nil
}

// uploadProject uploads the images that the first translation names, and then translates the project again, because only the images reveal their
// volumes, ports, users and health checks.
func (p *preparation) uploadProject(ctx context.Context) error {
	if p.last != nil {
		p.model.deployedPackages = p.last.Packages
	}
	images := map[string]image.Config{}
	p.model.Inspect = func(service string, c image.Config) { images[service] = c }
	for _, mounted := range p.model.Compose.Mounts() { // uploadMounts makes their packages
		if p.model.KeepPackages[mounted.Service] == nil {
			p.model.KeepPackages[mounted.Service] = map[string]string{}
		}
	}
	if err := p.uploadPackages(ctx); err != nil {
		return err
	}
	m, err := translate(p.project, images, p.model.Compose.Diagnostics, p.LoadOptions)
	if err != nil {
		return err
	}
	p.warn(m.Warnings...)
	p.model.Compose = m.Compose
	req := &p.change.Request
	maps.Copy(req.Files, m.Source.Files)
	req.Labels, req.Language, req.Translation = m.Source.Labels, string(state.LanguageCompose), &m.Compose.Translation
	req.Recreate = append(req.Recreate, m.Compose.Respelled(req.Packages)...)
	p.change.Secrets = m.Compose.Secrets
	p.addProjectToRequest()
	return nil
}

func (p *preparation) configureProject(project *compose.Project) {
	project.KeepsImages = p.LikeUp || p.Pull == PullMissing || p.Pull == PullNever
	project.KeepsBuilds = p.NoBuild || p.LikeUp && !p.Build && !p.Rebuild
	project.Selection = compose.Selection{Services: p.Services, NoDeps: p.NoDeps, KeepsOthers: p.LikeUp || len(p.Services) > 0 || !p.RemoveOrphans,
		KeepsOrphans: !p.RemoveOrphans || len(p.Services) > 0 && !p.LikeUp, Recreates: p.Recreate, NoRecreate: p.NoRecreate,
		AbortsOnExit: p.AbortsOnExit, ExitCodeFrom: p.ExitCodeFrom}
}

func (p *preparation) checkOptions() error {
	switch {
	case !slices.Contains([]PullMode{PullByPolicy, PullAlways, PullMissing, PullNever}, p.Pull):
		return usagef("write always, missing, never or policy", "--pull cannot be %q", p.Pull)
	case p.Build && p.NoBuild:
		return usagef("use only one of the two flags", "--build and --no-build exclude each other, so they cannot be used together")
	case p.NoRecreate && (p.Recreate || p.RecreateDeps):
		return usagef("use only one of the flags", "--no-recreate cannot be combined with --force-recreate or --always-recreate-deps")
	case p.CopyOf != "" && (p.FromDocker || p.FromCluster):
		return usagef("run the command in a checkout of the project, without --from-docker", "--copy-of needs the Compose files on this machine, and no other source of data")
	case p.CopyEdits && p.ForgetEdits:
		return usagef("use only one of the two flags", "--copy-edits and --forget-edits exclude each other, so they cannot be used together")
	}
	return nil
}

// applyDeployOptions applies the options to the model and the request. It must run before the packages are uploaded.
func (p *preparation) applyDeployOptions(ctx context.Context, m *Model) error {
	if m.Compose == nil && len(p.Services) > 0 {
		return usagef("deploy the whole HCL model, without naming services", "only the services of a Compose file can be deployed one by one")
	}
	if m.Compose == nil && p.CopyOf != "" {
		return usagef("copy the data of an HCL model with restore --from-system", "--copy-of applies only to a Compose project")
	}
	if m.Compose == nil && (p.NoRecreate || p.NoStart || len(p.Compose.Scale) > 0) {
		return usagef("change the HCL model instead", "create, --no-start, --no-recreate and --scale apply only to a Compose file")
	}
	if m.Compose == nil && p.LikeUp && p.Pull == PullByPolicy { // an HCL model has no pull_policy
		p.Pull = PullMissing
	}
	keep := map[PullMode]time.Duration{PullAlways: 0, PullMissing: compose.ForEver, PullNever: compose.ForEver}
	if howLong, overrides := keep[p.Pull]; overrides {
		m.KeepImages = map[string]time.Duration{}
		for _, svc := range m.Config.Services {
			m.KeepImages[svc.Name] = howLong
		}
	}
	m.NeverPull = p.Pull == PullNever
	m.AlwaysPull = p.Pull == PullAlways
	p.change.Request.StartStopped, p.change.Request.NoStart = p.StartStopped && !p.NoStart, p.NoStart
	p.change.Request.AcceptExits = p.AbortsOnExit
	p.change.Request.KeepRunning = p.KeepRunning && !p.FromDocker // with --from-docker, a failure stops everything, so that Docker can run the project again
	p.change.Request.Recreate = nil
	for _, svc := range m.Config.Services {
		if svc.Run != nil && p.mustRecreate(svc.Name) {
			p.change.Request.Recreate = append(p.change.Request.Recreate, svc.Name)
		}
	}
	if err := p.usePulledImages(ctx, m); err != nil || m.Compose == nil {
		return err
	}
	for _, name := range m.Compose.Enlarged {
		if m.PulledImages[name] != "" || m.AlwaysPull || p.Build {
			return usagef(compose.MixedVersionsHint, "%s cannot be scaled without new containers, because it would get a new image as well", name)
		}
	}
	return nil
}

func (p *preparation) mustRecreate(service string) bool {
	if p.isServiceSelected(service) {
		return p.Recreate
	}
	m := p.model.Compose
	return p.RecreateDeps && m != nil && (len(m.Selected) == 0 || slices.Contains(m.Selected, service))
}

// isServiceSelected reports whether Services names a service. If it names none, every service being deployed is selected.
func (p *preparation) isServiceSelected(service string) bool {
	if len(p.Services) > 0 {
		return slices.Contains(compose.ServiceNames(p.Services), service)
	}
	return p.model.Compose == nil || len(p.model.Compose.Selected) == 0 || slices.Contains(p.model.Compose.Selected, service)
}
