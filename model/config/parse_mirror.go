package config

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"

	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/config/syntax"
	"github.com/isonomia-mesh/isonomia/model/quantity"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// mirrorDecl has the mirror attributes of a service's state block. From them the parser adds the replicated disk, state.MirrorService.

type mirrorDecl struct {
	at      hcl.Range
	refused bool // the service's state block explicitly says mirror = false
	strict  bool
	free    int64 // the attribute mirror_free: bytes to keep free on the mirrored disk; 0 selects the default
}

// IsMirror reports whether the service is the mirrored disk that the parser adds to a model.
func (s *Service) IsMirror() bool { return s.Type == types.Mirror }

// OnMirror reports whether the service's own data is stored on the mirrored disk.
func (s *Service) OnMirror() bool { return s.State != nil && s.State.Mirror }

func (p *parser) readMirrorSettings(d *serviceDecl, c content) {
	before := p.rep.count()
	d.State.Mirror = p.read.boolOf(c.has("mirror"), false)
	d.mirror.strict = p.read.boolOf(c.has("strict"), false)
	if a := c.has("mirror"); a != nil {
		d.mirror.at = a.nameAt
		d.mirror.refused = !d.State.Mirror
	} else if d.mirror.strict && p.rep.count() == before {
		p.rep.fail(c.has("strict").nameAt, "Add mirror = true. For a server with replicas, write strict beside replicas.",
			"service %q has strict, which makes writes wait for a mirror, but has no mirror", d.Name)
	}
	if a := c.has("mirror_free"); a != nil {
		d.mirror.free = p.readMirrorFreeSpace(a)
		if c.has("mirror") == nil && p.rep.count() == before {
			p.rep.fail(a.nameAt, "Add mirror = true.", "service %q has mirror_free, but no mirror", d.Name)
		}
	}
}

func (p *parser) readMirrorFreeSpace(a *attribute) int64 {
	const example, most = "20GiB", 1 << 50
	text, ok := p.read.stringOf(a, example)
	if !ok {
		return 0
	}
	thousandths, err := quantity.Parse(text)
	bytes := thousandths / quantity.Milli
	if least := budget.MirrorRoom(0); err != nil || bytes < least || bytes > most {
		p.rep.fail(a.expr.Range(), fmt.Sprintf("Write a size of at least %dMiB, such as %q.", least>>20, example), "mirror_free cannot be %q", text)
		return 0
	}
	return bytes
}

// addMirroredDisk adds the mirrored disk, and puts on it the data that requests mirroring. Other data that the same programs use goes there too, or those
// programs could not fail over.
func (p *parser) addMirroredDisk() {
	var members []*serviceDecl
	for _, name := range p.serviceNames() {
		d := p.services[name]
		if d.State != nil && slices.Contains(p.known.Mirrored, name) {
			d.State.Mirror = true
		}
		if d.OnMirror() && d.State.Replicas > 0 { // a project-wide mirror setting skips servers that have their own replicas
			d.State.Mirror = false
		}
		if d.OnMirror() {
			members = append(members, d)
		}
	}
	if len(members) == 0 {
		return
	}
	if taken := p.services[state.MirrorService]; taken != nil {
		p.rep.fail(taken.Range, "Give the service another name.", "a model that uses mirror cannot have a service %q, because the mirror itself uses that name", taken.Name)
		return
	}
	disk := newMirrorService(members[0].mirror.at)
	for _, d := range p.withServicesSharingFiles(members) {
		d.Mirrored = true
		if d.OnMirror() || d.Type == types.Volume || d.State != nil && d.State.Managed {
			p.putDataOnMirroredDisk(d, disk)
		}
	}
	p.services[disk.Name] = disk
	p.model.Services = append(p.model.Services, disk.Service)
	slices.SortFunc(p.model.Services, func(a, b *Service) int { return strings.Compare(a.Name, b.Name) })
}

func newMirrorService(at hcl.Range) *serviceDecl {
	policy := &state.StatePolicy{Managed: true, Replicas: 1, NotAtUpgrade: true, NotOffsite: true}
	return &serviceDecl{Service: &Service{Name: state.MirrorService, Type: types.Mirror, Instances: 1, State: policy, Mirrored: true, Range: at}}
}

