package client

import (
	"context"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/isonomia-mesh/isonomia/cli/pack"
	"github.com/isonomia-mesh/isonomia/cli/source"
	"github.com/isonomia-mesh/isonomia/internal/upload"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// image sends a container image to the node as a package. A tag in a registry can change; the package holds the image that it names now.
func (s *shipment) image(ctx context.Context, svc *config.Service, pkg config.Package) error {
	members, err := s.nodes(ctx)
	if err != nil {
		return err
	}
	system, err := source.ImageSystem(svc, pkg, members)
	if err != nil {
		return err
	}
	key := pkg.Location + " for " + system
	done, ok := s.images[key]
	if !ok {
		if done, err = s.unpackImage(ctx, system, svc, pkg); err != nil {
			return err
		}
		s.images[key] = done
	}
	s.notes = append(s.notes, source.ImageNotes(svc, done.Said)...)
	source.ForSystem(svc, pkg, system, done.Tree, s.trees)
	return nil
}

// nodes returns the members of the cluster, and caches them.
func (s *shipment) nodes(ctx context.Context) ([]api.Member, error) {
	for patience := s.newRetry(replyPatience); len(s.members) == 0; { // a node that has just started knows no members yet
		m, err := s.API.Members(ctx)
		if err != nil {
			return nil, err
		}
		if s.members = m.Members; len(s.members) == 0 && !patience.wait(ctx) {
			break
		}
	}
	return s.members, nil
}

// unpackImage unpacks an image and sends it, unless the node has it from an earlier deployment.
func (s *shipment) unpackImage(ctx context.Context, system string, svc *config.Service, pkg config.Package) (k pack.Known, err error) {
	digest, lay := "", (func(to *upload.Stage) (image.Config, error))(nil)
	if pkg.Registry {
		p, err := pack.Pull(ctx, pkg.Location, system, func(name string) []byte {
			secret, _ := s.API.RevealSecret(ctx, api.SecretRequest{System: s.system, Name: name}) // without one, Pull says how to set it
			return secret.Value
		})
		if err != nil {
			return k, imageError(svc, pkg, err)
		}
		if digest = p.Digest; !strings.Contains(pkg.Location, "@") {
			s.note(fmt.Sprintf("%s is %s now.", pkg.Location, digest))
		}
		lay = func(to *upload.Stage) (image.Config, error) {
			m := s.begin("getting the image of " + svc.Name)
			defer m.end()
			return p.Stage(to, m.set)
		}
	} else {
		if err := source.CheckPackage(s.model.Dir, svc, pkg); err != nil {
			return k, err
		}
		path := filepath.Join(s.model.Dir, filepath.FromSlash(pkg.Location))
		digest = pack.FileDigest(path)
		lay = func(to *upload.Stage) (image.Config, error) { return pack.StageImage(path, system, to) }
	}
	if known, ok := pack.Recall(ctx, s.cache, digest, system, s.remote); ok {
		return known, nil
	}
	stage, err := upload.NewStage()
	if err != nil {
		return k, err
	}
	defer stage.Close()
	if k.Said, err = lay(stage); err != nil {
		return k, imageError(svc, pkg, err)
	}
	s.remote.Asked()
	if k.Tree, err = s.send(ctx, svc, upload.Scan(stage, nil)); err != nil {
		return k, err
	}
	k.Objects = s.remote.Asked()
	pack.Remember(s.cache, digest, system, k)
	return k, nil
}

func imageError(svc *config.Service, pkg config.Package, err error) error {
	return source.Invalid(config.Line(pkg.Range), "image %s of service %q: %v", pkg.Location, svc.Name, err)
}
