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

// This file decides whether Traefik's labels become the ingress, and tells the user. traefik_labels.go, traefik_rule.go and
// traefik_middlewares.go read a router, and traefik_routes.go chooses among the routes of a host.

const keyTraefikLabels = "traefik_labels"

// traefikMark is a line of the model of a project whose labels apply by default. A project that was deployed without it must not be
// published by a deployment of the same files.
const traefikMark = "# Traefik's labels apply by default"

const (
	optIn  = "write " + extensionKey + ": {" + keyTraefikLabels + ": true} at the top of the Compose file"
	optOut = "write " + extensionKey + ": {" + keyTraefikLabels + ": false} at the top of the Compose file"
)

// HasTraefikMark reports whether the labels of a deployed project apply by default.
func (d *Deployed) HasTraefikMark() bool {
	return slices.Contains(strings.Split(d.Model, "\n"), traefikMark)
}

// readTraefikRoutes adds the entries that labels ask for. The services' own entries must have been read.
func (t *translator) readTraefikRoutes() {
	var routers []*router
	applies := map[*service]bool{}
	for _, s := range t.services {
		applies[s] = t.appliesLabels(s)
		for _, name := range state.SortedKeys(s.traefik.routers) {
			routers = append(routers, t.readRouter(s, name))
		}
	}
	hosts := map[string]bool{}
	for _, r := range routers {
		if !applies[r.owner] {
			if !r.restricts() {
				r.matches = nil
			}
			r.refuse("its labels are not applied") // so no other router gets what it protects
			continue
		}
		for _, m := range r.matches {
			if r.problem == "" {
				hosts[m.host] = true
			}
		}
		if r.problem != "" && !r.isForHTTPOfOthers(routers) {
			t.warnOfRouter(r, "", r.problem)
		}
	}
	for _, host := range state.SortedKeys(hosts) {
		t.publishHost(host, routers)
	}
}

// isForHTTPOfOthers reports whether a router only does what an ingress does by itself: it takes the HTTP requests of HTTPS routers.
func (r *router) isForHTTPOfOthers(all []*router) bool {
	hasSameRule := func(other *router) bool { return other.secure && slices.Equal(other.matches, r.matches) }
	return r.onlyHTTP && (r.redirects || slices.ContainsFunc(all, hasSameRule))
}

// appliesLabels warns if the labels of a service are not applied, unless the file asks for that.
func (t *translator) appliesLabels(s *service) bool {
	setting := firstWith([]settings{s.extension, t.defaults}, keyTraefikLabels)
	wanted, isGiven := typed(setting.values[keyTraefikLabels]).(bool)
	if setting.has(keyTraefikLabels) && !isGiven {
		t.fail(setting.at.in(keyTraefikLabels), "Write true or false.", "%s cannot be %q", keyTraefikLabels, fmt.Sprint(setting.values[keyTraefikLabels]))
	}
	if !s.traefik.hasRouters() || isGiven && !wanted {
		return false
	}
	why, hint := t.whyLabelsDoNotApply(s, wanted)
	at := t.either(s, "labels", "deploy", "labels")
	if why != "" {
		t.warn(at, hint, "Traefik's labels of %s are not applied, because %s", s.Name, why)
	} else if s.traefik.hasOtherRouters {
		t.warn(at, "Publish the port under ports.", "Traefik's TCP and UDP routers of %s have no effect here", s.Name)
	}
	return why == ""
}

func (t *translator) whyLabelsDoNotApply(s *service, wanted bool) (why, hint string) {
	const silence = " To end this warning, " + optOut + "."
	if s.extension.has("ingress") {
		return "the service has an ingress of its own", "Remove the labels or the ingress." + silence
	}
	all := t.project.spec.AllServices()
	for _, name := range state.SortedKeys(all) {
		if port := t.webPortOf(new(all[name])); port != 0 {
			return fmt.Sprintf("%s publishes port %d", name, port),
				"Traefik cannot read labels without Docker. To let the built-in ingress serve the labels, remove the service that publishes this port." + silence
		}
		if setsMiddlewareOfEntryPoint(new(all[name])) {
			return name + " gives an entry point a middleware, which may be a login", "Give each service an ingress in " + extensionKey + "." + silence
		}
	}
	switch {
	case t.project.IgnoresTraefik && !wanted:
		return "the project or its nodes are from a release that ignored them", "To publish the routes, " + optIn + "." + silence
	case t.labelsError != "":
		return "their ingress would be invalid: " + t.labelsError, "Correct the labels, or give each service an ingress in " + extensionKey + "." + silence
	}
	return "", ""
}