// withServicesSharingFiles returns the given services, plus all services that must run on the same node because they share files with them.
func (p *parser) withServicesSharingFiles(members []*serviceDecl) []*serviceDecl {
	joined := map[string][]string{}
	for _, name := range p.serviceNames() {
		for _, used := range p.servicesProvidingFiles(p.services[name]) {
			joined[name] = append(joined[name], used)
			joined[used] = append(joined[used], name)
		}
	}
	for i := 0; i < len(members); i++ {
		for _, name := range joined[members[i].Name] {
			if d := p.services[name]; !slices.Contains(members, d) {
				members = append(members, d)
			}
		}
	}
	return members
}

// servicesProvidingFiles names the services whose volume, hosting server or node-local output d uses.
func (p *parser) servicesProvidingFiles(d *serviceDecl) []string {
	names := []string{d.Container}
	for _, b := range d.binds {
		names = append(names, b.Shared)
	}
	target := func(alias string) *Service {
		if t := p.services[d.DependsOn[alias]]; t != nil {
			return t.Service
		}
		return nil
	}
	for _, e := range d.exprs {
		for _, t := range syntax.Variables(e.expr) {
			if alias, _, _, ok := LocalOutput(t, target); ok {
				names = append(names, d.DependsOn[alias])
			}
		}
	}
	return slices.DeleteFunc(names, func(name string) bool { return p.services[name] == nil })
}

func (p *parser) putDataOnMirroredDisk(d, disk *serviceDecl) {
	switch {
	case d.badType:
		return
	case d.Replicates() || d.Carried:
		p.rep.fail(d.Range, "Give the database server replicas = 1 instead.", "service %q of type %q cannot be mirrored", d.Name, d.Type)
	case !types.Of(d.Type).StateDir:
		p.rep.fail(d.Range, "Run the service's server from an image, and mirror that image's volume.", "service %q cannot be mirrored: a %s does not keep its data in a directory of its own", d.Name, d.Type)
	case d.mirror.refused && len(p.known.Mirrored) == 0:
		p.rep.fail(d.mirror.at, "Mirror all data of a program, or none. For a cache, use a tmpfs.", "%q has mirror = false, but a program uses it together with mirrored data, and could not fail over", d.Name)
	case !d.State.Managed:
		p.rep.fail(d.stateAt, "Remove managed = false.", "the state of service %q is mirrored, so it must be managed", d.Name)
	case d.Exclusive != nil && !*d.Exclusive:
		p.rep.fail(d.exclusiveAt, "Remove exclusive.", "service %q is always exclusive: only one node of a mirror may write", d.Name)
	case d.OnDemand != nil && d.OnDemand.Stored:
		p.rep.fail(d.Range, "Remove on_idle.", "the state of service %q is mirrored, so on_idle cannot remove it from its disk while the service sleeps", d.Name)
	}
	d.State.Mirror = true
	l := link{relation: "depends_on", alias: located{disk.Name, disk.Range}, target: located{disk.Name, disk.Range}}
	d.links = append(d.links, l)
	d.DependsOn = setLink(d.DependsOn, l)

	disk.State.Strict = disk.State.Strict || d.mirror.strict
	disk.State.MirrorFree = max(disk.State.MirrorFree, d.mirror.free)
	if never := d.State.TakeOver < 0 || disk.State.TakeOver < 0; never {
		disk.State.TakeOver = -1
	} else {
		disk.State.TakeOver = max(disk.State.TakeOver, d.State.TakeOver)
	}
}

// WithoutMirror returns a copy of the model in which no data is mirrored.
func (m *Model) WithoutMirror() *Model {
	plain := *m
	plain.Services = nil
	for _, s := range m.Services {
		if s.IsMirror() {
			continue
		}
		copied := *s
		copied.Mirrored = false
		if s.OnMirror() {
			copied.State = new(*s.State)
			copied.State.Mirror = false
			copied.DependsOn = maps.Clone(s.DependsOn)
			delete(copied.DependsOn, state.MirrorService)
		}
		plain.Services = append(plain.Services, &copied)
	}
	return &plain
}
