package compose

import (
	"maps"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/previews"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// A copy of a project is deployed from the same files as its source. This file keeps it apart: it gets other host names and ports, its own networks,
// volumes in place of host paths, and no schedules. preview_files.go and preview_variables.go say what it gets of this machine.

const (
	keyPreviews           = "previews"
	keyScheduleInPreviews = "schedule_in_previews"
)

// Copy says that a project is deployed as a copy of another system.
type Copy struct {
	System string // the copy's own
	Source api.CopySource
}

// port returns 0, which stands for any free port, for a copy.
func (c *Copy) port(number int) int {
	if c != nil {
		return 0
	}
	return number
}

// volumesBelow returns the directories whose host paths become volumes.
func (c *Copy) volumesBelow() []string {
	if c != nil {
		return []string{"/"}
	}
	return nil
}

func (e ingressEntry) hosts() []string {
	all := []string{e.host}
	for _, item := range asList(e.values["hosts"]) {
		name, _ := item.(string)
		all = append(all, name)
	}
	return all
}

// namingOfCopy knows the hosts of the source, and those of the ingress entries that have been read.
func (t *translator) namingOfCopy() previews.Naming {
	c := t.project.copy
	names := previews.Naming{System: c.System, Domain: c.Source.Domain, Hosts: slices.Clone(c.Source.Hosts)}
	for _, s := range t.services {
		for _, e := range s.ingressEntries {
			for _, written := range e.hosts() {
				if host, err := config.CanonicalHost(written); err == nil {
					names.Hosts = append(names.Hosts, host)
				}
			}
		}
	}
	return names
}

// withOwnHosts returns a marked text with a copy's host names in place of its source's. A variable that has part of such a name becomes text.
func (t *translator) withOwnHosts(marked string) string {
	if t.project.copy == nil {
		return marked
	}
	names := t.namingOfCopy()
	whole := names.InText(t.variables.revealPasswords(marked))
	if renamed := names.InText(marked); t.variables.revealPasswords(renamed) == whole {
		return renamed
	}
	return whole
}

// renameHosts gives an ingress entry the hosts of a copy.
func (t *translator) renameHosts(e ingressEntry) ingressEntry {
	if t.project.copy == nil {
		return e
	}
	names := t.namingOfCopy()
	var hosts []any
	for _, written := range e.hosts() {
		host, err := config.CanonicalHost(written)
		if err != nil { // the model's parser reports it
			return e
		}
		if err := names.Check(host); err != nil {
			t.addError(e.at, "Give the copies a domain of their own. Add this at the top level, and deploy "+t.project.copy.Source.System+" first:\n"+
				"  x-isonomia: {previews: {domain: previews.example.org}}", "a copy cannot have a name for %s: %v", written, err)
		}
		hosts = append(hosts, names.Host(host))
	}
	values := maps.Clone(e.values)
	delete(values, "approve_hosts") // the copy would approve the customers of its source
	if e.host, _ = hosts[0].(string); e.has("hosts") {
		values["hosts"] = hosts[1:]
	}
	if target, ok := values["redirect"].(string); ok {
		values["redirect"] = names.InText(target)
	}
	if e.has(keyRedirectRules) {
		values[keyRedirectRules] = renameInRules(names, asList(values[keyRedirectRules]))
	}
	e.values = values
	return e
}

func renameInRules(names previews.Naming, rules []any) []any {
	rules = slices.Clone(rules)
	for i, item := range rules {
		rule, _ := item.(map[string]any)
		pattern, hasPattern := rule["pattern"].(string)
		if to, hasTarget := rule["to"].(string); hasPattern && hasTarget { // the model's parser reports any other rule
			rule = maps.Clone(rule)
			rule["pattern"], rule["to"], rules[i] = names.InText(pattern), names.InText(to), rule
		}
	}
	return rules
}

// writePreviewSettings writes what a project allows its copies. A copy passes nothing on to copies of its own.
func (t *translator) writePreviewSettings() {
	settings := t.parseNestedMapping(t.defaults, keyPreviews, blockAttributeNames(keyPreviews)...)
	if len(settings.values) > 0 && t.project.copy == nil {
		t.writeBlock(settings.at, keyPreviews, "", func() { t.copyAttributes(settings, blockAttributeNames(keyPreviews)...) })
	}
}

// turnOffSchedules gives a copy's scheduled jobs no container, because they would send production's mails and invoices once more.
func (p *Project) turnOffSchedules() {
	if p.copy == nil {
		return
	}
	for _, name := range state.SortedKeys(p.spec.Services) {
		s := p.spec.Services[name]
		if settings, _ := s.Extensions[extensionKey].(map[string]any); settings["schedule"] != nil && parseScalar(settings[keyScheduleInPreviews]) != true {
			p.addNote("%s does not run in a copy, because it has a schedule. To run it there too, give it %s: true", name, keyScheduleInPreviews)
			s.SetScale(0)
			p.spec.Services[name] = s
		}
	}
}

// KeepsDeployedBlock reports whether a partial deployment leaves a service of the model as it is, or leaves it out.
func (m *Model) KeepsDeployedBlock(service string) bool {
	return len(m.Selected) > 0 && m.project.deployed.service(service) != nil && !m.project.deployed.Down
}
