package config

import (
	"fmt"
	"io/fs"
	"path"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// readStaticFiles reads the attributes files = "PACKAGE/PATH" and fallback of an ingress path.
func (p *parser) readStaticFiles(c content, out *state.IngressPath) {
	a := c.has("files")
	text, ok := p.read.stringOf(a, "assets/public")
	if !ok {
		return
	}
	name, root, _ := strings.Cut(text, "/")
	switch d := p.services[name]; {
	case d == nil || d.Type != types.Package:
		p.rep.fail(a.expr.Range(), `Put the files into a service of type = "package", and write its name here.`, "there is no package %.100q", name)
	case d.instancesAt != d.Range && !d.All:
		p.rep.fail(d.instancesAt, "Remove instances.", "an ingress serves the files of package %q, so all nodes need that package", name)
	}
	out.Backends = []state.IngressBackend{{Service: name, Weight: 1}}
	out.Files = &state.IngressFiles{Root: p.read.cleanPathInsidePackage(a, root), At: out.Prefix}
	if fallback, ok := p.read.stringOf(c.has("fallback"), "index.html"); ok {
		out.Files.Fallback = p.read.cleanPathInsidePackage(c.has("fallback"), strings.TrimPrefix(fallback, "/"))
	}
}

func (r *reader) cleanPathInsidePackage(a *attribute, written string) string {
	clean := path.Clean(written)
	if !fs.ValidPath(clean) {
		r.rep.fail(a.expr.Range(), fmt.Sprintf(`Write %s without "..".`, a.name), "the path %.100q leads out of its directory", written)
	}
	return clean
}

func (m *Model) isIngressBackend(service string) bool {
	return slices.ContainsFunc(m.Ingresses, func(in Ingress) bool {
		return slices.ContainsFunc(in.Backends(), func(b state.IngressBackend) bool { return b.Service == service })
	})
}
