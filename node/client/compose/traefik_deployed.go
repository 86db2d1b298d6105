package compose

import (
	"errors"
	"slices"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/model/config"
)

// Release cb9a0d2 published more for Traefik's labels than Traefik did. So its ingresses are translated again by every deployment, also by one that
// leaves their services as they are.

// renewLabelIngresses replaces the deployed ingresses among chosen that release cb9a0d2 made of labels, or drops those that have no successor.
func (s *blockSelector) renewLabelIngresses(chosen []*modelBlock) (renewed []*modelBlock) {
	for _, b := range chosen {
		next := findBlockByName(s.next.ingresses, b.name)
		switch {
		case !b.isDeployed || !s.mayExposeTooMuch(b):
			renewed = append(renewed, b)
		case next != nil:
			renewed = append(renewed, next)
		default:
			s.addDiagnostic(config.SeverityWarning, config.Range{}, "To see whether the labels can be applied, deploy their service.",
				b.name+" is no longer published, because an earlier release may have published more for its labels than Traefik did")
		}
	}
	return renewed
}

// mayExposeTooMuch reports whether a deployed ingress came from labels by the rules of release cb9a0d2, and might be different today.
func (s *blockSelector) mayExposeTooMuch(b *modelBlock) bool {
	if slices.Contains(s.project.deployed.LabelHosts, b.tree.label) {
		return false
	}
	isPlain := len(b.tree.all("path")) == 0 && !b.tree.child("tls").hasText("off")
	for _, c := range s.project.spec.AllServices() {
		values, _ := c.Extensions[extensionKey].(map[string]any)
		own := xIsonomiaMapping{values: values}
		wanted, isGiven := s.labelsSetting(own)
		if own.has("ingress") || isGiven && !wanted || !hasRouterForHost(&c, b.name) {
			continue
		}
		// A service whose profile is off has no new translation to take. Its ingress stays if none of the changed rules can concern it.
		if why, _ := s.reasonToIgnoreTraefikLabels(readTraefikLabels(&c), wanted); s.byName[c.Name] != nil || why != "" || !isPlain {
			return true
		}
	}
	if !slices.ContainsFunc(b.needs, s.isOrphan) {
		return false
	}
	hosts, err := s.project.findHostsOfOldLabels()
	if err != nil {
		s.addError(nil, "Try again, or add --remove-orphans.", "the Compose files of generation %d cannot be read: %v", s.project.deployed.Generation, err)
	}
	return slices.Contains(hosts, b.name)
}

func (s *blockSelector) isOrphan(name string) bool {
	b := s.chosen[name]
	return b != nil && b.isComposeService && !s.project.declaresService(name)
}

// findHostsOfOldLabels returns the hosts whose ingresses release cb9a0d2 made of Traefik's labels. Only the stored Compose files tell.
func (p *Project) findHostsOfOldLabels() (hosts []string, err error) {
	stored, err := p.storedProject()
	if stored == nil {
		return nil, err
	}
	d := &p.deployed
	m, diags := d.config()
	if diags.HasErrors() {
		return nil, diags
	}
	if stored.spec == nil {
		return nil, errors.New(stored.diagnostics.Error())
	}
	for _, b := range blocksOf(d.tree(), m, true).ingresses {
		isCurrent := slices.Contains(stored.deployed.LabelHosts, b.tree.label)
		for _, c := range stored.spec.AllServices() {
			own, _ := c.Extensions[extensionKey].(map[string]any)
			if !isCurrent && own["ingress"] == nil && slices.Contains(b.needs, toValidModelName(c.Name)) && hasRouterForHost(&c, b.name) {
				hosts = append(hosts, b.name)
			}
		}
	}
	return hosts, nil
}

func hasRouterForHost(c *types.ServiceConfig, host string) bool {
	for _, options := range readTraefikLabels(c).routers {
		matches, _ := readTraefikRule(options["rule"])
		if slices.ContainsFunc(matches, func(m requestMatch) bool { return m.host == host }) {
			return true
		}
	}
	return false
}
