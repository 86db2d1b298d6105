package compose

import (
	"cmp"
	"path"
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/image/volumes"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file has the numbers of containers that the command line gives with --scale.

// applyScale replaces the numbers of containers in the loaded project.
func (p *Project) applyScale() {
	known := p.spec.ServiceNames()
	for _, typed := range state.SortedKeys(p.scale) {
		i := slices.IndexFunc(known, func(name string) bool { return toValidModelName(name) == toValidModelName(typed) })
		if i < 0 {
			p.addUnknownServiceError(typed, known)
			continue
		}
		s := p.spec.Services[known[i]]
		if s.Deploy != nil && s.Deploy.Mode == "global" {
			p.addError(keyPath{"services", s.Name, "deploy", "mode"}, "Remove this key first.", "%s cannot be scaled, because it runs once on every node", s.Name)
		}
		s.SetScale(p.scale[typed])
		p.spec.Services[s.Name] = s
	}
}

func (p *Project) isScaled(service string) bool {
	return slices.Contains(ServiceNames(state.SortedKeys(p.scale)), service)
}

func (r *diagnosticReport) addUnknownServiceError(name string, known []string) {
	r.addError(keyPath{"services"}, cmp.Or(config.Suggestion(name, known), "The project has "+strings.Join(known, ", ")+"."), "the project has no service %s", strconv.Quote(name))
}

func (s *blockSelector) scalesToZero(service string) bool {
	return slices.Contains(s.project.withoutReplicas, service) && (s.includes(service) || !s.NoDeps && s.isDependencyOfNamed(service))
}

// isDependencyOfNamed reports whether a service on the command line depends on a service, directly or not.
func (s *blockSelector) isDependencyOfNamed(service string) bool {
	declared, found := s.project.declaredServices(), ServiceNames(s.Services)
	for i := 0; i < len(found); i++ {
		for written := range declared[found[i]].DependsOn {
			if on := toValidModelName(written); !slices.Contains(found, on) {
				found = append(found, on)
			}
		}
	}
	return slices.Contains(found, service)
}

// refuseScaleOfOtherServices reports a --scale that would have no effect.
func (s *blockSelector) refuseScaleOfOtherServices() {
	for _, name := range ServiceNames(state.SortedKeys(s.project.scale)) {
		if b := s.chosen[name]; (b == nil || !b.isSelected) && !s.scalesToZero(name) {
			s.addError(nil, "Name that service in the command too.", "--scale names %s, which the command does not deploy", name)
		}
	}
}

// detachFromAbsentServices takes the services that get no container out of the dependencies of the others, which would otherwise bring them along.
// Such a service is scaled to zero, was removed, or is left undeployed by --no-deps.
func (s *blockSelector) detachFromAbsentServices() {
	for _, b := range s.chosen {
		isAbsent := func(name string) bool {
			sharesNetwork := b.tree.child("run").child("network_of").hasText(name)
			return s.scalesToZero(name) || s.chosen[name] == nil && s.isComposeService(name) && !sharesNetwork
		}
		isGone := func(quoted string) bool { return isAbsent(strings.Trim(quoted, `"`)) }
		if !slices.ContainsFunc(b.needs, isAbsent) {
			continue
		}
		b.needs = slices.DeleteFunc(slices.Clone(b.needs), isAbsent)
		b.tree = b.tree.without(func(e *element) bool {
			if !slices.Contains(dependencyAttributes, e.name) {
				return false
			}
			left := slices.DeleteFunc(e.items(), isGone)
			e.value = hclExpression("[" + strings.Join(left, ", ") + "]")
			return len(left) == 0
		})
	}
}

// isComposeService reports whether a name is that of a Compose service, in the files or in the deployed model.
func (s *blockSelector) isComposeService(name string) bool {
	return s.tree.block("service", name).child("image") != nil || s.project.deployed.service(name).child("image") != nil
}

// isCountAttribute reports whether an attribute of a service's block is one that writeReplicaSettings writes.
func isCountAttribute(e *element) bool {
	return e.name == "instances" || e.name == "per_node" || e.name == "exclusive"
}

// countOf returns the attributes of a service's block that give its number of containers.
func countOf(service *element) *element {
	return &element{body: slices.DeleteFunc(slices.Clone(service.body), func(e *element) bool { return !isCountAttribute(e) })}
}

// addsContainers reports whether a service's new block may have a container that its deployed block lacks.
func addsContainers(deployed, next *element) bool {
	return slices.ContainsFunc([]string{"instances", "per_node"}, func(name string) bool {
		none := &element{value: "1"}
		before, err := strconv.Atoi(string(cmp.Or(deployed.child(name), none).value))
		after, nextErr := strconv.Atoi(string(cmp.Or(next.child(name), none).value))
		return err != nil || nextErr != nil || after > before
	})
}

// withCountOf returns a deployed service's block with the number of containers of its new block.
func withCountOf(deployed, next *element) *element {
	scaled := *deployed
	scaled.body = slices.DeleteFunc(slices.Clone(deployed.body), isCountAttribute)
	at := min(slices.IndexFunc(append(slices.Clone(next.body), &element{name: "instances"}), isCountAttribute), len(scaled.body))
	scaled.body = slices.Insert(scaled.body, at, countOf(next).body...)
	return &scaled
}

// withoutCount returns a service's block without its number of containers, and without what follows from that: the place of its anonymous volumes.
func (t *translator) withoutCount(block *element) *element {
	var ofImage []string
	if i := slices.IndexFunc(t.services, func(s *service) bool { return s.name == block.label }); i >= 0 {
		ofImage = t.unmountedImageVolumes(t.services[i])
	}
	rest := withCommandInEntrypoint(block).without(func(e *element) bool {
		return e.name == "from" && slices.ContainsFunc(e.texts(), volumes.IsAnonymousName)
	})
	rest.body = slices.DeleteFunc(rest.body, func(e *element) bool {
		isOfImage := e.name == "volume" && slices.ContainsFunc(ofImage, func(at string) bool { return e.child("path").hasText(path.Clean(at)) })
		return isCountAttribute(e) || e.name == "state" || isOfImage && e.child("from") == nil
	})
	return rest
}
