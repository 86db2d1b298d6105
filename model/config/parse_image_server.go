package config

import (
	"cmp"
	"net/netip"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// A PostgreSQL image with replicas is declared like any other image, and the parser then converts it to a service of type postgresql.

const postgreSQLPort = 5432

// IsImageServer reports whether the service is a replicated database server that runs from a container image.
func (s *Service) IsImageServer() bool { return s.Replicates() && s.Run != nil && s.Run.Launch.Image }

// DataVolume returns the shared volume that the service is, or whose data it manages as a database server. It returns "" otherwise.
func (s *Service) DataVolume() string {
	switch {
	case s.Type == types.Volume:
		return s.Name
	case s.IsImageServer():
		return s.Run.Launch.Binds.FirstShared()
	}
	return ""
}

// VolumeHolder returns the service that owns a shared volume's data, or nil if there is none.
func (m *Model) VolumeHolder(volume string) *Service {
	if i := slices.IndexFunc(m.Services, func(s *Service) bool { return s.DataVolume() == volume }); i >= 0 && volume != "" {
		return m.Services[i]
	}
	return nil
}

// convertToPostgresServer turns an image service into a PostgreSQL server. It drops the isolation, user, health check and restart policy, which the
// server's module sets.
func (p *parser) convertToPostgresServer(d *serviceDecl, c content) {
	d.Type, d.Health, d.Update, d.Run.User = types.PostgreSQLServer, nil, Update{}, ""
	l := &d.Run.Launch
	l.Container = state.Container{MemoryLimit: l.Container.MemoryLimit, CoresLimit: l.Container.CoresLimit, LocalTime: l.Container.LocalTime}
	l.Supervision, l.StopSignal = state.Supervision{NoImageHealth: true}, ""
	d.hasState = d.State != nil
	defaultState(d)
	if a := c.has("version"); a != nil {
		p.rep.fail(a.nameAt, "Remove version.", "service %q cannot set version, because its image decides the version", d.Name)
	}
	for _, path := range l.Writes() {
		p.rep.fail(d.Run.Range, "Mount the path read-only. To bring in existing data from that path, use a volume and deploy --import.",
			"service %q has replicas, and cannot write to %s, which only one node has", d.Name, path)
	}
	p.setPostgresImagePort(d)
}

func (p *parser) setPostgresImagePort(d *serviceDecl) {
	p.ensurePostgresPort(d)
	port := d.Ports[0]
	port.To = cmp.Or(port.To, postgreSQLPort)
	if d.Network == nil {
		return
	}
	for item := range strings.FieldsSeq(string(d.Network.Publish[port.Name])) {
		host, _, _ := strings.Cut(item, "/")
		if at, err := netip.ParseAddr(host); err == nil && !at.IsLoopback() && !at.IsUnspecified() {
			p.rep.fail(port.Range, "Remove the IP address: the port is opened at the address of whichever node runs the primary.", "service %q has replicas, and cannot stay at the fixed address %s", d.Name, at)
		}
	}
	d.Network.Publish = nil
}

// mergeVolumesIntoDBServers removes from the model each shared volume whose data a replicated database server manages itself.
func (p *parser) mergeVolumesIntoDBServers() {
	for _, name := range p.serviceNames() {
		d := p.services[name]
		if d == nil || !d.IsImageServer() {
			continue
		}
		switch all := slices.DeleteFunc(slices.Clone(d.binds), func(b volumeOrMountDecl) bool { return !b.IsVolume() }); {
		case len(all) > 1:
			p.rep.fail(all[1].at, "Keep only the volume that holds the database's data. Files of the project can be mounted read-only.",
				"service %q has replicas, so it can have only one volume, not both %s and %s", name, all[0].At, all[1].At)
		case len(all) == 1 && all[0].Shared != "":
			p.mergeVolumeIntoDBServer(d, all[0])
		}
	}
}

func (p *parser) mergeVolumeIntoDBServer(d *serviceDecl, b volumeOrMountDecl) {
	v := p.services[b.Shared]
	if v == nil || v.Type != types.Volume {
		p.attachSharedVolume(d, &b) // attachSharedVolume reports the missing volume
		return
	}
	if len(v.Packages) > 0 || !v.State.Managed {
		p.rep.fail(v.Range, "Remove the volume's package or managed = false. Bring in existing data with deploy --import.",
			"volume %q holds the data of a server with replicas, and cannot have a package or managed = false", v.Name)
	}
	for _, other := range p.model.Services {
		for _, use := range p.services[other.Name].binds {
			if use.Shared == v.Name && other.Name != d.Name {
				p.rep.fail(use.at, "Remove the mount, and connect to the database server instead.", "%q has replicas, so %q cannot mount its volume", d.Name, other.Name)
				return
			}
		}
	}
	if own := *d.State; !d.hasState {
		d.State, d.takeOverAt = v.State, v.takeOverAt
		d.State.Replicas, d.State.Strict, d.State.Copies = own.Replicas, own.Strict, max(own.Copies, v.State.Copies)
	}
	d.State.Freeze = false
	d.State.SecondCopy = d.State.SecondCopy && d.State.Replicas == 0
	delete(p.services, v.Name)
	p.model.Services = slices.DeleteFunc(p.model.Services, func(s *Service) bool { return s == v.Service })
}

func (r *reader) readDatabaseEngine(d *serviceDecl, a *attribute) {
	all := []string{string(state.EnginePostgreSQL), string(state.EngineMySQL), string(state.EngineRedis), string(state.EngineNone)}
	switch engine := r.oneOf(a, all, "", "database cannot be %q"); {
	case engine == "" || d.badType:
	case !d.HasImage() || d.Type != types.Process:
		r.rep.fail(a.nameAt, imageHint, "service %q has the attribute database, which is only for a database server that runs from an image", d.Name)
	default:
		d.Run.Launch.Database = state.Engine(engine)
	}
}
