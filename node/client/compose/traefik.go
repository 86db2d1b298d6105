package compose

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file decides whether Traefik's labels are translated to ingresses, and reports the result. traefik_service.go looks at
// Traefik itself; traefik_labels.go, traefik_rule.go, traefik_middlewares.go and traefik_redirects.go parse a router; traefik_routes.go chooses among the routes of a host.

const keyTraefikLabels = "traefik_labels"

const (
	enableTraefikLabelsHint = "write " + extensionKey + ": {" + keyTraefikLabels + ": true} at the top of the Compose file"
	disableLabelsHint       = "write " + extensionKey + ": {" + keyTraefikLabels + ": false} at the top of the Compose file"
)

// readTraefikRoutes adds ingress entries for the services' Traefik labels. Call it after readIngressEntries.
func (t *translator) readTraefikRoutes() {
	t.traefiks = t.findTraefikServices()
	var routers []*traefikRouter
	applies := map[*service]bool{}
	for _, s := range t.services {
		applies[s] = t.shouldApplyTraefikLabels(s)
		for _, name := range state.SortedKeys(s.traefik.routers) {
			routers = append(routers, t.readTraefikRouter(s, name))
		}
	}
	hosts := map[string]bool{}
	for _, r := range routers {
		if !applies[r.owner] {
			if !r.mayRestrictClients() && len(r.rules) == 0 { // a redirect may keep clients from a path
				r.matches = nil
			}
			r.markUnpublishable("its labels are not applied") // an unpublishable router stays in the list, so that no other router exposes the paths that it protects
			continue
		}
		for _, m := range r.matches {
			if r.problem == "" {
				hosts[m.host] = true
			}
		}
		if r.problem != "" && !r.isRedundantHTTPRouter(routers) {
			t.warnOfUnpublishedRouter(r, "", r.problem)
		}
	}
	for _, host := range state.SortedKeys(hosts) {
		t.publishTraefikRoutesOfHost(host, routers)
	}
}

// isRedundantHTTPRouter reports whether a router only handles plain HTTP for an HTTPS router, which an ingress does automatically.
func (r *traefikRouter) isRedundantHTTPRouter(all []*traefikRouter) bool {
	hasSameRule := func(other *traefikRouter) bool { return other.acceptsHTTPS && slices.Equal(other.matches, r.matches) }
	return r.onlyHTTP && (r.redirects || slices.ContainsFunc(all, hasSameRule))
}

// appliesLabelsByDefault is false for a project that has or had Traefik, because Traefik's ports and settings then decided who got in. Once it was
// false, no later deployment publishes routes unasked, not even the one that removes Traefik.
func (t *translator) appliesLabelsByDefault() bool {
	d := &t.project.deployed
	didSoFar := d.Model == "" || d.Translation != nil && d.Translation.TraefikLabels && !d.hasService(isTraefikBlock)
	return didSoFar && len(t.traefiks) == 0
}

// labelsSetting returns the value of traefik_labels for a service with these x-isonomia settings, and whether the Compose file gives one.
func (t *translator) labelsSetting(own xIsonomiaMapping) (wanted, isGiven bool) {
	setting := firstLayerWithKey([]xIsonomiaMapping{own, t.defaults}, keyTraefikLabels)
	wanted, isGiven = parseScalar(setting.values[keyTraefikLabels]).(bool)
	return wanted, isGiven
}

