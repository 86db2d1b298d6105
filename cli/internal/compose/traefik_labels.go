package compose

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// options are the labels of one router, service or middleware of Traefik, by the rest of their keys in lower case.
type options map[string]string

func (o options) isTrue(key string) bool {
	value, _ := strconv.ParseBool(o[key]) // anything else is false
	return value
}

func (o options) list(key string) []string {
	return strings.Fields(strings.ReplaceAll(o[key], ",", " "))
}

// unknown returns the first key that is not known, or "". A known key that ends in a dot or a bracket stands for all keys below it.
func (o options) unknown(known ...string) string {
	for _, key := range state.SortedKeys(o) {
		covers := func(k string) bool {
			isParent := strings.HasSuffix(k, ".") || strings.HasSuffix(k, "[")
			return k == key || isParent && strings.HasPrefix(key+".", k)
		}
		if !slices.ContainsFunc(known, covers) {
			return key
		}
	}
	return ""
}

// traefikLabels is what the labels of one container tell Traefik 2 or 3.
type traefikLabels struct {
	routers, services, middlewares map[string]options // for HTTP, by name
	hasOtherRouters                bool               // for TCP or UDP
	firstKeys                      map[string]string  // a label of each router as it is written, for the position of messages
	misspelled                     string             // a label for which Traefik ignores the whole container
}

var httpLabel = pattern(`(?i)^traefik\.http\.(routers|services|middlewares|serverstransports)\.[^.]+\..`)

func (l traefikLabels) hasRouters() bool { return len(l.routers) > 0 || l.hasOtherRouters }

// readTraefikLabels returns nothing for a container that Traefik is told to ignore.
func readTraefikLabels(s *types.ServiceConfig) traefikLabels {
	all := types.Labels{}
	maps.Copy(all, s.Labels)
	maps.Copy(all, cmp.Or(s.Deploy, &types.DeployConfig{}).Labels)
	l := traefikLabels{routers: map[string]options{}, services: map[string]options{}, middlewares: map[string]options{}, firstKeys: map[string]string{}}
	sections := map[string]map[string]options{"traefik.http.routers": l.routers, "traefik.http.services": l.services, "traefik.http.middlewares": l.middlewares}
	for _, written := range state.SortedKeys(all) {
		key, value := strings.TrimSpace(written), strings.TrimSpace(all[written])
		if enabled, _ := strconv.ParseBool(value); strings.EqualFold(key, "traefik.enable") && !enabled {
			return traefikLabels{}
		}
		if strings.HasPrefix(strings.ToLower(key), "traefik.http.") && !httpLabel().MatchString(key) {
			l.misspelled = written
		}
		parts := strings.SplitN(key, ".", 5)
		if len(parts) < 5 {
			continue
		}
		section, name, option := strings.ToLower(strings.Join(parts[:3], ".")), parts[3], strings.ToLower(parts[4])
		l.hasOtherRouters = l.hasOtherRouters || section == "traefik.tcp.routers" || section == "traefik.udp.routers"
		if named := sections[section]; named != nil {
			if named[name] == nil {
				named[name] = options{}
			}
			named[name][option] = value
		}
		if section == "traefik.http.routers" && (option == "rule" || l.firstKeys[name] == "") {
			l.firstKeys[name] = written
		}
	}
	return l
}

// router is a router of Traefik in the terms of an ingress.
type router struct {
	name     string
	at       place
	owner    *service // has the labels
	matches  []match
	priority int
	problem  string // why it cannot be published; "" if it can

	secure       bool // it takes HTTPS
	onlyHTTP     bool // its entry points rule HTTPS out
	redirects    bool // to HTTPS
	hasResolver  bool // of certificates
	backend      servicePort
	stripped     []string       // prefixes
	values       map[string]any // settings of an ingress
	portIsAGuess bool
}

func (r *router) refuse(format string, args ...any) {
	r.problem = cmp.Or(r.problem, fmt.Sprintf(format, args...))
}

// restricts reports whether the router keeps some clients out, or may do so.
func (r *router) restricts() bool {
	return r.problem != "" || r.values[keyAllow] != nil || r.values[keyForwardAuth] != nil
}

// Entry points are defined outside the labels. One with another name than these may listen on a private address.
var (
	httpEntryPoint  = pattern(`(?i)^(web|http|(web[-_]?)?insecure)([-_](ext|external|public))?$`)
	httpsEntryPoint = pattern(`(?i)^(https|ssl|tls|(web[-_]?)?secured?)([-_](ext|external|public))?$`)
)

