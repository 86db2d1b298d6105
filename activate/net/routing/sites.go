package routing

import (
	"bytes"
	"crypto/sha256"
	"crypto/subtle"
	"encoding/json"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Site is the configuration of one ingress for a node's proxy. It is stored as JSON that older proxies read, so fields may only be added.
type Site struct {
	System string `json:"system"`
	// Hosts are lower-case ASCII host names. "*." matches one label, and an exact host wins over a wildcard. The first host is the site's name.
	Hosts []string      `json:"hosts"`
	TLS   state.TLSMode `json:"tls"`   // unless TLS is off, HTTP requests are redirected to HTTPS
	Paths []Path        `json:"paths"` // longest prefix first; a request that matches no path gets 404
	// Plain has the hosts that are served over plain HTTP, without a redirect, while HTTPS does not work for them on this node.
	Plain map[string]state.PlainAccess `json:"plain,omitempty"`
	// TrustedProxies may report the real client address, in X-Forwarded-For or, with ProxyProtocol, in a PROXY header.
	TrustedProxies []netip.Prefix `json:"trusted_proxies,omitempty"`
	ProxyProtocol  bool           `json:"proxy_protocol,omitempty"`
	// Maintenance makes the site answer with 503 and MaintenancePage (HTML; a built-in page if empty), except to clients in MaintenanceAllow.
	Maintenance      bool           `json:"maintenance,omitempty"`
	MaintenancePage  string         `json:"maintenance_page,omitempty"`
	MaintenanceAllow []netip.Prefix `json:"maintenance_allow,omitempty"`
	// AuthHeaders are set by the system's forward-auth servers. They are stripped from requests on every path, because services may trust them.
	AuthHeaders []string `json:"auth_headers,omitempty"`
	// ApproveHosts is the path at which the site's service approves hosts that no site names. At most one site has it.
	ApproveHosts string `json:"approve_hosts,omitempty"`
}

// Path says how to handle the requests below a URL prefix. It has one of Backends, Files, Upstream and Redirect.
type Path struct {
	Prefix      string                 `json:"prefix"` // "/", or whole segments without a final slash: /api does not match /apiary
	StripPrefix bool                   `json:"strip_prefix,omitempty"`
	Backends    []Backend              `json:"backends,omitempty"`
	Protocol    state.UpstreamProtocol `json:"protocol,omitempty"`
	// Redirect is a URL or a path, without a query. The rest of the request's path after Prefix, and its query, are appended.
	Redirect       string            `json:"redirect,omitempty"`
	RedirectStatus int               `json:"redirect_status,omitempty"`
	Allow          []netip.Prefix    `json:"allow,omitempty"`        // allowed client networks; empty allows all clients
	Users          Users             `json:"users,omitempty"`        // for basic authentication; empty means that none is required
	Headers        map[string]string `json:"headers,omitempty"`      // response headers to set, by canonical name; an empty value removes the header
	MaxBody        int64             `json:"max_body,omitempty"`     // limit of the request body in bytes; 0 means no limit
	IdleTimeout    time.Duration     `json:"idle_timeout,omitempty"` // how long a request may make no progress; 0 means the default

	// state.IngressPath documents the following fields.
	Exact          bool                 `json:"exact,omitempty"`
	TextPrefix     bool                 `json:"text_prefix,omitempty"`
	Affinity       state.Affinity       `json:"affinity,omitempty"`
	Compress       bool                 `json:"compress,omitempty"`
	BufferRequests int64                `json:"buffer_requests,omitempty"`
	RequestHeaders map[string]string    `json:"request_headers,omitempty"`
	Auth           *state.ForwardAuth   `json:"auth,omitempty"`
	Files          *state.IngressFiles  `json:"files,omitempty"`
	Upstream       string               `json:"upstream,omitempty"`
	UpstreamTLS    *state.UpstreamTLS   `json:"upstream_tls,omitempty"`
	BufferUploads  bool                 `json:"buffer_uploads,omitempty"`
	MaxRequests    int                  `json:"max_requests,omitempty"`
	RedirectRules  []state.RedirectRule `json:"redirect_rules,omitempty"`
	OnlyRedirects  bool                 `json:"only_redirects,omitempty"`

	// Packages has the tree IDs of the package versions from which the static Files can be served, best first. The node may lack any of them.
	Packages []string `json:"packages,omitempty"`
	// Forbidden means that this node's settings do not allow connecting to Upstream, or to the upstream of Auth.
	Forbidden bool `json:"forbidden,omitempty"`
	// Login, if set, is the service to ask for forward authentication, instead of the server that Auth names.
	Login *Login `json:"login,omitempty"`
}

// Login is a forward-auth service in another system that shares a network with the site's system.
type Login = serving.Login

func (p *Path) applyUpstreamPolicy(login *Login, forbidden string) {
	p.Forbidden = forbidden != ""
	if login == nil {
		return
	}
	p.Login = login
	// An older proxy that ignores Login finds no service of this name, and so denies all requests.
	p.Auth = &state.ForwardAuth{Service: p.Auth.Upstream, HTTPS: p.Auth.HTTPS, URI: p.Auth.URI, Headers: p.Auth.Headers}
}

// fillSecretHeaders puts the values of secrets into the headers. Until all are there, the path is unavailable, because a header may protect it.
func (p *Path) fillSecretHeaders(system string, secret SecretReader) {
	isComplete := true
	fill := func(headers map[string]string) map[string]string {
		filled := maps.Clone(headers)
		for header, text := range headers {
			values := map[string][]byte{}
			for _, name := range state.SecretsIn(text) {
				values[name] = secret(system, name)
				isComplete = isComplete && values[name] != nil
			}
			filled[header] = state.FillSecrets(text, values)
			isComplete = isComplete && !strings.ContainsAny(filled[header], "\r\n\x00")
		}
		return filled
	}
	if p.Headers, p.RequestHeaders = fill(p.Headers), fill(p.RequestHeaders); !isComplete {
		p.Headers, p.RequestHeaders, p.Backends, p.Packages, p.Upstream = nil, nil, nil, nil, ""
	}
}

// Backend is a service port that gets a weighted share of a path's requests.
type Backend struct {
	Target
	Weight int `json:"weight"` // the backend's relative share of the requests; at least 1
}

// Users maps each user name to the SHA-256 of the password. The hash is nil if the node cannot read that password yet.
type Users map[string][]byte

// Admit checks a password in constant time.
func (u Users) Admit(user, password string) bool {
	sum := sha256.Sum256([]byte(password))
	return subtle.ConstantTimeCompare(u[user], sum[:]) == 1
}

// SecretReader returns the value of a secret, or nil if this node cannot read it.
type SecretReader func(system, name string) []byte

// Sites returns the ingress sites that the node with the id self serves.
func Sites(s *state.State, self string, secret SecretReader) []Site {
	var sites []Site
	for _, sys := range s.Systems.All() {
		reserved := forwardAuthHeaders(sys)
		for _, in := range sys.Ingresses() {
			if !s.Nodes.At(self).Serves(sys.Name, in) {
				continue
			}
			site := Site{System: sys.Name, Hosts: in.Hosts, TLS: in.TLS.Mode, TrustedProxies: parsePrefixes(in.TrustedProxies), ProxyProtocol: in.ProxyProtocol,
				Maintenance: sys.InMaintenance(in), MaintenancePage: in.Maintenance.Page, MaintenanceAllow: parsePrefixes(in.Maintenance.Allow), AuthHeaders: reserved,
				ApproveHosts: in.ApproveHosts}
			for _, p := range in.Paths {
				path := buildSitePath(sys.Name, p, secret)
				if len(p.Upstreams()) > 0 {
					path.applyUpstreamPolicy(serving.Outward(s, s.Nodes.At(self), sys.Name, serving.NetworksOf(s, sys.Name), p))
				}
				if p.Files != nil && len(p.Backends) > 0 {
					path.Backends, path.Packages = nil, packageVersions(s.ServiceInstances(sys.Name, p.Backends[0].Service), self)
				}
				path.fillSecretHeaders(sys.Name, secret)
				site.Paths = append(site.Paths, path)
			}
			for _, host := range in.Hosts {
				site.allowPlainHTTP(host, sys.PlainAccess(host))
			}
			sites = append(sites, site)
		}
	}
	return sites
}

func forwardAuthHeaders(sys state.System) (names []string) {
	for _, in := range sys.AllIngresses() {
		for _, p := range in.Paths {
			if p.Auth != nil {
				names = append(append(names, p.Auth.Headers...), "Remote-User") // this entry keeps the list of auth headers non-empty, which makes all sites strip the common identity headers too
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// packageVersions returns the versions of a static-file package to try: installed ones first, then the newest. A drained node has no instance, but
// often still has the files.
func packageVersions(instances []state.Instance, self string) (trees []string) {
	for _, installed := range []bool{true, false} {
		for _, obsolete := range []bool{false, true} {
			for _, r := range instances {
				fits := installed == (r.Node == self && r.Phase == state.Active) && obsolete == r.Obsolete
				servable := r.Halted == "" && r.Spec.Type == types.Package && r.Spec.Package != ""
				if fits && servable && !slices.Contains(trees, r.Spec.Package) {
					trees = append(trees, r.Spec.Package)
				}
			}
		}
	}
	return trees
}

// IsPublished reports whether a service is the backend of a current or upcoming ingress.
func IsPublished(s *state.State, system, service string) bool {
	return slices.ContainsFunc(s.Systems.At(system).AllIngresses(), func(in state.Ingress) bool {
		return slices.ContainsFunc(in.Backends(), func(b state.IngressBackend) bool { return b.Service == service })
	})
}

func buildSitePath(system string, p state.IngressPath, secret SecretReader) Path {
	path := Path{Prefix: p.Prefix, StripPrefix: p.StripPrefix, Protocol: p.Protocol, Redirect: p.Redirect, RedirectStatus: p.RedirectStatus,
		Allow: parsePrefixes(p.Allow), Headers: p.Headers, MaxBody: p.MaxBody, IdleTimeout: p.IdleTimeout,
		Exact: p.Exact, TextPrefix: p.TextPrefix, Affinity: p.Affinity, Compress: p.Compress, BufferRequests: p.BufferRequests, RequestHeaders: p.RequestHeaders,
		Auth: p.Auth, Files: p.Files, Upstream: p.Upstream, UpstreamTLS: p.UpstreamTLS, BufferUploads: p.BufferUploads, MaxRequests: p.MaxRequests,
		RedirectRules: p.RedirectRules, OnlyRedirects: p.OnlyRedirects}
	for _, b := range p.Backends {
		path.Backends = append(path.Backends, Backend{Target{System: system, Service: b.Service, Port: b.Port}, b.Weight})
	}
	if len(p.BasicAuth) > 0 {
		path.Users = Users{}
	}
	for user, name := range p.BasicAuth {
		path.Users[user] = nil
		if password := bytes.TrimRight(secret(system, name), "\r\n"); len(password) > 0 {
			sum := sha256.Sum256(password)
			path.Users[user] = sum[:]
		}
	}
	return path
}

func parsePrefixes(texts []string) (prefixes []netip.Prefix) {
	for _, text := range texts {
		p, _ := netip.ParsePrefix(text) // the configuration parser has validated it, and an invalid prefix would match no address
		prefixes = append(prefixes, p)
	}
	return prefixes
}

// These types are the JSON form of a Site. A still running proxy of an earlier release ignores unknown fields. Where that would bypass access
// control, the paths are stored under a key which that proxy does not know either, so it answers with 404.

type (
	siteFields Site // Site without its JSON methods
	storedSite struct {
		siteFields
		Guarded []Path `json:"guarded_paths,omitempty"`
		AsText  []Path `json:"text_paths,omitempty"` // some have TextPrefix, or redirect rules that may keep clients from the service
	}
)

// MarshalJSON implements json.Marshaler.
func (s Site) MarshalJSON() ([]byte, error) {
	stored := storedSite{siteFields: siteFields(s)}
	precedesService := func(rule state.RedirectRule) bool { return !rule.BeforeHTTPS }
	if slices.ContainsFunc(s.Paths, func(p Path) bool { return p.TextPrefix || slices.ContainsFunc(p.RedirectRules, precedesService) }) {
		stored.Paths, stored.AsText = nil, s.Paths
	} else if len(s.AuthHeaders) > 0 || slices.ContainsFunc(s.Paths, func(p Path) bool { return p.Auth != nil || p.Exact || len(p.RequestHeaders) > 0 }) {
		stored.Paths, stored.Guarded = nil, s.Paths
	}
	return json.Marshal(stored)
}

// UnmarshalJSON implements json.Unmarshaler.
func (s *Site) UnmarshalJSON(text []byte) error {
	var stored storedSite
	err := json.Unmarshal(text, &stored)
	*s = Site(stored.siteFields)
	s.Paths = slices.Concat(s.Paths, stored.Guarded, stored.AsText)
	return err
}
