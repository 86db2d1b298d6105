package config

import (
	"path"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// readHostPath reads the attribute host_path, which gives a volume a fixed place on its node. The service's state block must have been read first.
func (p *parser) readHostPath(d *serviceDecl, a *attribute) {
	name, ok := p.read.stringOf(a, "/srv/uploads")
	switch {
	case !ok:
	case d.Type != types.Volume || len(d.Packages) > 0:
		p.rep.fail(a.nameAt, `Add a service with type = "volume" and host_path. To mount the path, use mounts in the run block.`, "only a volume without a package can have a host_path")
	case !rights.CanBeSaved(name):
		p.rep.fail(a.expr.Range(), "Write an absolute path other than / and /dev, and outside /proc and /sys.", "%.80q cannot be a host_path", name)
	case d.OnMirror() || d.Exclusive != nil:
		p.rep.fail(a.nameAt, "Remove mirror and exclusive, or host_path.", "volume %q has a host_path, so its files stay on one node and it never fails over", d.Name)
	default:
		d.HostPath, d.State.HostPath = path.Clean(name), path.Clean(name)
		d.State.AnySize = d.hasOffsite && !d.State.NotOffsite
	}
}

// attachHostPaths finds the services that mount each host path. All services must have been read first.
func (p *parser) attachHostPaths() {
	var saved []*Service
	for _, v := range p.model.Services {
		if v.HostPath == "" {
			continue
		}
		isMounted := false
		for _, s := range p.model.Services {
			if s.Run == nil {
				continue
			}
			mounts := rights.Mounts(s.Run.Launch)
			isMounted = isMounted || slices.ContainsFunc(mounts, func(m rights.Mount) bool { return m.From == v.HostPath })
			isUser := s.Run.Launch.WritesHostPath(v.HostPath) || slices.ContainsFunc(mounts, func(m rights.Mount) bool { return m.Within(v.HostPath) })
			if isUser && v.State.Managed {
				s.HostPaths = append(s.HostPaths, v.Name)
				v.State.SharedPath = v.State.SharedPath || rights.IsWithin(v.HostPath, s.Run.SharedPaths...)
			}
		}
		if !isMounted {
			p.rep.fail(v.Range, "Write the path as it is in mounts, before the colon.", "volume %q has the host_path %s, but no service mounts that path", v.Name, v.HostPath)
		}
		if v.State.Managed {
			saved = append(saved, v)
		}
	}
	for i, v := range saved {
		for _, other := range saved[:i] {
			if rights.IsWithin(v.HostPath, other.HostPath) || rights.IsWithin(other.HostPath, v.HostPath) {
				p.rep.fail(v.Range, "Keep only the volume of the outer path.", "the host paths of the volumes %q and %q overlap", other.Name, v.Name)
			}
		}
	}
}
