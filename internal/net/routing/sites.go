package routing

import (
	"bytes"
	"crypto/sha256"
	"crypto/subtle"
	"net/netip"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Site is an ingress as one node's proxy serves it. It is stored as JSON, so fields are only added.
type Site struct {
	System string `json:"system"`
	// Hosts are in lower case and in ASCII. "*." stands for one label, and an exact host wins. The first one names the site.
	Hosts []string      `json:"hosts"`
	TLS   state.TLSMode `json:"tls"`   // unless it is off, HTTP redirects to HTTPS
	Paths []Path        `json:"paths"` // the longest prefix first; a request that matches none gets 404
	// Plain has the hosts that are not redirected while HTTPS does not work for them on this node.
	Plain map[string]state.PlainAccess `json:"plain,omitempty"`
	// TrustedProxies may name the client: by X-Forwarded-For or, with ProxyProtocol, by a PROXY header.
	TrustedProxies []netip.Prefix `json:"trusted_proxies,omitempty"`
	ProxyProtocol  bool           `json:"proxy_protocol,omitempty"`
	// Maintenance answers with 503 and MaintenancePage (HTML; "" = the built-in one), except to clients in MaintenanceAllow.
	Maintenance      bool           `json:"maintenance,omitempty"`
	MaintenancePage  string         `json:"maintenance_page,omitempty"`
	MaintenanceAllow []netip.Prefix `json:"maintenance_allow,omitempty"`
	// AuthHeaders are those that any forward authentication of the system sets. Its services may believe them on every path.
	AuthHeaders []string `json:"auth_headers,omitempty"`
}

// Path says what happens to the requests below a prefix. It has Backends, Files, an Upstream or a Redirect.
type Path struct {
	Prefix      string                 `json:"prefix"` // "/", or whole segments without a final slash: /api does not match /apiary
	StripPrefix bool                   `json:"strip_prefix,omitempty"`
	Backends    []Backend              `json:"backends,omitempty"`
	Protocol    state.UpstreamProtocol `json:"protocol,omitempty"`
	// Redirect is a URL or a path, without a query. The rest of the request's path after Prefix, and its query, are appended.
	Redirect       string            `json:"redirect,omitempty"`
	RedirectStatus int               `json:"redirect_status,omitempty"`
	Allow          []netip.Prefix    `json:"allow,omitempty"`        // none = all clients
	Users          Users             `json:"users,omitempty"`        // none = no authentication
	Headers        map[string]string `json:"headers,omitempty"`      // set in responses, by canonical name; "" removes one
	MaxBody        int64             `json:"max_body,omitempty"`     // bytes; 0 = no limit
	IdleTimeout    time.Duration     `json:"idle_timeout,omitempty"` // the longest silence within a request; 0 = the default

	// These are as in state.IngressPath.
	Exact          bool                `json:"exact,omitempty"`
	Affinity       state.Affinity      `json:"affinity,omitempty"`
	Compress       bool                `json:"compress,omitempty"`
	BufferRequests int64               `json:"buffer_requests,omitempty"`
	RequestHeaders map[string]string   `json:"request_headers,omitempty"`
	Auth           *state.ForwardAuth  `json:"auth,omitempty"`
	Files          *state.IngressFiles `json:"files,omitempty"`
	Upstream       string              `json:"upstream,omitempty"`
	UpstreamTLS    *state.UpstreamTLS  `json:"upstream_tls,omitempty"`
	BufferUploads  bool                `json:"buffer_uploads,omitempty"`
	MaxRequests    int                 `json:"max_requests,omitempty"`

	// Packages has the tree ids of the versions of Files, the best first. The node may lack any of them.
	Packages []string `json:"packages,omitempty"`
	// Forbidden says that this node does not allow the Upstream, or that of Auth.
	Forbidden bool `json:"forbidden,omitempty"`
	// Login is asked in place of the server that Auth names.
	Login *Login `json:"login,omitempty"`
}

// Login is the service of a neighbour that admits requests.
type Login = serving.Login

func (p *Path) leadOutward(login *Login, forbidden string) {
	p.Forbidden = forbidden != ""
	if login == nil {
		return
	}
	p.Login = login
	// A proxy that does not know Login finds no such service, and admits nobody.
	p.Auth = &state.ForwardAuth{Service: p.Auth.Upstream, HTTPS: p.Auth.HTTPS, URI: p.Auth.URI, Headers: p.Auth.Headers}
}

// Backend is a Target with its share of the requests.
type Backend struct {
	Target
	Weight int `json:"weight"` // at least 1
}

// Users has the SHA-256 of each user's password. It is nil for a password that the node cannot read yet.
type Users map[string][]byte

// Admit checks a password in constant time.
func (u Users) Admit(user, password string) bool {
	sum := sha256.Sum256([]byte(password))
	return subtle.ConstantTimeCompare(u[user], sum[:]) == 1
}

// SecretReader returns the value of a secret, or nil if this node cannot read it.
type SecretReader func(system, name string) []byte

// Sites returns what the node with the id self serves.
func Sites(s *state.State, self string, secret SecretReader) []Site {
	var sites []Site
	for _, sys := range s.Systems.All() {
		reserved := authHeaders(sys)
		for _, in := range sys.Ingresses() {
			if !s.Nodes.At(self).Serves(sys.Name, in) {
				continue
			}
			site := Site{System: sys.Name, Hosts: in.Hosts, TLS: in.TLS.Mode, TrustedProxies: networks(in.TrustedProxies), ProxyProtocol: in.ProxyProtocol,
				Maintenance: sys.InMaintenance(in), MaintenancePage: in.Maintenance.Page, MaintenanceAllow: networks(in.Maintenance.Allow), AuthHeaders: reserved}
			for _, p := range in.Paths {
				path := sitePath(sys.Name, p, secret)
				if len(p.Upstreams()) > 0 {
					path.leadOutward(serving.Outward(s, s.Nodes.At(self), serving.NetworksOf(s, sys.Name), p))
				}
				if p.Files != nil && len(p.Backends) > 0 {
					path.Backends, path.Packages = nil, packageVersions(s.ServiceInstances(sys.Name, p.Backends[0].Service), self)
				}
				site.Paths = append(site.Paths, path)
			}
			for _, host := range in.Hosts {
				site.setPlain(host, sys.PlainAccess(host))
			}
			sites = append(sites, site)
		}
	}
	return sites
}

func authHeaders(sys state.System) (names []string) {
	for _, in := range sys.AllIngresses() {
		for _, p := range in.Paths {
			if p.Auth != nil {
				names = append(append(names, p.Auth.Headers...), "Remote-User") // with any name, all sites drop the usual ones too
			}
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// packageVersions prefers what is installed here, and then the newest. A drained node has no instance, but often still the files.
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

// IsPublished reports whether an ingress leads to a service, or will.
func IsPublished(s *state.State, system, service string) bool {
	return slices.ContainsFunc(s.Systems.At(system).AllIngresses(), func(in state.Ingress) bool {
		return slices.ContainsFunc(in.Backends(), func(b state.IngressBackend) bool { return b.Service == service })
	})
}

func sitePath(system string, p state.IngressPath, secret SecretReader) Path {
	path := Path{Prefix: p.Prefix, StripPrefix: p.StripPrefix, Protocol: p.Protocol, Redirect: p.Redirect, RedirectStatus: p.RedirectStatus,
		Allow: networks(p.Allow), Headers: p.Headers, MaxBody: p.MaxBody, IdleTimeout: p.IdleTimeout,
		Exact: p.Exact, Affinity: p.Affinity, Compress: p.Compress, BufferRequests: p.BufferRequests, RequestHeaders: p.RequestHeaders,
		Auth: p.Auth, Files: p.Files, Upstream: p.Upstream, UpstreamTLS: p.UpstreamTLS, BufferUploads: p.BufferUploads, MaxRequests: p.MaxRequests}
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

func networks(texts []string) (prefixes []netip.Prefix) {
	for _, text := range texts {
		p, _ := netip.ParsePrefix(text) // the parser has checked it, and an invalid prefix contains no address
		prefixes = append(prefixes, p)
	}
	return prefixes
}
