package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/isonomia-mesh/isonomia/internal/text/units"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/pack"
	"github.com/isonomia-mesh/isonomia/node/client/poll"
	"github.com/isonomia-mesh/isonomia/node/client/source"
	"github.com/isonomia-mesh/isonomia/snapshotstore/tree"
	"github.com/isonomia-mesh/isonomia/snapshotstore/upload"
)

// UploadOptions configure Client.Upload.
type UploadOptions struct {
	System  string // defaults to the system that the model names, or else api.DefaultSystem
	Rebuild bool   // run all builds, even if nothing changed
	// InsecureRegistries lists the registries to which credentials may be sent over plain HTTP, as comma-separated HOST[:PORT].
	InsecureRegistries string
}

// Upload sends the node the parts of a model's packages and images that it lacks, and has the cluster run their builds. It returns the Change that
// deploys the model. An interrupted upload is resumed.
func (c *Client) Upload(ctx context.Context, m *Model, opts UploadOptions) (*Change, error) {
	if m.Compose != nil { // the Change would ignore the deployed project, its secrets and the data on this machine
		return nil, usagef("use Client.Prepare", "Upload cannot deploy a Compose project")
	}
	return c.upload(ctx, m, opts)
}

func (c *Client) upload(ctx context.Context, m *Model, opts UploadOptions) (*Change, error) {
	s := &modelUpload{Client: c, model: m, system: cmp.Or(opts.System, m.Config.System, api.DefaultSystem), rebuild: opts.Rebuild,
		insecure: strings.Split(opts.InsecureRegistries, ","), outages: map[string]error{}, found: map[imageQuestion]api.ImageReply{},
		remote: pack.RemoteStore(c.API), cache: cmp.Or(c.CacheDir, pack.CacheDir(os.Getenv)),
		trees: map[string]string{}, sent: map[string]string{}, images: map[string]pack.Known{},
		described: map[string]api.ImageVersion{}, versions: map[string]api.ImageVersion{}}
	services, _ := m.Config.BuildOrder()
	for _, svc := range services {
		if kept, keeps := m.KeepPackages[svc.Name]; keeps {
			if err := s.reuseDeployedPackages(ctx, svc, kept); err != nil {
				return nil, cmp.Or(ctx.Err(), err)
			}
			continue
		}
		for _, pkg := range svc.Packages {
			if err := s.uploadAndBuild(ctx, svc, pkg); err != nil {
				return nil, cmp.Or(ctx.Err(), err)
			}
		}
	}
	if s.objects > 0 {
		c.showNote(fmt.Sprintf("Sent %s of files that the node did not have.", units.Bytes(s.remote.Sent())))
	}
	return &Change{Request: api.PlanRequest{System: s.system, Kind: api.KindDeploy, Language: string(state.LanguageHCL), Files: m.Source.Files, Packages: s.trees, Images: s.versions}, Warnings: s.notes}, nil
}

type modelUpload struct {
	*Client
	model   *Model
	system  string
	rebuild bool
	remote  *pack.Remote
	cache   string

	insecure []string           // registries that may be used over plain HTTP
	running  []api.ServiceImage // the system's images; nil until wasDeployedInsecure has fetched them
	outages  map[string]error   // the errors of unreachable registries, so that each times out only once

	trees   map[string]string     // the resulting package IDs, by config.PackageKey
	sent    map[string]string     // package IDs by location, so that a shared package is scanned only once
	images  map[string]pack.Known // uploaded images, by name and platform
	found   map[imageQuestion]api.ImageReply
	objects int
	members []api.Member // the cluster's nodes; nil until clusterMembers has fetched them
	notes   []string     // warnings for the plan

	described map[string]api.ImageVersion // the versions of the images that were read, by package ID
	versions  map[string]api.ImageVersion // the image versions for the deploy request, by config.PackageKey
}

// reuseDeployedPackages adds a service's deployed packages to the result, and checks that the cluster still has its image.
func (s *modelUpload) reuseDeployedPackages(ctx context.Context, svc *config.Service, trees map[string]string) error {
	maps.Copy(s.trees, trees)
	for _, pkg := range svc.Packages {
		for key, id := range trees {
			if _, platform := config.SplitPackageKey(key); !pkg.Image || platform == "" {
				continue
			}
			has, err := s.findImage(ctx, api.ImageRequest{System: s.system, Service: svc.Name, Tree: id})
			if err != nil {
				return err
			}
			if has.Deployed == nil {
				return imageError(svc, pkg, errors.New("no node that is up has the deployed image any more; deploy it again from its source"))
			}
			declared, err := image.Parse(has.Deployed.Config)
			if err != nil {
				return imageError(svc, pkg, err)
			}
			s.recordImage(svc, pkg, pack.Known{Tree: id, Said: declared})
		}
	}
	return nil
}

