package compose

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/client/hcltext"
)

// This file answers questions about the model that a project was last deployed with.

func (d *Deployed) tree() *element {
	if d.parsedTree == nil {
		d.parsedTree = parseTree([]byte(d.Model))
	}
	return d.parsedTree
}

// config returns the deployed model as a node understands it.
func (d *Deployed) config() (*config.Model, config.Diagnostics) {
	if d.parsed == nil && d.parseErrors == nil {
		d.parsed, d.parseErrors = config.ParseKnown(state.Source{Files: map[string][]byte{ModelFile: []byte(d.Model)}})
	}
	return d.parsed, d.parseErrors
}

func (d *Deployed) service(name string) *element { return d.tree().block("service", name) }

// deployedSetting returns an attribute of the run block with which a service is deployed, or nil.
func (t *translator) deployedSetting(s *service, name string) *element {
	return t.project.deployed.service(s.name).child("run").child(name)
}

func (d *Deployed) hasService(is func(service *element) bool) bool {
	return slices.ContainsFunc(d.tree().all("service"), is)
}

// IsCalled reports whether the deployed project has the given name, which may differ from that of its system.
func (d *Deployed) IsCalled(name string) bool { return d.tree().child("system").hasText(name) }

func (d *Deployed) hasVolume(name string) bool { return d.Labels[name] != "" || d.service(name) != nil }

func (d *Deployed) mountsOfDeployedService(service string) []state.Bind {
	if m, _ := d.config(); m != nil && m.Service(service) != nil { // an invalid deployed model counts as having no mounts
		return m.Service(service).Binds()
	}
	return nil
}

// hasMountAt reports whether a service has files, a volume or a path of its node mounted at target.
func (d *Deployed) hasMountAt(service, target string) bool {
	s := d.service(service)
	isVolume := func(volume *element) bool { return volume.child("path").hasText(target) }
	isHostPath := func(mount string) bool { return strings.HasSuffix(strings.TrimSuffix(mount, ":ro"), ":"+target) }
	return s.block("mount", target) != nil || slices.ContainsFunc(s.all("volume"), isVolume) || slices.ContainsFunc(s.child("run").child("mounts").texts(), isHostPath)
}

// Respelled returns the services with a change for which Docker replaces a container, although it means nothing to the cluster: another name for
// the same image, or another order of the mounts. packages are those of the deployment.
func (m *Model) Respelled(packages map[string]string) (names []string) {
	d, hasSameImage := &m.project.deployed, map[string]bool{}
	for key, id := range packages {
		service, _ := config.SplitPackageKey(key)
		hasSameImage[service] = hasSameImage[service] || d.Packages[key] == id
	}
	for _, now := range cmp.Or(m.Surroundings, m).tree.all("service") {
		before := d.service(now.label)
		if before.child("image") == nil || now.child("image") == nil || !hasSameImage[now.label] {
			continue
		}
		if !now.child("image").equal(before.child("image")) || isReordered(mountTargets(now), mountTargets(before)) {
			names = append(names, now.label)
		}
	}
	return names
}

func isReordered(now, before []string) bool {
	sharedWith := func(targets, others []string) []string {
		return slices.DeleteFunc(slices.Clone(targets), func(target string) bool { return !slices.Contains(others, target) })
	}
	return !slices.Equal(sharedWith(now, before), sharedWith(before, now))
}

func mountTargets(service *element) (targets []string) {
	for _, e := range service.body {
		if e.name == "mount" {
			targets = append(targets, hcltext.Quote(e.label))
		} else if at := e.child("path"); e.name == "volume" && at != nil {
			targets = append(targets, string(at.value))
		}
	}
	return targets
}

// secretsOfVariable returns the secrets from which any container gets the value of a variable.
func (d *Deployed) secretsOfVariable(variable string) map[string]bool {
	var settings element
	for _, s := range d.tree().all("service") {
		env := s.child("run").child("env")
		settings.body = slices.Concat(settings.body, env.all(variable), env.all(hcltext.Quote(variable)))
	}
	names := settings.secrets()
	maps.DeleteFunc(names, func(name string, _ bool) bool { return state.IsSealedText(name) })
	return names
}

// withCommandInEntrypoint returns a copy of a service's block in a form for comparing. Release cb9a0d2 joined the entry point and the command, and a
// service that differs only in that has not changed.
func withCommandInEntrypoint(service *element) *element {
	service = service.without(func(*element) bool { return false })
	run := service.child("run")
	if entrypoint, command := run.child("entrypoint"), run.child("command"); entrypoint != nil {
		entrypoint.value = hclExpression("[" + strings.Join(slices.Concat(entrypoint.items(), command.items()), ", ") + "]")
		run.body = slices.DeleteFunc(run.body, func(e *element) bool { return e == command })
	}
	return service
}
