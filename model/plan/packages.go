package plan

import (
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
)

// uses returns the tree ids of the other packages that a service uses on a platform, by service.
func uses(c *composer, s *config.Service, system string) map[string]string {
	if len(s.Uses) == 0 {
		return nil
	}
	out := map[string]string{}
	for _, name := range s.Uses {
		if out[name], _ = c.in.Model.Service(name).PackageFor(system, c.in.Packages); out[name] == "" {
			c.fail(s.Range, fmt.Sprintf("the request does not include the package %q, which service %q uses", name, s.Name), "Deploy with the isonomia command, which packs and uploads the files.")
		}
	}
	return out
}

// lacksPackage describes a package that a service needs and that is missing for a platform; "" if none is missing.
func lacksPackage(c *composer, s *config.Service, system string) string {
	if _, ok := s.PackageFor(system, c.in.Packages); !ok {
		return "the service has no package for the node's platform, " + system
	}
	for _, name := range s.Uses {
		if _, ok := c.in.Model.Service(name).PackageFor(system, c.in.Packages); !ok {
			return fmt.Sprintf("there is no package %s for the node's platform, %s", name, system)
		}
	}
	return ""
}

// keepUsed refuses to undeploy a package that a service needs.
func keepUsed(c *composer, s *config.Service) {
	for _, name := range s.Uses {
		if slices.Contains(c.in.Excluded, name) {
			c.fail(s.Range, fmt.Sprintf("service %q uses the package %q, which would be undeployed", s.Name, name), fmt.Sprintf("Undeploy %q as well.", s.Name))
		}
	}
}
