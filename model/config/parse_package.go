package config

import (
	"fmt"
	"path"
	"regexp"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Package says where the files of a service come from.
type Package struct {
	System   string // platform that it is for, as in "linux/arm64"; "" = all
	Location string // a directory or an archive below the model's directory; the URL of an archive; or a path in the Nix store
	Digest   string // SHA-256 of the download, in hex
	Image    bool   // it is a container image: an archive or a layout of OCI
	Registry bool   // Location is the image's name in a registry
	Range    hcl.Range
	OneFile  bool // Location is the only file of the package, not an archive
}

// Remote reports whether the package has to be downloaded.
func (p Package) Remote() bool { return p.Digest != "" || p.Registry }

// Key returns the name of the package among those of a deployment.
func (p Package) Key(service string) string { return PackageKey(service, p.System) }

// PackageKey returns the name that a service's package for a system has among those of a deployment.
func PackageKey(service, system string) string {
	if system == "" {
		return service
	}
	return service + "@" + system
}

// SplitPackageKey is the inverse of PackageKey.
func SplitPackageKey(key string) (service, system string) {
	service, system, _ = strings.Cut(key, "@")
	return service, system
}

// systems are the platforms that nodes can have.
var systems = []string{"linux/386", "linux/amd64", "linux/arm", "linux/arm64", "linux/loong64", "linux/mips64le", "linux/ppc64le", "linux/riscv64", "linux/s390x"}

// servicePackage reads the package of a service, or one for each system.
func (p *parser) servicePackage(d *serviceDecl, c content) {
	defer p.unpack(d, c.has("unpack"))
	a, image := c.has("package"), c.has("image")
	if a != nil && image != nil {
		p.rep.fail(image.nameAt, "Remove either image or package. An image contains all files that the service needs.", "service %q has both an image and a package", d.Name)
		return
	}
	if a == nil {
		a = image
	}
	if a == nil {
		return
	}
	v, ok := p.read.value(a)
	if !ok {
		return
	}
	if v.IsNull() || !v.Type().IsObjectType() && !v.Type().IsMapType() {
		if text, ok := p.read.stringOf(a, "./"+d.Name); ok {
			p.addPackage(d, Package{Range: a.expr.Range(), Image: image != nil}, text)
		}
		return
	}
	for _, x := range p.read.pairsOf(a) {
		if !slices.Contains(systems, x.key.text) {
			p.rep.fail(x.key.at, suggest.WayOut(x.key.text, systems, ""), "there is no platform %q", x.key.text)
			continue
		}
		p.addPackage(d, Package{System: x.key.text, Range: x.value.at, Image: image != nil}, x.value.text)
	}
}

func (p *parser) unpack(d *serviceDecl, a *attribute) {
	if p.read.boolOf(p.trackNetworkAttribute(a), true) {
		return
	}
	for i, pkg := range d.Packages {
		if d.Packages[i].OneFile = true; d.Type != types.Package && d.Type != types.Volume || pkg.Remote() || pkg.InNixStore() {
			p.rep.fail(a.nameAt, "Remove unpack.", `unpack is only for a service of type "package" or "volume" whose file is in the model's directory`)
		}
	}
}

var sha256Hex = regexp.MustCompile("^[0-9a-f]{64}$")

// imageName is roughly what a registry's name for an image looks like; the registry's client checks it exactly.
var imageName = regexp.MustCompile(`^[a-zA-Z0-9][a-zA-Z0-9._:/@-]*$`)

// addPackage adds a package even if it is invalid, to avoid a misleading second error that the package is missing.
func (p *parser) addPackage(d *serviceDecl, pkg Package, text string) {
	defer func() { d.Packages = append(d.Packages, pkg) }()
	if pkg.Image && !strings.HasPrefix(text, ".") && !strings.HasPrefix(text, "/") {
		if len(text) > 512 || !imageName.MatchString(text) || strings.Contains(text, "://") {
			p.rep.fail(pkg.Range, `Write an image name such as "registry.example.org/web:1.4", or "./web.tar" for a file.`, "%q is not the name of an image", text)
			return
		}
		pkg.Location, pkg.Registry = text, true
		return
	}
	if strings.HasPrefix(text, "https://") || strings.HasPrefix(text, "http://") {
		where, fragment, _ := strings.Cut(text, "#")
		digest, ok := strings.CutPrefix(fragment, "sha256=")
		_, rest, _ := strings.Cut(where, "://")
		if host, _, _ := strings.Cut(rest, "/"); host == "" || strings.ContainsAny(where, " \"<>\\") {
			p.rep.fail(pkg.Range, `Write a URL such as "https://example.org/web.tar.gz#sha256=...".`, "%q is not a URL", where)
			return
		}
		if digest = strings.ToLower(digest); !ok || !sha256Hex.MatchString(digest) {
			p.rep.fail(pkg.Range, fmt.Sprintf("Write %q with the 64 digits that sha256sum prints for the file.", where+"#sha256=..."), "the package %q needs the digest of its content", where)
			return
		}
		pkg.Location, pkg.Digest = where, digest
		return
	}
	clean := path.Clean(text)
	if !pkg.Image && strings.HasPrefix(text, "/nix/store") {
		if pkg.Location = clean; !pkg.InNixStore() {
			pkg.Location = ""
			p.rep.fail(pkg.Range, `Write the path as nix-build prints it: "/nix/store/HASH-NAME".`, "%q is not a Nix store path", text)
		}
		return
	}
	if text == "" || clean != "." && !localPath(clean) {
		p.rep.fail(pkg.Range, fmt.Sprintf(`Give a directory or an archive inside the model's directory, with slashes: package = "./%s". You can also give a URL.`, d.Name), "package %q is not in the directory of the model", text)
		return
	}
	pkg.Location = clean
}

// checkBuild refuses a build without something to build.
func checkBuild(rep *Reporter, d *serviceDecl) {
	switch {
	case d.Build == nil:
	case len(d.Packages) == 0:
		rep.fail(d.Build.Range, fmt.Sprintf(`Add package = "./%s", naming the directory with the source to build.`, d.Name), "service %q has a build block, but no package to build", d.Name)
	case d.Packages[0].Image:
		rep.fail(d.Build.Range, "Remove the build block, because an image is already built.", "service %q has both a build block and an image", d.Name)
	}
}

// SystemOf returns the platform of a node, such as "linux/amd64", from its attributes.
func SystemOf(attributes map[string]string) string {
	return attributes[state.AttrOS] + "/" + attributes[state.AttrArch]
}

// HasImage reports whether the service runs from a container image.
func (s *Service) HasImage() bool { return len(s.Packages) > 0 && s.Packages[0].Image }

// PackageFor returns the tree id of the service's package for a platform. ok is false if it has packages, but none for that platform.
func (s *Service) PackageFor(system string, trees map[string]string) (tree string, ok bool) {
	if tree = trees[PackageKey(s.Name, system)]; tree != "" || len(s.Packages) == 0 {
		return tree, true
	}
	if s.Packages[0].System != "" {
		return "", slices.ContainsFunc(s.Packages, func(p Package) bool { return p.System == system })
	}
	return trees[s.Name], len(s.Systems(trees)) == 0
}

// Systems returns the platforms for which trees has a package of the service; nil means one package for all. A built
// package or an image is always for one platform, even if the model names one source for all.
func (s *Service) Systems(trees map[string]string) (out []string) {
	for _, system := range systems {
		if trees[PackageKey(s.Name, system)] != "" {
			out = append(out, system)
		}
	}
	return out
}
