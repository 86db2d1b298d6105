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
	"strings"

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
	if i := slices.IndexFunc(all, func(b imageBuild) bool { return b.build.Context != "" && b.build.Prebuilt == "" }); i >= 0 && p.NoBuild {
		return func() {}, all[i].buildError(errors.New("the service has no deployed image, and --no-build forbids building one"), "leave out --no-build")
	}
	dir, err := os.MkdirTemp(bigtemp.Dir(), "isonomia-images-")
	if err != nil {
		return func() {}, err
	}
	return func() { os.RemoveAll(dir) }, p.saveImages(ctx, all, dir)
}

func (p *preparation) saveImages(ctx context.Context, all []imageBuild, dir string) error {
	return p.forEachDistinctBuild(ctx, all, func(builder compose.Builder, same []imageBuild, opts compose.BuildOptions) error {
		first := same[0]
		archive := filepath.Join(dir, filepath.Base(opts.Platform)+"-"+first.svc.Name+".image.tar")
		for _, b := range same {
			b.pkg.Location = archive
		}
		if first.build.Prebuilt != "" {
			p.showNotef("Taking the image of %s from %s, which has built it before.", namesOfServices(same), filepath.Base(string(builder)))
			err := builder.Save(ctx, first.build, archive, opts.Output)
			if err == nil {
				return nil
			} else if p.NoBuild || ctx.Err() != nil { // otherwise the image was probably pruned, and is built again
				return cmp.Or(ctx.Err(), first.buildError(err, "build the image again with isonomia build"))
			}
		}
		if err := p.runBuilder(ctx, builder, same, opts); err != nil {
			return err
		}
		if err := builder.Save(ctx, first.build, archive, opts.Output); err != nil {
			return cmp.Or(ctx.Err(), first.buildError(err, builderOutputHint))
		}
		return nil
	})
}

const builderOutputHint = "see the output of the image builder above"

// forEachDistinctBuild calls do once for each group of services that get the same image, although their tags may differ.
func (p *preparation) forEachDistinctBuild(ctx context.Context, all []imageBuild, do func(compose.Builder, []imageBuild, compose.BuildOptions) error) error {
	members, err := p.API.Members(ctx)
	if err != nil {
		return err
	}
	builder, err := compose.FindBuilder(ctx, p.Getenv(compose.BuilderVariable))
	if err != nil {
		return cmp.Or(ctx.Err(), all[0].buildError(err, "install an image builder (apt install buildah), or specify one in "+compose.BuilderVariable))
	}
	type result struct{ platform, inputs string }
	var order []result
	groups := map[result][]imageBuild{}
	for _, b := range all {
		platform, err := source.ImageSystem(p.model.Config, b.svc, *b.pkg, members.Members)
		if err != nil && p.model.Compose != nil {
			err = amendError(err, "", "give the service a platform, such as linux/amd64")
		}
		if err != nil {
			return err
		}
		key := result{platform, b.build.Inputs()}
		if groups[key] = append(groups[key], b); len(groups[key]) == 1 {
			order = append(order, key)
		}
	}
	for _, key := range order {
		if err := do(builder, groups[key], compose.BuildOptions{Platform: key.platform, NoCache: p.Rebuild, Output: cmp.Or(p.BuildOutput, io.Discard)}); err != nil {
			return err
		}
	}
	return nil
}

// runBuilder builds one image, with the tags of all the services that get it.
func (p *preparation) runBuilder(ctx context.Context, builder compose.Builder, same []imageBuild, opts compose.BuildOptions) error {
	for _, b := range same {
		if !slices.Contains(opts.Tags, b.build.Tag) {
			opts.Tags = append(opts.Tags, b.build.Tag)
		}
	}
	p.showNotef("Making the image of %s with %s.", namesOfServices(same), filepath.Base(string(builder)))
	if err := builder.Build(ctx, same[0].build, opts); err != nil {
		return cmp.Or(ctx.Err(), same[0].buildError(err, builderOutputHint))
	}
	return nil
}

func namesOfServices(builds []imageBuild) string {
	var names []string
	for _, b := range builds {
		names = append(names, b.svc.Name)
	}
	return strings.Join(names, ", ")
}

func (b imageBuild) buildError(err error, hint string) error {
	return &api.Error{Code: api.CodeBuildFailed, Where: config.Line(b.pkg.Range), Message: fmt.Sprintf("image of service %q: %v", b.svc.Name, err), Hint: hint}
}
