package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/cli/internal/ignore"
	"github.com/isonomia-mesh/isonomia/cli/pack"
	"github.com/isonomia-mesh/isonomia/cli/progress"
	"github.com/isonomia-mesh/isonomia/cli/source"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// packages uploads the packages of all services to the node's store, and has the node run their builds. It returns the
// tree of each package, by config.PackageKey.
func (op *operation) packages(ctx context.Context, dir string, m *config.Model) (map[string]string, error) {
	ignored, warnings, err := ignoreRules(dir, m)
	if err != nil {
		return nil, err
	}
	for _, w := range warnings {
		op.warn(w) // before anything is sent
	}
	show := op.display()
	defer show.Close()
	s := &shipment{remote: pack.RemoteStore(op.client), show: show, trees: map[string]string{}, cache: pack.CacheDir(op.getenv),
		client: op.client, system: op.req.System, images: map[string]pack.Known{}, ignored: ignored, patience: op.patience(resumePatience)}
	if op.json {
		s.notes = warnings
	}
	trees := map[string]string{}
	services, _ := m.BuildOrder()
	for _, svc := range services {
		for _, pkg := range svc.Packages {
			if pkg.Image {
				if err := s.image(ctx, dir, svc, pkg, trees); err != nil {
					return nil, err
				}
				continue
			}
			tree, err := s.bring(ctx, dir, svc, pkg)
			if err != nil {
				return nil, err
			}
			if svc.Build == nil {
				trees[pkg.Key(svc.Name)] = tree
				continue
			}
			members, err := s.nodes(ctx)
			if err != nil {
				return nil, err
			}
			notes, err := source.Build(members, svc, pkg, trees, func(one config.Package) (string, error) { return op.build(ctx, show, m, svc, one, tree, trees) })
			if s.notes = append(s.notes, notes...); err != nil {
				return nil, err
			}
		}
	}
	if s.objects > 0 {
		show.Line(fmt.Sprintf("Sent %s to the node, which lacked %s.", byteSize(s.remote.Sent()), count(s.objects, "object")))
	}
	op.notes = s.notes
	return trees, nil
}

// shipment is the upload of one deployment's packages to the node.
type shipment struct {
	remote  *pack.Remote
	show    progress.Display
	cache   string
	trees   map[string]string       // by location: services with the same package share one scan
	objects int                     // sent so far
	ignored map[string]ignore.Rules // by directory

	patience time.Duration // for an upload that broke off

	client  *api.Client
	system  string                // that is deployed
	members []api.Member          // nil: not asked for yet
	images  map[string]pack.Known // by name and system
	notes   []string              // for the plan
}

// bring downloads or finds a package, unpacks it if it is an archive, and sends the objects that the node lacks.
func (s *shipment) bring(ctx context.Context, dir string, svc *config.Service, pkg config.Package) (string, error) {
	path := filepath.Join(dir, filepath.FromSlash(pkg.Location))
	if pkg.Remote() {
		path = pkg.Location + "#" + pkg.Digest
	}
	if tree, ok := s.trees[path]; ok {
		return tree, nil
	}
	files, archive := path, pkg.Remote()
	if pkg.Remote() {
		m := s.show.Meter("getting the package of " + svc.Name)
		got, err := pack.Download(ctx, s.cache, pkg.Location, pkg.Digest, func(came, total int64) { m.Set(came, total, "") })
		m.End()
		if err != nil {
			return "", downloadError(ctx, svc, pkg, err)
		}
		files = got
	} else if err := source.CheckPackage(dir, svc, pkg); err != nil {
		return "", err
	} else if info, err := os.Stat(path); err == nil {
		archive = !info.IsDir()
	}
	if archive {
		work, err := os.MkdirTemp("", "isonomia-package-")
		if err != nil {
			return "", err
		}
		defer durable.RemoveAll(work)
		if err := pack.Package(files, work); err != nil {
			return "", source.Invalid(config.Line(pkg.Range), "unpack the package of service %q: %v", svc.Name, err)
		}
		files = work
	}
	tree, err := s.send(ctx, svc, files)
	s.trees[path] = tree
	return tree, err
}

// downloadError adds the position in the model to the error of a download.
func downloadError(ctx context.Context, svc *config.Service, pkg config.Package, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	e := &api.Error{Code: api.CodeInvalidModel, Where: config.Line(pkg.Range), Message: fmt.Sprintf("package of service %q: %v", svc.Name, err)}
	var other *pack.DigestError
	if errors.As(err, &other) {
		e.Hint = fmt.Sprintf("If this is the content that you want, write %s#sha256=%s.", pkg.Location, other.Got)
	}
	return e
}

