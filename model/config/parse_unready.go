package config

import (
	"maps"
	"slices"
)

// readStartIfUnready reads start_if_unready: the dependencies that a service waits for only briefly before it starts anyway.
func (p *parser) readStartIfUnready(d *serviceDecl, a *attribute) {
	dependencies := slices.Collect(maps.Values(d.DependsOn))
	for _, name := range p.read.stringsOf(p.trackSidecarAttribute(a), nil) {
		if !slices.Contains(dependencies, name.text) {
			p.rep.fail(name.at, "Add the service to depends_on, or remove it here. Write the name of the service, not its alias.",
				"start_if_unready names %.80q, but service %q does not depend on it", name.text, d.Name)
		}
		d.StartIfUnready = append(d.StartIfUnready, name.text)
	}
	slices.Sort(d.StartIfUnready)
	d.StartIfUnready = slices.Compact(d.StartIfUnready)
}
