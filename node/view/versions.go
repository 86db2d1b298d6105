package view

import (
	"fmt"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const shortPackageIDLength = 12

// AddVersions adds to a status the current deployment and each instance's version. It parses models only if there are images.
func AddVersions(status *api.Status, parse config.Parser, s *state.State) {
	status.Deployed = currentDeployment(s, status.System)
	var images map[servicePackage]string
	for i, in := range status.Instances {
		spec := s.Instances.At(in.Row).Spec
		if spec.Launch.Image && images == nil {
			images = imageNames(parse, s, status.System)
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
	return &api.Deployed{Kind: in.Kind, At: in.At, By: in.By, Why: in.Why}
}

// versionLabel returns an instance's version for display. It includes the package id, because a tag such as latest does not identify the content.
func versionLabel(spec state.Spec, image string) string {
	id := fmt.Sprintf("%.*s", shortPackageIDLength, spec.Package)
	switch major := types.PostgreSQLVersion.In(spec.Settings); {
	case spec.Type == types.PostgreSQLServer && major != "":
		return types.ProductPostgreSQL + " " + major
	case image != "":
		return image + " " + id
	}
	return id
}

type servicePackage struct{ service, tree string }

// imageNames returns the registry names of the images in the newest deployment and in the last successful one.
func imageNames(parse config.Parser, s *state.State, system string) map[servicePackage]string {
	names, sys := map[servicePackage]string{}, s.Systems.At(system)
	for _, number := range []uint64{sys.Settled, sys.Intent} {
		in, _ := s.Intent(system, number)
		for key, version := range plan.ImagesOf(parse, s, in) {
			service, _ := config.SplitPackageKey(key)
			name, _, _ := strings.Cut(version.Name, "@") // omit the digest, which is too long to show
			names[servicePackage{service, in.Packages[key]}] = name
		}
	}
	return names
}
