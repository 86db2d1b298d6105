package view

import (
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// AddVersions adds to a status the current deployment and each instance's version. It parses models only if there are images.
func AddVersions(status *api.Status, parse config.Parser, s *state.State) {
	status.Deployed = currentDeployment(s, status.System)
	var images map[servicePackage]state.ImageVersion
	for i, in := range status.Instances {
		spec := s.Instances.At(in.Row).Spec
		if spec.Launch.Image && images == nil {
			images = imageVersions(parse, s, status.System)
		}
		status.Instances[i].Version = versionLabel(spec, images[servicePackage{in.Service, spec.Package}])
	}
}

// currentDeployment returns the newest successful deployment. For an automatic rollback, it returns the deployment that was restored.
func currentDeployment(s *state.State, system string) *api.Deployed {
	in, kept := s.Intent(system, s.Systems.At(system).Settled)
	for kept && in.Kind == state.KindAuto {
		in, kept = s.Intent(system, in.Target)
	}
	if !kept {
		return nil
	}
	return &api.Deployed{Kind: ShownKind(in.Kind, in), At: in.At, By: in.By, Why: Prepare(s, system, in.Why)}
}

// versionLabel returns an instance's version for display. An image has the digest that isonomia images shows, because a tag such as latest does not
// identify the content.
func versionLabel(spec state.Spec, version state.ImageVersion) string {
	name, _, _ := strings.Cut(version.Name, "@") // that digest is too long to show
	switch major := types.PostgreSQLVersion.In(spec.Settings); {
	case spec.Type == types.PostgreSQLServer && major != "":
		return types.ProductPostgreSQL + " " + major
	case name != "" || version.Digest != "": // release cb9a0d2 recorded no digest for an HCL model
		return strings.TrimSpace(name + " " + image.ShortDigest(version.Digest))
	}
	return image.ShortDigest(spec.Package)
}

type servicePackage struct{ service, tree string }

// imageVersions returns the images of the newest deployment and of the last successful one.
func imageVersions(parse config.Parser, s *state.State, system string) map[servicePackage]state.ImageVersion {
	versions, sys := map[servicePackage]state.ImageVersion{}, s.Systems.At(system)
	for _, number := range []uint64{sys.Settled, sys.Intent} {
		in, _ := s.Intent(system, number)
		for key, version := range plan.ImagesOf(parse, s, in) {
			service, _ := config.SplitPackageKey(key)
			versions[servicePackage{service, in.Packages[key]}] = version
		}
	}
	return versions
}
