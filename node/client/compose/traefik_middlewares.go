package compose

import (
	"cmp"
	"maps"
	"net/netip"
	"net/url"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/startup"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Keys of the ingress settings into which Traefik's rules and middlewares are translated.
const (
	keyAllow          = "allow"
	keyForwardAuth    = "forward_auth"
	keyHeaders        = "headers"
	keyRequestHeaders = "request_headers"
	keyTextPrefix     = "text_prefix"
)

// maxRouterMiddlewares also ends chains that contain themselves.
const maxRouterMiddlewares = 100

// readTraefikMiddleware adds a Traefik middleware to a router's settings. An unknown middleware might be a login, so the router is then not published.
func (t *translator) readTraefikMiddleware(r *traefikRouter, name string) {
	if r.middlewares++; r.middlewares > maxRouterMiddlewares {
		r.markUnpublishable("it has more than %d middlewares, or a chain that contains itself", maxRouterMiddlewares)
		return
	}
	all, _, _ := t.findTraefikDefinition(name, func(l traefikLabels) map[string]traefikOptions { return l.middlewares })
	if all == nil {
		r.markUnpublishable("the labels of this project do not define its middleware %s, which may be a login", name)
		return
	}
	kind, _, _ := strings.Cut(state.SortedKeys(all)[0], ".")
	if all.firstUnknownKey(kind+".") != "" {
		r.markUnpublishable("its middleware %s is of several kinds", name)
		return
	}
	o := traefikOptions{}
	for key, value := range all {
		o[strings.TrimPrefix(key, kind+".")] = value
	}
	understood := false
	switch kind {
	case "chain":
		understood = o.firstUnknownKey("middlewares") == ""
		for _, member := range o.listValue("middlewares") {
			t.readTraefikMiddleware(r, member)
		}
	case "redirectscheme":
		understood = r.readRedirectScheme(o)
	case "redirectregex":
		understood = r.readRedirectRegex(name, o)
	case "replacepathregex":
		understood = r.readDiscoveryRewrite(name, o)
	case "retry", "contenttype": // an ingress retries by itself, and services name their content types
		understood = true
	case "errors", "circuitbreaker": // they change only what clients get from a service that fails
		understood = true
		r.leftOut = append(r.leftOut, "its middleware "+name+" ("+kind+")")
	case "stripprefix":
		understood = o.firstUnknownKey("prefixes", "forceslash") == "" && r.strippedPrefixes == nil
		r.strippedPrefixes = o.listValue("prefixes")
	case "compress":
		understood = o.firstUnknownKey(kind, "excludedcontenttypes", "includedcontenttypes", "minresponsebodybytes", "encodings", "defaultencoding") == ""
		r.values["compress"] = o[kind] != "false"
	case "ipallowlist", "ipwhitelist":
		understood = r.readAllowList(o)
	case "headers":
		understood = r.readHeaders(o)
	case "buffering":
		understood = r.readBuffering(o)
	case "forwardauth":
		understood = t.readForwardAuth(r, o)
	case "basicauth", "digestauth":
		r.markUnpublishable("its middleware %s has only the hashes of passwords, and basic_auth of an ingress needs the passwords", name)
	}
	if !understood {
		r.markUnpublishable("an ingress cannot do what its middleware %s (%s) does", name, kind)
	}
}

func (r *traefikRouter) readAllowList(o traefikOptions) (understood bool) {
	ranges := o.listValue("sourcerange")
	for _, text := range ranges {
		_, notNetwork := netip.ParsePrefix(text)
		if _, notAddress := netip.ParseAddr(text); notNetwork != nil && notAddress != nil {
			return false
		}
	}
	isFirst := r.values[keyAllow] == nil
	r.values[keyAllow] = ranges
	return isFirst && len(ranges) > 0 && o.firstUnknownKey("sourcerange", "rejectstatuscode") == ""
}

func (r *traefikRouter) readBuffering(o traefikOptions) (understood bool) {
	limit, err := strconv.ParseUint(cmp.Or(o["maxrequestbodybytes"], "0"), 10, 48)
	if limit > 0 {
		r.values["max_body"] = hclExpression(strconv.Quote(strconv.FormatUint(limit, 10))) // the model expects max_body as a string
	}
	return err == nil && o.firstUnknownKey("maxrequestbodybytes", "memrequestbodybytes", "memresponsebodybytes") == ""
}

// readForwardAuth translates a forwardauth middleware. It supports only a login server in this project, and only if no earlier middleware has changed
// the request.
func (t *translator) readForwardAuth(r *traefikRouter, o traefikOptions) (understood bool) {
	address, err := url.Parse(o["address"])
	if err != nil || address.Scheme != "http" || address.User != nil || address.RawQuery != "" {
		return false
	}
	server, port := t.byName[address.Hostname()], cmp.Or(address.Port(), "80")
	if server == nil || server.isJob || r.values[keyForwardAuth] != nil || r.strippedPrefixes != nil || r.values[keyRequestHeaders] != nil {
		return false
	}
	r.values[keyForwardAuth] = server.Name + ":" + port + cmp.Or(address.EscapedPath(), "/")
	if names := o.listValue("authresponseheaders"); len(names) > 0 {
		r.values["forward_auth_headers"] = names
	}
	return o.firstUnknownKey("address", "trustforwardheader", "authresponseheaders", "maxresponsebodysize") == ""
}

const keyAllowedOrigins = "accesscontrolalloworiginlist"

// Options of Traefik's headers middleware that set one response header: to a fixed value if the option is true, or to the option's value.
var (
	fixedValueHeaderOptions = map[string][2]string{
		"framedeny":          {"x-frame-options", "DENY"},
		"contenttypenosniff": {"x-content-type-options", "nosniff"},
		"browserxssfilter":   {"x-xss-protection", "1; mode=block"},
	}
	valueHeaders = map[string]string{
		"customframeoptionsvalue":         "x-frame-options",
		"custombrowserxssvalue":           "x-xss-protection",
		"contentsecuritypolicy":           "content-security-policy",
		"contentsecuritypolicyreportonly": "content-security-policy-report-only",
		"referrerpolicy":                  "referrer-policy",
		"permissionspolicy":               "permissions-policy",
		"featurepolicy":                   "feature-policy",
		"accesscontrolallowcredentials":   "access-control-allow-credentials",
		"accesscontrolallowheaders":       "access-control-allow-headers",
		"accesscontrolallowmethods":       "access-control-allow-methods",
		"accesscontrolexposeheaders":      "access-control-expose-headers",
		"accesscontrolmaxage":             "access-control-max-age",
	}
)

var traefikHeaderLabelPattern = startup.LazyRegexp(`^traefik\.http\.middlewares\.[^.]+\.headers\.(.+)$`)

// headerOfTraefikLabel returns the header that gets the value of a label, or the zero value.
func headerOfTraefikLabel(key string) ingressHeader {
	if found := traefikHeaderLabelPattern().FindStringSubmatch(strings.ToLower(strings.TrimSpace(key))); found != nil {
		return headerOfOption(found[1])
	}
	return ingressHeader{}
}

// headerOfOption returns the header that gets the value of an option of the headers middleware, or the zero value.
func headerOfOption(option string) ingressHeader {
	if name, ok := strings.CutPrefix(option, "customrequestheaders."); ok {
		return ingressHeader{keyRequestHeaders, name}
	}
	if name, ok := strings.CutPrefix(option, "customresponseheaders."); ok {
		return ingressHeader{keyHeaders, name}
	}
	if name := valueHeaders[option]; name != "" {
		return ingressHeader{keyHeaders, name}
	}
	return ingressHeader{}
}

func (r *traefikRouter) readHeaders(o traefikOptions) (understood bool) {
	known := []string{"customrequestheaders.", "customresponseheaders.", "stsseconds", "stsincludesubdomains", "stspreload", "forcestsheader", "sslredirect", "sslproxyheaders.",
		"ssltemporaryredirect", "sslhost", "sslforcehost", "hostsproxyheaders", "addvaryheader", keyAllowedOrigins}
	for option, header := range fixedValueHeaderOptions {
		if known = append(known, option); o.isTrue(option) {
			r.setHeader(keyHeaders, header[0], header[1])
		}
	}
	for option, header := range valueHeaders {
		if known = append(known, option); o[option] != "" {
			r.setHeader(keyHeaders, header, o[option])
		}
	}
	if value := strictTransportSecurity(o); value != "" {
		r.setHeader(keyHeaders, "strict-transport-security", value)
	}
	for option, value := range o {
		if header := headerOfOption(option); header.name != "" && valueHeaders[option] == "" { // a custom header wins over the options above
			r.setHeader(header.setting, header.name, value)
		}
	}
	r.redirects = r.redirects || o.isTrue("sslredirect")
	origins := o.listValue(keyAllowedOrigins)
	if len(origins) == 1 {
		r.setHeader(keyHeaders, "access-control-allow-origin", origins[0])
		r.leftOut = append(r.leftOut, "Traefik's own answers to the preflight requests of CORS")
	}
	return o.firstUnknownKey(known...) == "" && len(origins) <= 1 // a fixed header can name only one origin
}

func strictTransportSecurity(o traefikOptions) string {
	if cmp.Or(o["stsseconds"], "0") == "0" {
		return ""
	}
	value := "max-age=" + o["stsseconds"]
	if o.isTrue("stsincludesubdomains") {
		value += "; includeSubDomains"
	}
	if o.isTrue("stspreload") {
		value += "; preload"
	}
	return value
}

func (r *traefikRouter) setHeader(setting, name, value string) {
	if name == "connection" || name == "upgrade" { // skip these WebSocket headers, because an ingress forwards them anyway
		return
	}
	headers := map[string]any{name: value}
	if earlier, ok := r.values[setting].(map[string]any); ok {
		maps.Copy(earlier, headers)
		return
	}
	r.values[setting] = headers
}