func (s *modelUpload) uploadAndBuild(ctx context.Context, svc *config.Service, pkg config.Package) error {
	if pkg.Image {
		return s.uploadImage(ctx, svc, pkg)
	}
	id, err := s.uploadPackage(ctx, svc, pkg)
	if err != nil {
		return err
	}
	if svc.Build == nil {
		s.trees[pkg.Key(svc.Name)] = id
		return nil
	}
	members, err := s.clusterMembers(ctx)
	if err != nil {
		return err
	}
	notes, err := source.Build(members, svc, pkg, s.trees, func(one config.Package) (string, error) { return s.buildPackage(ctx, svc, one, id) })
	s.notes = append(s.notes, notes...)
	return err
}

// uploadPackage uploads a package and returns its ID. A package that several services share is uploaded only once.
func (s *modelUpload) uploadPackage(ctx context.Context, svc *config.Service, pkg config.Package) (string, error) {
	if pkg.InNixStore() {
		return s.uploadNixPackage(ctx, svc, pkg)
	}
	path := filepath.Join(s.model.Dir, filepath.FromSlash(pkg.Location))
	if pkg.Remote() {
		path = pkg.Location + "#" + pkg.Digest
	}
	key := fmt.Sprintln(path, pkg.OneFile)
	if id, ok := s.sent[key]; ok {
		return id, nil
	}
	files, err := s.openPackage(ctx, svc, pkg, path)
	if err != nil {
		return "", err
	}
	defer files.Close()
	skips, err := s.filesToSkip(svc, path)
	if err != nil {
		return "", packageError(svc, err)
	}
	s.sent[key], err = s.uploadMissingObjects(ctx, svc, upload.Scan(files, skips))
	return s.sent[key], err
}

// filesToSkip returns what a package's directory has, but the package does not. The site of a Compose project follows the rules of its mounts.
func (s *modelUpload) filesToSkip(svc *config.Service, path string) (func(rel string, isDir bool) bool, error) {
	if project := s.model.Compose; project != nil && project.Site(svc.Name) != nil {
		files, err := project.Site(svc.Name).Source()
		return files.Skip, err
	}
	return s.model.ignored[path].Skips, nil
}

// openPackage returns a package's files. It downloads the package if it is a URL, and unpacks it if it is an archive.
func (s *modelUpload) openPackage(ctx context.Context, svc *config.Service, pkg config.Package, path string) (upload.Dir, error) {
	err := source.CheckPackage(s.model.Dir, svc, pkg)
	if err != nil {
		return nil, err
	}
	if pkg.Remote() {
		m := s.beginProgressTask("getting the package of " + svc.Name)
		path, err = pack.Download(ctx, s.cache, pkg.Location, pkg.Digest, m.reportProgress)
		m.reportEnd()
		if err != nil {
			return nil, downloadError(svc, pkg, err)
		}
	}
	if info, err := os.Stat(path); err == nil && info.IsDir() {
		dir, err := upload.Open(ctx, path)
		if err != nil {
			return nil, packageError(svc, err)
		}
		return dir, nil
	}
	stage, err := upload.NewStage()
	if err != nil {
		return nil, err
	}
	if pkg.OneFile {
		err = stageFileForUpload(path, stage)
	} else {
		err = pack.StagePackage(path, stage)
	}
	if err != nil {
		_ = stage.Close()
		return nil, source.Invalid(config.Line(pkg.Range), "unpack the package of service %q: %v", svc.Name, err)
	}
	return stage, nil
}

func stageFileForUpload(path string, stage *upload.Stage) error {
	f, err := os.Open(path)
	if err != nil {
		return err
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		return err
	}
	if _, err := stage.Add(info.Name(), f); err != nil {
		return err
	}
	return stage.Chmod(info.Name(), info.Mode().Perm())
}