// shouldApplyTraefikLabels reports whether a service's Traefik labels are translated. If not, it warns, unless the Compose file turned them off.
func (t *translator) shouldApplyTraefikLabels(s *service) bool {
	wanted, isGiven := t.labelsSetting(s.extension)
	if setting := firstLayerWithKey([]xIsonomiaMapping{s.extension, t.defaults}, keyTraefikLabels); setting.has(keyTraefikLabels) && !isGiven {
		t.addError(setting.at.withKeys(keyTraefikLabels), "Write true or false.", "%s cannot be %q", keyTraefikLabels, fmt.Sprint(setting.values[keyTraefikLabels]))
	}
	if !s.traefik.hasRouters() || isGiven && !wanted {
		return false
	}
	at := t.pathOfKeyOrAlternative(s, "labels", "deploy", "labels")
	if s.extension.has("ingress") {
		t.warnOfIgnoredLabels(s, "the service has an ingress of its own", "Remove the labels or the ingress.")
		return false
	}
	for _, traefik := range t.traefiks {
		if wanted && traefik.isAbsent { // a warning would close a site that the last deployment rightly published
			t.addError(at, "Deploy from a checkout that has this file, or remove "+traefik.name+" from the project.", "whether Traefik's labels may be applied depends on %s, which is missing here", traefik.unread)
		}
	}
	why, hint := t.reasonToIgnoreTraefikLabels(s.traefik, wanted)
	if why != "" {
		t.warnOfIgnoredLabels(s, why, hint)
	} else if s.traefik.hasOtherRouters {
		t.addWarning(at, "Publish the port under ports.", "Traefik's TCP and UDP routers of %s have no effect here", s.Name)
	}
	return why == ""
}

func (t *translator) warnOfIgnoredLabels(s *service, why, hint string) {
	t.addWarning(t.pathOfKeyOrAlternative(s, "labels", "deploy", "labels"), hint+" To end this warning, "+disableLabelsHint+".",
		"Traefik's labels of %s are not applied, because %s", s.Name, why)
}

func (t *translator) reasonToIgnoreTraefikLabels(labels traefikLabels, wanted bool) (why, hint string) {
	const (
		ownIngress = "Give each service an ingress in " + extensionKey + ", with basic_auth, forward_auth or allow if it needs protection."
		whatIsLost = "The built-in ingress serves the labels to everybody, without any login, tunnel or private address that is in front of Traefik or in its own configuration. "
	)
	for _, traefik := range t.traefiks {
		if why := traefik.restriction(); why != "" {
			return why, ownIngress
		}
	}
	all := t.project.spec.AllServices()
	for _, name := range state.SortedKeys(all) {
		if port := t.publishedWebPort(new(all[name])); port != 0 {
			return fmt.Sprintf("%s publishes port %d", name, port),
				"Traefik cannot read labels without Docker. " + whatIsLost + "If that is right, remove the service that publishes this port, and " + enableTraefikLabelsHint + "."
		}
	}
	switch {
	case !labels.isEnabled:
		return "the label traefik.enable=true is missing", "Add that label if the service is meant to be public."
	case !wanted && len(t.traefiks) > 0:
		return "the project contains Traefik, as " + t.traefiks[0].name, whatIsLost + "If that is right, " + enableTraefikLabelsHint + "."
	case !wanted && !t.appliesLabelsByDefault():
		return "the project was deployed with Traefik, or by a release that ignored them", whatIsLost + "If that is right, " + enableTraefikLabelsHint + "."
	case !wanted && labels.selector != "":
		return "the label " + labels.selector + " may choose a private one of several Traefiks", whatIsLost + "If that is right, " + enableTraefikLabelsHint + "."
	case t.labelsError != "":
		return "their ingress would be invalid: " + t.labelsError, "Correct the labels, or give each service an ingress in " + extensionKey + "."
	}
	return "", ""
}

// publishedWebPort returns 80 or 443 if a service publishes that port on its node, and otherwise 0.
func (t *translator) publishedWebPort(c *types.ServiceConfig) int {
	var ranges []string
	for _, p := range c.Ports {
		ranges = append(ranges, p.Published)
	}
	if s := t.byName[c.Name]; s != nil && c.NetworkMode == "host" {
		for _, port := range portNumbers(slices.Concat(c.Expose, s.image.Ports)) {
			ranges = append(ranges, strconv.Itoa(port))
		}
	}
	for _, text := range ranges {
		first, _, _ := strings.Cut(text, "-") // if one container port is published on a range, the range's first port is used
		if port, _ := strconv.Atoi(first); port == 80 || port == 443 {
			return port
		}
	}
	return 0
}

