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

// shortID is how many digits of an id people compare.
const shortID = 12

// AddVersions says which deployment a system runs, and what each of its instances does. It parses models only for images.
func AddVersions(status *api.Status, parse config.Parser, s *state.State) {
	status.Deployed = deployed(s, status.System)
	var images map[packageOf]string
	for i, in := range status.Instances {
		spec := s.Instances.At(in.Row).Spec
		if spec.Launch.Image && images == nil {
			images = imageNames(parse, s, status.System)
		}
		status.Instances[i].Version = version(spec, images[packageOf{in.Service, spec.Package}])
	}
}

// deployed returns the newest settled intent. An automatic rollback stands for the one that it has brought back.
func deployed(s *state.State, system string) *api.Deployed {
	in, kept := s.Intent(system, s.Systems.At(system).Settled)
	for kept && in.Kind == state.KindAuto {
		in, kept = s.Intent(system, in.Target)
	}
	if !kept {
		return nil
	}
	return &api.Deployed{Kind: in.Kind, At: in.At, By: in.By, Why: in.Why}
}

// version tells the contents of a package apart too, because a tag such as latest does not.
func version(spec state.Spec, image string) string {
	id := fmt.Sprintf("%.*s", shortID, spec.Package)
	switch major := types.PostgreSQLVersion.In(spec.Settings); {
	case spec.Type == types.PostgreSQLServer && major != "":
		return types.ProductPostgreSQL + " " + major
	case image != "":
		return image + " " + id
	}
	return id
}

type packageOf struct{ service, tree string }

// imageNames returns the names of the images from registries that the newest and the settled model have.
func imageNames(parse config.Parser, s *state.State, system string) map[packageOf]string {
	names, sys := map[packageOf]string{}, s.Systems.At(system)
	for _, number := range []uint64{sys.Settled, sys.Intent} {
		in, _ := s.Intent(system, number)
		for key, version := range plan.ImagesOf(parse, s, in) {
			service, _ := config.SplitPackageKey(key)
			name, _, _ := strings.Cut(version.Name, "@") // a digest would fill the line
			names[packageOf{service, in.Packages[key]}] = name
		}
	}
	return names
}