// send scans one directory and sends the objects that the node lacks. An upload that breaks off is resumed.
func (s *shipment) send(ctx context.Context, svc *config.Service, path string) (string, error) {
	m := s.show.Meter("sending " + svc.Name)
	defer m.End()
	var lacking, left atomic.Int64 // objects: at first, and at the furthest
	left.Store(math.MaxInt64)
	defer showProgress(ctx, s.show, func(context.Context) string {
		if all := lacking.Load(); all > 0 {
			return fmt.Sprintf("sending %s: %d%%", svc.Name, 100*(all-left.Load())/all)
		}
		return ""
	})()
	for again := newRetry(0); ; {
		before := left.Load()
		info, err := snapshotstore.UploadExcept(ctx, path, s.ignored[path].Skips, s.remote, func(sent, total int) {
			left.Store(min(left.Load(), int64(total-sent)))
			lacking.CompareAndSwap(0, int64(total))
			m.Set(int64(sent), int64(total), "")
		})
		if err == nil {
			s.objects += int(lacking.Load())
			return info.Root.String(), nil
		}
		if err = packageError(ctx, svc, err); api.CodeOf(err) != api.CodeUnreachable {
			return "", err
		}
		if left.Load() < before {
			s.show.Line(explain(err).Message + "; trying to go on from there.")
			again = newRetry(s.patience)
		}
		if !again.wait(ctx) {
			return "", cmp.Or(ctx.Err(), err)
		}
	}
}

// packageError returns the node's error unchanged, and reports a local error as a problem of the model.
func packageError(ctx context.Context, svc *config.Service, err error) error {
	var said *api.Error
	var here *snapshotstore.EntryError
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if errors.As(err, &here) && !errors.Is(here, context.Canceled) { // a file that fails here breaks the connection too
		err = here
	} else if errors.As(err, &said) {
		return said
	}
	return source.Invalid(config.Line(svc.Range), "package of service %q: %v", svc.Name, err)
}

// build runs a service's build on a node of the package's platform, and shows its log. trees holds the packages processed so far.
func (op *operation) build(ctx context.Context, show progress.Display, m *config.Model, svc *config.Service, pkg config.Package, from string, trees map[string]string) (string, error) {
	bar := show.Meter("building " + svc.Name)
	defer bar.End()
	req := api.BuildRequest{System: op.req.System, Service: svc.Name, Source: from, Command: svc.Build.Command, Env: svc.Build.Env,
		Timeout: svc.Build.Timeout, Rebuild: op.rebuild, Network: svc.Build.Network, For: pkg.System}
	for _, name := range svc.Build.Uses {
		if req.Uses == nil {
			req.Uses = map[string]string{}
		}
		used, ok := m.Service(name).PackageFor(pkg.System, trees)
		if !ok {
			return "", source.Invalid(config.Line(svc.Build.Range), "service %q is built with package %q, of which there is none for %s", svc.Name, name, cmp.Or(pkg.System, "all systems"))
		}
		req.Uses[name] = used
	}
	for ev, err := range op.client.Build(ctx, req) {
		if err != nil {
			return "", buildError(svc, err)
		}
		showBuildLog(show, op.paint(), svc.Name, ev.Log)
		if ev.Output != "" {
			if !ev.Cached {
				show.Line("Built " + op.paint().bold(svc.Name) + ".")
			}
			return ev.Output, nil
		}
	}
	return "", buildError(svc, fmt.Errorf("the build ended without a result"))
}

func showBuildLog(show progress.Display, p painter, service, log string) {
	if log == "" {
		return
	}
	for line := range strings.SplitSeq(strings.TrimRight(log, "\n"), "\n") {
		show.Line(p.dim(service+" |") + " " + cleanText(line))
	}
}

// buildError adds the service's name and its position in the model to the error of a build.
func buildError(svc *config.Service, err error) error {
	e := *explain(err)
	if e.Where == "" {
		e.Where = config.Line(svc.Range)
	}
	if e.Code == api.CodeBuildFailed {
		e.Message = fmt.Sprintf("build of service %q: %s", svc.Name, strings.TrimPrefix(e.Message, "build: "))
	}
	return &e
}