func (t *translator) warnOfUnpublishedRouter(r *traefikRouter, where, why string) {
	t.addWarning(r.at, fmt.Sprintf("To publish the route, give %s an ingress in %s, with basic_auth, forward_auth or allow if the route needs protection.", r.owner.Name, extensionKey),
		"Traefik's router %s is not published%s: %s", r.name, where, why)
}

// publishTraefikRoutesOfHost adds ingress entries for the Traefik routes of one host, and warns about the routes that cannot be published.
func (t *translator) publishTraefikRoutesOfHost(host string, routers []*traefikRouter) {
	own := t.explicitIngressEntries(host)
	var all []traefikRoute
	for _, r := range routers {
		for _, m := range r.matches {
			candidate := traefikRoute{requestMatch: m, traefikRouter: r}
			if !m.hasHost(host) {
				continue
			}
			if i := slices.IndexFunc(own, candidate.isReplacedBy); i < 0 {
				all = append(all, candidate)
			} else if e := own[i]; candidate.mayRestrictClients() && candidate.needsTextPrefix() && e.path == m.path && e.port != 0 && !e.has(keyTextPrefix) {
				e.values[keyTextPrefix] = true // otherwise a wider route of the labels would answer /admin.php, which the router for /admin protected
			}
		}
	}
	chosen := chooseRoutesToPublish(host, all)
	for _, r := range chosen.withheld {
		t.warnOfUnpublishedRouter(r.traefikRouter, " at "+r.String(), r.withheld)
	}
	for _, r := range chosen.published {
		e := ingressEntry{xIsonomiaMapping: xIsonomiaMapping{r.at, chosen.ingressSettingsForRoute(r)}, service: r.backend.service, port: r.backend.port, host: host, path: r.path, isFromLabels: true}
		if len(own) == 0 && chosen.tls != "auto" {
			e.values["tls"] = chosen.tls
		}
		t.resolveIngressReferences(&e)
		r.owner.ingressEntries = append(r.owner.ingressEntries, e)
		t.reportPublishedRoute(r, chosen, len(own) == 0)
	}
}

// explicitIngressEntries returns the ingress entries for a host that are written in x-isonomia, rather than derived from labels.
func (t *translator) explicitIngressEntries(host string) (own []ingressEntry) {
	for _, s := range t.services {
		for _, e := range s.ingressEntries {
			if s.extension.has("ingress") && strings.EqualFold(e.host, host) {
				own = append(own, e)
			}
		}
	}
	return own
}

func (t *translator) reportPublishedRoute(r traefikRoute, chosen hostRoutes, choosesTLS bool) {
	t.usesLabels = true
	address, audience := r.String(), "everybody"
	if host, path, _ := strings.Cut(address, "/"); t.project.copy != nil {
		address = strings.TrimSuffix(t.namingOfCopy().Host(host)+"/"+path, "/")
	}
	if choosesTLS {
		address = map[bool]string{true: "http://", false: "https://"}[chosen.tls == "off"] + address
	}
	if allowed, ok := r.values[keyAllow].([]string); ok {
		audience = strings.Join(allowed, ", ")
	}
	if r.values[keyForwardAuth] != nil {
		audience += ", behind a login"
	}
	t.addNote("Traefik's labels publish %s at %s for %s", cmp.Or(r.backend.service, "only redirects"), address, audience)
	for _, what := range r.leftOut {
		t.addWarning(r.at, "Let the service do that, or remove the middleware.", "Traefik's router %s is published without %s", r.name, what)
	}
	r.leftOut = nil // the router's other routes need not repeat it
	if r.portIsAGuess {
		t.manualSteps = append(t.manualSteps, fmt.Sprintf("check that %s serves %s on port %d", r.backend.service, r, r.backend.port))
	}
}

func (m *Model) firstError() (summary string) {
	for _, d := range m.Diagnostics {
		if d.Severity == config.SeverityError {
			summary = cmp.Or(summary, d.Summary)
		}
	}
	return summary
}
