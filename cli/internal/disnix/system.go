package disnix

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/nix/storepath"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// containers has the settings of containers, by their names.
type containers map[string]map[string]string

// target is a machine of the infrastructure.
type target struct {
	was, name  string // in Disnix, and in the model
	system     string // as Nix names it
	properties map[string]string
	containers containers
}

// service joins the entries that a manifest has for one name: one for each platform.
type service struct {
	was, name             string
	module, pkg           string
	provides              containers
	dependsOn, connectsTo []mapping
	mappings              []mapping
	deployState           bool
}

// mapping is a service in a container of a target.
type mapping struct {
	service   *service
	pkg       string
	target    *target
	container string
	provider  *service // nil: the target has the container
}

func (m mapping) settings() map[string]string {
	if m.provider != nil {
		return m.provider.provides[m.container]
	}
	return m.target.containers[m.container]
}

// system is what a manifest describes, by Disnix's names.
type system struct {
	targets  map[string]*target
	services map[string]*service
	entries  map[string]mapping // service and pkg, by hash
}

func readSystem(root *element) (*system, error) {
	s := &system{map[string]*target{}, map[string]*service{}, map[string]mapping{}}
	for _, e := range root.child("infrastructure").all() {
		if s.targets[e.key()] != nil {
			return nil, e.errorf("target %q appears twice in the manifest", e.key())
		}
		s.targets[e.key()] = &target{was: e.key(), system: e.text("system"), properties: e.child("properties").values(","), containers: readContainers(e.child("containers"))}
		for _, tag := range coordinatorOnly {
			e.child(tag)
		}
	}
	entries := root.child("services").all()
	if len(entries) == 0 {
		return nil, root.errorf("the manifest has no services")
	}
	for _, e := range entries {
		if err := s.addService(e); err != nil {
			return nil, err
		}
	}
	var err error
	for _, e := range entries {
		svc := s.entries[e.key()].service
		err = cmp.Or(err,
			s.eachMapping(e.child("dependsOn"), func(m mapping) { svc.dependsOn = append(svc.dependsOn, m) }),
			s.eachMapping(e.child("connectsTo"), func(m mapping) { svc.connectsTo = append(svc.connectsTo, m) }))
	}
	return s, cmp.Or(err,
		s.eachMapping(root.child("serviceMappings"), func(m mapping) { m.service.mappings = append(m.service.mappings, m) }),
		s.eachMapping(root.child("snapshotMappings"), func(m mapping) { m.service.deployState = true }))
}

// coordinatorOnly are the elements of a target that say how Disnix reaches it.
var coordinatorOnly = []string{"clientInterface", "numOfCores", "targetProperty"}

func readContainers(e *element) containers {
	out := containers{}
	for _, c := range e.children {
		if out[c.key()] == nil {
			out[c.key()], c.read = c.values(" "), true
		}
	}
	return out
}

func (s *system) addService(e *element) error {
	svc := &service{was: e.text("name"), module: e.text("type"), pkg: e.text("pkg"), provides: readContainers(e.child("providesContainers"))}
	first := cmp.Or(s.services[svc.was], svc)
	switch {
	case svc.was == "" || svc.module == "":
		return e.errorf("a service needs a <name> and a <type>")
	case storepath.Entry(svc.pkg) == "":
		return e.errorf("the <pkg> of service %q, %q, is not a path in %s", svc.was, svc.pkg, storepath.Dir)
	case s.entries[e.key()].service != nil || first.module != svc.module:
		return e.errorf("service %q appears twice in the manifest", svc.was)
	}
	s.services[svc.was], s.entries[e.key()] = first, mapping{service: first, pkg: svc.pkg}
	return nil
}

func (s *system) eachMapping(list *element, do func(mapping)) error {
	for _, e := range list.all() {
		m, provider := s.entries[e.text("service")], e.text("containerProvidedByService")
		m.target, m.container, m.provider = s.targets[e.text("target")], e.text("container"), s.entries[provider].service
		e.child("component") // it follows from pkg
		switch {
		case m.service == nil:
			return e.errorf("there is no service %q", e.text("service"))
		case m.provider == nil && provider != "":
			return e.errorf("there is no service %q", provider)
		case m.target == nil:
			return e.errorf("there is no target %q", e.text("target"))
		}
		do(m)
	}
	return nil
}

// nodes returns the model's names for the targets of mappings.
func nodes(mappings []mapping) (names []string) {
	for _, m := range mappings {
		names = append(names, m.target.name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

const maxName = 63

var notInName = regexp.MustCompile(`[^a-z0-9-]+`)

// ModelName returns a valid name for a model. It agrees with isonomia ids import.
func ModelName(was string) string {
	name := notInName.ReplaceAllString(strings.ToLower(strings.ReplaceAll(was, "_", "-")), "-")
	return cmp.Or(strings.Trim(name[:min(len(name), maxName)], "-"), "unnamed")
}

// names gives out distinct names. It has the last suffix that was tried for each.
type names map[string]int

func (taken names) add(was string) string {
	base := ModelName(was)
	name := base
	for taken[name] > 0 {
		taken[base]++
		suffix := fmt.Sprint("-", taken[base])
		name = base[:min(len(base), maxName-len(suffix))] + suffix
	}
	taken[name] = 1
	return name
}

// rename returns the model's names for the keys of m. A key that is valid stays as it is.
func rename[V any](m map[string]V) map[string]string {
	out, taken := map[string]string{}, names{}
	for _, valid := range []bool{true, false} {
		for _, was := range state.SortedKeys(m) {
			if valid == (ModelName(was) == was) {
				out[was] = taken.add(was)
			}
		}
	}
	return out
}