func (t *translator) readRouter(s *service, name string) *router {
	o := s.traefik.routers[name]
	r := &router{name: name, owner: s, at: t.either(s, "labels", "deploy", "labels").in(s.traefik.firstKeys[name]), values: map[string]any{}}
	if o["rule"] == "" {
		r.refuse("it has no rule")
		return r
	}
	r.matches, r.problem = readTraefikRule(o["rule"])
	given, _ := strconv.Atoi(o["priority"]) // 0 asks for the default
	r.priority = cmp.Or(given, len(o["rule"]))
	r.readEntryPoints(o)
	if key := o.unknown("rule", "rulesyntax", "priority", "entrypoints", "service", "middlewares", "tls", "tls.certresolver", "tls.options", "tls.domains[", "observability."); key != "" {
		r.refuse("an ingress has nothing like its option %s", key)
	}
	if name := o["tls.options"]; name != "" && name != "default" {
		r.refuse("its TLS options %s are defined elsewhere, and may ask for client certificates", name)
	}
	if s.traefik.misspelled != "" {
		r.refuse("Traefik has no label %s, which may be meant to protect it", s.traefik.misspelled)
	}
	if len(s.LabelFiles) > 0 {
		r.refuse("label_file is not read, and may add a middleware")
	}
	for _, middleware := range o.list("middlewares") {
		t.readMiddleware(r, middleware)
	}
	t.readBackend(r, o["service"])
	if t.variables.token.MatchString(fmt.Sprint(o["rule"], r.values)) {
		r.refuse("its labels contain a password, which an ingress cannot keep secret")
	}
	return r
}

func (r *router) readEntryPoints(o options) {
	names := o.list("entrypoints")
	hasHTTP, hasHTTPS := slices.ContainsFunc(names, httpEntryPoint().MatchString), slices.ContainsFunc(names, httpsEntryPoint().MatchString)
	if len(names) > 0 && !hasHTTP && !hasHTTPS {
		r.refuse("its entry point %s may not be meant for the public", names[0])
	}
	hasTLSOptions := slices.ContainsFunc(state.SortedKeys(o), func(key string) bool { return strings.HasPrefix(key, "tls.") })
	r.hasResolver = o["tls.certresolver"] != ""
	r.secure = hasHTTPS || hasTLSOptions || o.isTrue("tls")
	r.onlyHTTP = hasHTTP && !r.secure
}

// definition returns a service or a middleware, which the labels of any container can define. count is the number of
// containers that define it. found is nil if their definitions differ.
func (t *translator) definition(reference string, section func(traefikLabels) map[string]options) (found options, owner *service, count int) {
	name := strings.TrimSuffix(strings.TrimSuffix(reference, "@docker"), "@swarm")
	for _, s := range t.services {
		o := section(s.traefik)[name]
		if o == nil {
			continue
		}
		if count++; found != nil && !maps.Equal(found, o) {
			return nil, nil, count
		}
		found, owner = o, s
	}
	return found, owner, count
}

// readBackend finds the container and the port that get the requests of a router.
func (t *translator) readBackend(r *router, reference string) {
	own := r.owner.traefik.services
	if reference == "" && len(own) > 1 {
		r.refuse("it does not say which of several services gets the requests")
		return
	}
	if reference == "" && len(own) == 1 {
		reference = state.SortedKeys(own)[0]
	}
	var o options
	target := r.owner
	if reference != "" {
		var count int
		if o, target, count = t.definition(reference, func(l traefikLabels) map[string]options { return l.services }); count != 1 {
			r.refuse("its service %s is not defined by the labels of exactly one container", reference)
			return
		}
	}
	if target.isJob {
		r.refuse("%s is a job", target.Name)
	}
	r.readLoadBalancer(o)
	r.backend = servicePort{target.name, r.readPort(o, target)}
}

func (r *router) readLoadBalancer(o options) {
	const passHost, sticky = "loadbalancer.passhostheader", "loadbalancer.sticky.cookie"
	if key := o.unknown("loadbalancer.server.port", "loadbalancer.server.scheme", passHost, sticky+".", "loadbalancer.healthcheck.", "loadbalancer.responseforwarding."); key != "" {
		r.refuse("an ingress has nothing like the option %s of its service", key)
	}
	if o[passHost] != "" && !o.isTrue(passHost) {
		r.refuse("an ingress always passes the Host header on")
	}
	if o.isTrue(sticky) || slices.ContainsFunc(state.SortedKeys(o), func(key string) bool { return strings.HasPrefix(key, sticky+".") }) {
		r.values["affinity"] = "cookie"
	}
	switch scheme := strings.ToLower(o["loadbalancer.server.scheme"]); scheme {
	case "", "http":
	case "https", "h2c":
		r.values["protocol"] = scheme
	default:
		r.refuse("an ingress does not speak %s", scheme)
	}
}

// readPort returns the port of the labels, or as in Traefik the lowest that the container exposes.
func (r *router) readPort(o options, target *service) int {
	const usual = 80
	if text, isGiven := o["loadbalancer.server.port"]; isGiven {
		port, err := strconv.ParseUint(text, 10, 16)
		if err != nil || port == 0 {
			r.refuse("%q is not a port", text)
		}
		return int(port)
	}
	r.portIsAGuess = !target.imageIsKnown
	exposed := slices.Concat(target.Expose, target.image.Ports)
	for _, p := range target.Ports {
		exposed = append(exposed, fmt.Sprintf("%d/%s", p.Target, p.Protocol))
	}
	if ports := numbers(slices.DeleteFunc(exposed, func(port string) bool { return strings.HasSuffix(port, "/udp") })); len(ports) > 0 {
		return slices.Min(ports)
	}
	if target.imageIsKnown {
		r.refuse("neither the labels nor the image of %s name a port", target.Name)
	}
	return usual
}
