package source

import (
	"fmt"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// ImageSystem returns the platform that an image must be for. That is the platform that the model names, or else the
// one that all nodes share.
func ImageSystem(m *config.Model, svc *config.Service, pkg config.Package, members []api.Member) (string, error) {
	if pkg.System != "" {
		return pkg.System, nil
	}
	all := systemsOf(members)
	switch len(all) {
	case 0:
		return "", Invalid(config.Line(pkg.Range), "image of service %q: no node reports its platform (operating system and CPU architecture)", svc.Name)
	case 1:
		return all[0], nil
	}
	return "", &api.Error{Code: api.CodeInvalidModel, Where: config.Line(pkg.Range), Message: fmt.Sprintf("image of service %q: the nodes have different platforms: %s", svc.Name, strings.Join(all, ", ")),
		Hint: suggest.InLanguage(m.IsCompose(), "Give the service a platform, such as platform: "+all[0]+".",
			fmt.Sprintf("Write image = { %q = %q }, with an entry for each platform on which the service may run.", all[0], pkg.Location))}
}

// ImageNotes returns warnings about volumes and ports that an image declares and its service does not configure.
func ImageNotes(svc *config.Service, said image.Config) (notes []string) {
	if svc.Type == types.Job {
		return nil
	}
	notes = append(notes, volumeWarnings(svc, said)...)
	if len(said.Ports) > 0 && len(svc.Ports) == 0 && !svc.IsContainer() { // its system reaches every port of a container
		number, _, _ := strings.Cut(said.Ports[0], "/")
		notes = append(notes, fmt.Sprintf("no client can connect to service %s, although its image listens on port %s: add port \"main\" { to = %s } to give the service an address", svc.Name, number, number))
	}
	return notes
}