func downloadError(svc *config.Service, pkg config.Package, err error) error {
	e := &api.Error{Code: api.CodeInvalidModel, Where: config.Line(pkg.Range), Message: fmt.Sprintf("package of service %q: %v", svc.Name, err)}
	if other, ok := errors.AsType[*pack.DigestError](err); ok {
		e.Hint = fmt.Sprintf("If the downloaded file is the one that you want, write %s#sha256=%s.", pkg.Location, other.Got)
	}
	return e
}

// uploadMissingObjects uploads the objects of a package that the node lacks, and returns the package's ID. It resumes after an interruption.
func (s *modelUpload) uploadMissingObjects(ctx context.Context, svc *config.Service, scan upload.Scanner) (string, error) {
	m := s.beginProgressTask("sending " + svc.Name)
	defer m.reportEnd()
	var lacking, left atomic.Int64 // the number of objects to send at the start, and the lowest number remaining so far
	left.Store(math.MaxInt64)
	defer poll.Report(ctx, s.showNote, func(context.Context) string {
		if all := lacking.Load(); all > 0 {
			return fmt.Sprintf("sending %s: %d%%", svc.Name, 100*(all-left.Load())/all)
		}
		return ""
	})()
	for again := s.newBackoff(0); ; {
		before := left.Load()
		root, err := upload.Package(ctx, scan, s.remote, func(sent, total int) {
			left.Store(min(left.Load(), int64(total-sent)))
			lacking.CompareAndSwap(0, int64(total))
			m.reportProgress(int64(sent), int64(total))
		})
		if err == nil {
			s.objects += int(lacking.Load())
			return root.String(), nil
		}
		if err = packageError(svc, err); api.CodeOf(err) != api.CodeUnreachable {
			return "", err
		}
		if left.Load() < before {
			s.showNote(asAPIError(err).Message + "; trying to resume the upload.")
			again = s.newBackoff(resumeTransferTimeout)
		}
		if !again.wait(ctx) {
			return "", err
		}
	}
}

// packageError returns an error from the node unchanged, and reports a local error as an error in the model.
func packageError(svc *config.Service, err error) error {
	var here *tree.EntryError
	if errors.As(err, &here) && !errors.Is(here, context.Canceled) { // prefer the local file error, which also causes a connection error
		err = here
	} else if said, ok := errors.AsType[*api.Error](err); ok {
		return said
	}
	return source.Invalid(config.Line(svc.Range), "package of service %q: %v", svc.Name, err)
}

// buildPackage runs a service's build on a node of the package's platform, and returns the ID of the resulting package.
func (s *modelUpload) buildPackage(ctx context.Context, svc *config.Service, pkg config.Package, from string) (string, error) {
	defer s.beginProgressTask("building " + svc.Name).reportEnd()
	req := api.BuildRequest{System: s.system, Service: svc.Name, Source: from, Command: svc.Build.Command, Env: svc.Build.Env,
		Timeout: svc.Build.Timeout, Rebuild: s.rebuild, Network: svc.Build.Network, For: pkg.System, Pinned: s.model.Config.Distribution.Pin[svc.Name]}
	for _, required := range svc.Requires {
		req.Requires = append(req.Requires, required.String())
	}
	for _, name := range svc.Build.Uses {
		if req.Uses == nil {
			req.Uses = map[string]string{}
		}
		used, ok := s.model.Config.Service(name).PackageFor(pkg.System, s.trees)
		if !ok {
			return "", source.Invalid(config.Line(svc.Build.Range), "service %q is built with package %q, but that package is not available for %s", svc.Name, name, cmp.Or(pkg.System, "all systems"))
		}
		req.Uses[name] = used
	}
	for ev, err := range s.API.Build(ctx, req) {
		if err != nil {
			return "", buildError(svc, err)
		}
		if s.Progress.Build != nil {
			s.Progress.Build(svc.Name, ev)
		}
		if ev.Output != "" {
			return ev.Output, nil
		}
	}
	return "", buildError(svc, errors.New("the build ended without a result"))
}

func buildError(svc *config.Service, err error) error {
	e := *asAPIError(err)
	if e.Where == "" {
		e.Where = config.Line(svc.Range)
	}
	if e.Code == api.CodeBuildFailed {
		e.Message = fmt.Sprintf("build of service %q: %s", svc.Name, strings.TrimPrefix(e.Message, "build: "))
	}
	return &e
}