// webPortOf returns 80 or 443 if a service publishes that port on its node, and otherwise 0.
func (t *translator) webPortOf(c *types.ServiceConfig) int {
	var ranges []string
	for _, p := range c.Ports {
		ranges = append(ranges, p.Published)
	}
	if s := t.byName[c.Name]; s != nil && c.NetworkMode == "host" {
		for _, port := range numbers(slices.Concat(c.Expose, s.image.Ports)) {
			ranges = append(ranges, strconv.Itoa(port))
		}
	}
	for _, text := range ranges {
		first, _, _ := strings.Cut(text, "-") // of a range for one port, the first number is published
		if port, _ := strconv.Atoi(first); port == 80 || port == 443 {
			return port
		}
	}
	return 0
}

var entryPointMiddleware = pattern(`(?i)entrypoints[._][\w-]+[._]http[._]middlewares`)

func setsMiddlewareOfEntryPoint(c *types.ServiceConfig) bool {
	return slices.ContainsFunc(slices.Concat(c.Command, c.Entrypoint, state.SortedKeys(c.Environment)), entryPointMiddleware().MatchString)
}

func (t *translator) warnOfRouter(r *router, where, why string) {
	t.warn(r.at, fmt.Sprintf("To publish the route, give %s an ingress in %s, with basic_auth, forward_auth or allow if the route needs protection.", r.owner.Name, extensionKey),
		"Traefik's router %s is not published%s: %s", r.name, where, why)
}

// publishHost adds the entries of one host.
func (t *translator) publishHost(host string, routers []*router) {
	own := t.ownEntries(host)
	var all []route
	for _, r := range routers {
		for _, m := range r.matches {
			candidate := route{match: m, router: r}
			isReplaced := func(e entry) bool {
				return candidate.hasSamePrefix(route{match: match{path: e.path, exact: typed(e.values["exact"]) == true}})
			}
			if m.hasHost(host) && !slices.ContainsFunc(own, isReplaced) {
				all = append(all, candidate)
			}
		}
	}
	chosen := chooseRoutes(host, all)
	for _, r := range chosen.withheld {
		t.warnOfRouter(r.router, " at "+r.String(), r.withheld)
	}
	for _, r := range chosen.published {
		e := entry{settings: settings{r.at, chosen.settingsOf(r)}, service: r.backend.service, port: r.backend.port, host: host, path: r.prefix()}
		if len(own) == 0 && chosen.tls != "auto" {
			e.values["tls"] = chosen.tls
		}
		t.resolveEntry(&e)
		r.owner.entries = append(r.owner.entries, e)
		t.tellOfRoute(r, chosen, len(own) == 0)
	}
}

// ownEntries returns what x-isonomia says about a host.
func (t *translator) ownEntries(host string) (own []entry) {
	for _, s := range t.services {
		for _, e := range s.entries {
			if s.extension.has("ingress") && strings.EqualFold(e.host, host) {
				own = append(own, e)
			}
		}
	}
	return own
}

func (t *translator) tellOfRoute(r route, chosen hostRoutes, choosesTLS bool) {
	t.usesLabels = true
	address, audience := r.String(), "everybody"
	if choosesTLS {
		address = map[bool]string{true: "http://", false: "https://"}[chosen.tls == "off"] + address
	}
	if allowed, ok := r.values[keyAllow].([]string); ok {
		audience = strings.Join(allowed, ", ")
	}
	if r.values[keyForwardAuth] != nil {
		audience += ", behind a login"
	}
	t.warn(r.at, "The built-in ingress does Traefik's work, on the nodes' ports 80 and 443. To ignore the labels, "+optOut+".",
		"Traefik's labels publish %s at %s for %s", r.backend.service, address, audience)
	if r.portIsAGuess {
		t.omitted = append(t.omitted, fmt.Sprintf("check that %s serves %s on port %d", r.backend.service, r, r.backend.port))
	}
	isWider := func(other route) bool { return !other.hasSamePrefix(r) && other.hasPathsOf(r.match) }
	if r.restricts() && !r.exact && !strings.HasSuffix(r.path, "/") && slices.ContainsFunc(chosen.published, isWider) {
		t.warn(r.at, "An ingress compares whole segments of a path. Add each longer path that needs this protection to the rule.",
			"the router %s protects %s and the paths below it, but unlike in Traefik not paths such as %[2]s.php", r.name, r.path)
	}
}

// firstError returns the summary of the first error; "" if there is none.
func (m *Model) firstError() (summary string) {
	for _, d := range m.Diagnostics {
		if d.Severity == config.SeverityError {
			summary = cmp.Or(summary, d.Summary)
		}
	}
	return summary
}
