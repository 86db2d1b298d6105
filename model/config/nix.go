package config

import (
	"regexp"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/types"
)

var nixStorePathPattern = regexp.MustCompile(`^/nix/store/[0-9a-df-np-sv-z]{32}-[\w+.?=-]+(/|$)`)

// InNixStore reports whether the package comes from the Nix store of the deploying machine.
func (p Package) InNixStore() bool { return nixStorePathPattern.MatchString(p.Location) }

// HasClosure reports whether the service's package includes its Nix closure. Service types that only read their files need no closure.
func (s *Service) HasClosure() bool {
	return (types.Runs(s.Type) || s.Type == types.Package || s.Type == types.Dysnomia) && slices.ContainsFunc(s.Packages, Package.InNixStore)
}

// checkNixStoreUse marks a program that needs /nix/store mounted, and rejects Nix store paths in services where that mount is impossible.
func checkNixStoreUse(p *parser, d *serviceDecl) {
	hasClosure := func(name string) bool { return p.services[name].HasClosure() }
	own, used := slices.ContainsFunc(d.Packages, Package.InNixStore), slices.ContainsFunc(d.Uses, hasClosure)
	switch {
	case d.Build != nil && (own || slices.ContainsFunc(d.Build.Uses, hasClosure)):
		p.rep.fail(d.Build.Range, "Build the service with Nix, and give the result as the service's package.", "the build of service %q cannot use a Nix store path", d.Name)
	case !own && !used:
	case d.HasImage() || d.Type == types.SystemdUnit:
		p.rep.fail(d.Range, `Use a service of type = "process" with a package instead.`, "service %q cannot use a Nix store path: images and systemd units cannot see the path's Nix closure", d.Name)
	case d.Run != nil:
		d.Run.Launch.Nix = true
	}
}
