package disnix

import (
	"maps"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/types"
)

// home is where a model has the settings of a type's containers. A node's or provider's block applies to all services of
// the type, so it is used only if it suits them all.
type home int

const (
	inService home = iota
	inNode
	inProvider
)

func (m mapping) home() home {
	switch {
	case !types.Of(m.service.module).HasLogin() || m.provider != m.service.mappings[0].provider:
		return inService
	case m.provider != nil && len(m.provider.provides) == 1 && m.container == m.service.module:
		return inProvider
	case m.provider == nil && m.container == m.service.module:
		return inNode
	}
	return inService
}

func (s *system) findHomes() map[string]home {
	homes := map[string]home{}
	for _, svc := range s.services {
		for _, m := range svc.mappings {
			if h, known := homes[svc.module]; known && h != m.home() {
				homes[svc.module] = inService
			} else {
				homes[svc.module] = m.home()
			}
		}
	}
	return homes
}

// known returns the settings that a type has, and notes the others.
func (c *converter) known(subject, typ string, settings map[string]string) map[string]string {
	out, t := map[string]string{}, types.Of(typ)
	for name, value := range sorted(settings) {
		// The own settings of the type dysnomia do not reach the module.
		if slices.Contains(t.SettingNames(), name) != t.Any && variable.MatchString(name) {
			out[name] = value
		} else {
			c.note(LeftOut, subject, "the container's setting %s, which type %s does not support", name, typ)
		}
	}
	return out
}

func (c *converter) nodeContainers(t *target) (text string) {
	for typ, settings := range sorted(t.containers) {
		if c.homes[typ] != inNode {
			continue
		}
		settings = c.known(t.name, typ, settings)
		for name, value := range sorted(settings) {
			if isSecret(name, value) {
				c.note(Changed, t.name, "%s is now set in each service of type %s on this node, because a node block cannot have secrets", name, typ)
				delete(settings, name)
			}
		}
		text += block("container", typ, table("settings", c.expressions(t.name, settings)))
	}
	return text
}

func (c *converter) providedContainers(s *service) (text string) {
	for _, module := range c.list(s.pkg + "/libexec/dysnomia") {
		c.note(LeftOut, s.name, "the service's own Dysnomia module %s: the services in its containers use Isonomia's type, or the module on the node", module)
	}
	for name, settings := range sorted(s.provides) {
		if c.homes[name] == inProvider {
			text += block("provides_container", name, table("settings", c.expressions(s.name, c.known(s.name, name, settings))))
		} else {
			c.note(Changed, s.name, "the service has no block for its container %s: any services in that container get the container's settings directly", name)
		}
	}
	return text
}

// settings returns the expressions for those settings of its container that a service must have itself.
func (c *converter) settings(s *service, typ string) map[string]string {
	if len(s.mappings) == 0 || c.homes[s.module] == inProvider {
		return map[string]string{}
	}
	of := func(m mapping) map[string]string {
		own := maps.Clone(m.settings())
		maps.DeleteFunc(own, func(name, value string) bool {
			return c.homes[s.module] == inNode && !isSecret(name, value)
		})
		return own
	}
	first := s.mappings[0]
	for _, m := range s.mappings[1:] {
		if !maps.Equal(of(m), of(first)) {
			c.note(ToDo, s.name, "the service got the settings of %s on %s, but the settings of %s on %s differ. Split the service into two services", first.container, first.target.name, m.container, m.target.name)
		}
	}
	owner := first.target.name
	if first.provider != nil {
		owner = first.provider.name
	}
	if first.container != s.module {
		owner += "-" + ModelName(first.container)
	}
	return c.expressions(owner, c.known(s.name, typ, of(first)))
}

func (c *converter) noteUnusedContainers() {
	used := map[mapping]bool{}
	for _, s := range c.services {
		for _, m := range s.mappings {
			used[mapping{target: m.target, container: m.container, provider: m.provider}] = true
		}
	}
	for _, t := range sorted(c.targets) {
		for name := range sorted(t.containers) {
			if !used[mapping{target: t, container: name}] && c.homes[name] != inNode {
				c.note(LeftOut, t.name, "container %s, which no service uses", name)
			}
		}
	}
}
