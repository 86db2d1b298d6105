package config

import (
	"maps"
	"slices"
)

// startIfUnready reads the dependencies for whose readiness a service waits only for a while.
func (p *parser) startIfUnready(d *serviceDecl, a *attribute) {
	dependencies := slices.Collect(maps.Values(d.DependsOn))
	for _, name := range p.read.stringsOf(p.sidecarAttribute(a), nil) {
		if !slices.Contains(dependencies, name.text) {
			p.rep.fail(name.at, "Add the service to depends_on, or remove it here. Write the name of the service, not its alias.",
				"start_if_unready names %.80q, but service %q does not depend on it", name.text, d.Name)
		}
		d.StartIfUnready = append(d.StartIfUnready, name.text)
	}
	slices.Sort(d.StartIfUnready)
	d.StartIfUnready = slices.Compact(d.StartIfUnready)
}
