package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"

	"github.com/isonomia-mesh/isonomia/internal/bigtemp"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
	"github.com/isonomia-mesh/isonomia/node/client/source"
)

type imageBuild struct {
	svc   *config.Service
	pkg   *config.Package
	build *compose.Build
}

func (p *preparation) imageBuilds(m *Model) (all []imageBuild) {
	for _, svc := range m.Config.Services {
		for i, pkg := range svc.Packages {
			var build *compose.Build
			switch {
			case !pkg.Image || pkg.Remote() || m.KeepPackages[svc.Name] != nil:
			case p.model.Compose != nil:
				build = p.model.Compose.Builds[pkg.Location]
			default:
				build = compose.DockerfileBuild(filepath.Join(m.Dir, pkg.Location), "isonomia-"+p.change.Request.System+"-"+svc.Name)
			}
			if build != nil {
				all = append(all, imageBuild{svc, &svc.Packages[i], build})
			}
		}
	}
	return all
}

// buildImages builds images into temporary archives, and points the model's packages to them. Call remove afterwards, even after an error.
func (p *preparation) buildImages(ctx context.Context, m *Model) (remove func(), err error) {
	all := p.imageBuilds(m)
	if len(all) == 0 {
		return func() {}, nil
	}
	if i := slices.IndexFunc(all, func(b imageBuild) bool { return b.build.Context != "" }); i >= 0 && p.NoBuild {
		return func() {}, all[i].buildError(errors.New("the service has no deployed image, and --no-build forbids building one"), "leave out --no-build")
	}
	dir, err := os.MkdirTemp(bigtemp.Dir(), "isonomia-images-")
	if err != nil {
		return func() {}, err
	}
	return func() { os.RemoveAll(dir) }, p.saveImages(ctx, all, dir)
}

func (p *preparation) saveImages(ctx context.Context, all []imageBuild, dir string) error {
	members, err := p.API.Members(ctx)
	if err != nil {
		return err
	}
	builder, err := compose.FindBuilder(ctx, p.Getenv(compose.BuilderVariable))
	if err != nil {
		return cmp.Or(ctx.Err(), all[0].buildError(err, "install an image builder (apt install buildah), or specify one in "+compose.BuilderVariable))
	}
	saved := map[[2]string]string{} // archive paths by platform and location, because services may share an image
	for _, b := range all {
		platform, err := source.ImageSystem(b.svc, *b.pkg, members.Members)
		if err != nil && p.model.Compose != nil {
			err = amendError(err, "", "give the service a platform, such as linux/amd64")
		}
		if err != nil {
			return err
		}
		key := [2]string{platform, b.pkg.Location}
		if saved[key] == "" {
			saved[key] = filepath.Join(dir, filepath.Base(platform)+"-"+b.svc.Name+".image.tar")
			p.showNotef("Making the image of %s with %s.", b.svc.Name, filepath.Base(string(builder)))
			if err := builder.Make(ctx, b.build, compose.BuildOptions{Platform: platform, Archive: saved[key], NoCache: p.Rebuild, Output: cmp.Or(p.BuildOutput, io.Discard)}); err != nil {
				return cmp.Or(ctx.Err(), b.buildError(err, "see the output of the image builder above"))
			}
		}
		b.pkg.Location = saved[key]
	}
	return nil
}

func (b imageBuild) buildError(err error, hint string) error {
	return &api.Error{Code: api.CodeBuildFailed, Where: config.Line(b.pkg.Range), Message: fmt.Sprintf("image of service %q: %v", b.svc.Name, err), Hint: hint}
}
