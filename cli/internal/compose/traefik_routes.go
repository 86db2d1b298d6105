package compose

import (
	"cmp"
	"maps"
	"net/netip"
	"reflect"
	"slices"
	"strings"
)

// route is one host and path of a router.
type route struct {
	match
	*router
	withheld string // why it is not published, although its router has no problem
}

func (r route) isRefused() bool { return r.problem != "" || r.withheld != "" }

func (r route) String() string { return r.host + strings.TrimSuffix(r.path, "/") }

// prefix is the path as an ingress has it, for which /api/ and /api are the same prefix.
func (r route) prefix() string {
	if r.exact {
		return r.path
	}
	return cmp.Or(strings.TrimSuffix(r.path, "/"), "/")
}

func (r route) hasSamePrefix(other route) bool {
	return r.prefix() == other.prefix() && r.exact == other.exact
}

// outranks reports whether Traefik would prefer r for a request that both match. It keeps HTTP and HTTPS apart.
func (r route) outranks(other route) bool {
	return r.priority > other.priority && (!r.onlyHTTP || !other.secure)
}

func (r route) doesTheSameAs(other route) bool {
	return r.backend == other.backend && slices.Equal(r.stripped, other.stripped) && reflect.DeepEqual(r.values, other.values)
}

// hostRoutes is what becomes of the routes of one host.
type hostRoutes struct {
	tls                 string // as in an ingress
	published, withheld []route
}

// chooseRoutes decides which of the routes that match a host are published. An ingress has one set of paths for HTTP and HTTPS, and
// prefers the longest path, whereas Traefik has two sets and goes by priority.
func chooseRoutes(host string, all []route) hostRoutes {
	out := hostRoutes{tls: tlsFor(host, all)}
	all = out.withoutHTTPRoutes(host, all)
	for again := true; again; { // a route that is withheld is an obstacle to wider ones
		again = false
		for i, r := range all {
			if !r.isRefused() {
				all[i].withheld = obstacle(r, all)
				again = again || all[i].isRefused()
			}
		}
	}
	for _, r := range all {
		switch {
		case r.problem != "":
		case r.withheld != "":
			out.withheld = append(out.withheld, r)
		case !isShadowed(r, all) && !slices.ContainsFunc(out.published, r.hasSamePrefix):
			out.published = append(out.published, r)
		}
	}
	return out
}

var privateHost = pattern(`^[^.]+$|\.(localhost|local|lan|home|internal|test|home\.arpa)$`)

func isAddress(host string) bool {
	_, err := netip.ParseAddr(host)
	return err == nil
}

func tlsFor(host string, all []route) string {
	switch {
	case isAddress(host) || !slices.ContainsFunc(all, func(r route) bool { return r.secure && r.host == host || r.redirects }):
		return "off"
	case privateHost().MatchString(host) && !slices.ContainsFunc(all, func(r route) bool { return r.hasResolver }):
		return "local"
	}
	return "auto"
}

// withoutHTTPRoutes drops what the ingress's own redirect to HTTPS replaces.
func (h *hostRoutes) withoutHTTPRoutes(host string, all []route) (rest []route) {
	secure := slices.DeleteFunc(slices.Clone(all), func(r route) bool { return !r.secure || r.host != host })
	for _, r := range all {
		switch hasTwin := slices.ContainsFunc(secure, r.hasSamePrefix); {
		case r.secure:
			rest = append(rest, r)
		case r.onlyHTTP && r.redirects && (len(secure) > 0 || r.host != host):
		case hasTwin && (r.onlyHTTP || !r.restricts()):
		case !r.onlyHTTP || len(secure) == 0:
			rest = append(rest, r)
		default: // an entry point may redirect all HTTP, and then this route was never public
			r.withheld = "it is only for HTTP, and an ingress redirects all of " + host + " to HTTPS"
			if r.restricts() {
				rest = append(rest, r)
			} else {
				h.withheld = append(h.withheld, r)
			}
		}
	}
	return rest
}

// obstacle returns why a route that an ingress can express must not be published; "" if it may be.
func obstacle(r route, all []route) string {
	if r.secure && isAddress(r.host) {
		return "HTTPS needs a DNS name"
	}
	for _, other := range all {
		isWider, isNarrower := other.hasPathsOf(r.match), r.hasPathsOf(other.match)
		switch {
		case other.router == r.router && !other.isRefused():
		case other.isRefused() && isWider && (r.outranks(other) || other.onlyHTTP && r.secure):
		case other.isRefused() && (isWider || isNarrower):
			return "it would also answer requests of the router " + other.name + ", which is not published"
		case r.hasSamePrefix(other) && r.path != other.path && !r.doesTheSameAs(other):
			return "an ingress cannot tell its path from that of the router " + other.name
		case r.hasSamePath(other.match) && r.priority == other.priority && !r.doesTheSameAs(other):
			return "the router " + other.name + " has the same host, path and priority"
		}
	}
	if _, ok := r.stripsItsPrefix(); !ok {
		return "an ingress can strip only the path of the rule"
	}
	return ""
}

// isShadowed reports whether Traefik would give all requests of a route to another router.
func isShadowed(r route, all []route) bool {
	return slices.ContainsFunc(all, func(other route) bool { return other.outranks(r) && other.hasPathsOf(r.match) })
}

// stripsItsPrefix follows Traefik, which strips the first prefix that a request has. ok is false if that is not the route's own.
func (r route) stripsItsPrefix() (strips, ok bool) {
	for _, prefix := range r.stripped {
		switch other := (match{path: prefix}); {
		case prefix == "/":
			return false, true
		case strings.TrimSuffix(prefix, "/") == strings.TrimSuffix(r.path, "/"):
			return true, true
		case other.hasPathsOf(r.match) || r.hasPathsOf(other):
			return false, false
		}
	}
	return false, true
}

// settingsOf returns the ingress settings of a published route.
func (h *hostRoutes) settingsOf(r route) map[string]any {
	values := maps.Clone(r.values)
	if strips, _ := r.stripsItsPrefix(); strips {
		values["strip_prefix"] = true
	}
	if r.exact {
		values["exact"] = true
	}
	for _, outer := range h.published {
		if !outer.hasSamePrefix(r) && outer.hasPathsOf(r.match) {
			undoInheritance(values, outer.values)
		}
	}
	return values
}

// undoInheritance is needed because the path of an ingress inherits from a wider path, and a router inherits nothing.
func undoInheritance(values, outer map[string]any) {
	defaults := map[string]any{keyAllow: []string{"all"}, keyForwardAuth: "off", "compress": false, "protocol": "http", "affinity": "off", "max_body": "unlimited"}
	for key, value := range defaults {
		if outer[key] != nil && values[key] == nil {
			values[key] = value
		}
	}
	inherited, _ := outer[keyRequestHeaders].(map[string]any)
	headers := map[string]any{}
	for name := range inherited {
		if name != "host" && !strings.HasPrefix(name, "x-forwarded-") { // every service needs these
			headers[name] = ""
		}
	}
	own, _ := values[keyRequestHeaders].(map[string]any)
	if maps.Copy(headers, own); len(headers) > 0 {
		values[keyRequestHeaders] = headers
	}
}
