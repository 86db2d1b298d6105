package state

import (
	"maps"
	"slices"
	"time"
)

// Ingress publishes services of a system under host names. Since Version 9.
type Ingress struct {
	// Hosts are lower-case ASCII host names. A leading "*." matches one DNS label. The first host is the name of the ingress.
	Hosts []string `cbor:"1,keyasint" json:"hosts"`
	// Paths is sorted with the longest prefix first. Each path has all its settings, and inherits none from shorter prefixes.
	Paths []IngressPath `cbor:"2,keyasint" json:"paths"`
	TLS   IngressTLS    `cbor:"3,keyasint" json:"tls"`
	// Nodes names the nodes that serve the ingress. Empty means all managers, and the workers that Workers admits.
	Nodes []string `cbor:"4,keyasint,omitempty" json:"nodes,omitempty"`
	// TrustedProxies lists the networks of load balancers that may report the client's address, by X-Forwarded-For or ProxyProtocol.
	TrustedProxies []string `cbor:"5,keyasint,omitempty" json:"trusted_proxies,omitempty"`
	ProxyProtocol  bool     `cbor:"6,keyasint,omitempty" json:"proxy_protocol,omitempty"`

	Maintenance Maintenance `cbor:"7,keyasint,omitzero" json:"maintenance,omitzero"`

	DNS *IngressDNS `cbor:"8,keyasint,omitempty" json:"dns,omitempty"`
	// Floating lists, sorted, the floating IP addresses that are moved to a node that can serve the ingress. Since fourthRelease.
	Floating []string `cbor:"9,keyasint,omitempty" json:"floating_addresses,omitempty"`
	// Hairpin is empty in an ingress that was deployed before fourthRelease, and then counts as off.
	Hairpin Hairpin `cbor:"10,keyasint,omitempty" json:"hairpin,omitempty"`
	// ApproveHosts is the path, with any query, at which the ingress asks its service whether to serve a host that no ingress names. Since seventhRelease.
	ApproveHosts string `cbor:"11,keyasint,omitempty" json:"approve_hosts,omitempty"`
	// Workers counts only if Nodes is empty. Since eighthRelease.
	Workers IngressWorkers `cbor:"12,keyasint,omitempty" json:"workers,omitzero"`
}

// IngressWorkers keeps an ingress away from the workers on which its services may not run. The zero value admits all workers. It lists those that are
// admitted, so that a worker which joins later gets no key before a plan has judged it.
type IngressWorkers struct {
	AreLimited bool     `cbor:"1,keyasint,omitempty" json:"limited,omitempty"`
	IDs        []string `cbor:"2,keyasint,omitempty" json:"ids,omitempty"`
}

// IngressPath says what happens to the requests below a prefix. It has Backends, an Upstream or a Redirect.
type IngressPath struct {
	Prefix      string           `cbor:"1,keyasint" json:"prefix"` // the URL path prefix: "/", or whole segments without a final slash
	StripPrefix bool             `cbor:"2,keyasint,omitempty" json:"strip_prefix,omitempty"`
	Backends    []IngressBackend `cbor:"3,keyasint,omitempty" json:"backends,omitempty"`
	Protocol    UpstreamProtocol `cbor:"4,keyasint,omitempty" json:"protocol,omitempty"`
	// Redirect is the target URL or path of a redirect. The part of the request path after Prefix is appended to it.
	Redirect       string            `cbor:"5,keyasint,omitempty" json:"redirect,omitempty"`
	RedirectStatus int               `cbor:"6,keyasint,omitempty" json:"redirect_status,omitempty"`
	Allow          []string          `cbor:"7,keyasint,omitempty" json:"allow,omitempty"`      // client networks that may connect; empty means all
	BasicAuth      map[string]string `cbor:"8,keyasint,omitempty" json:"basic_auth,omitempty"` // maps a user name to the secret that has the password
	Headers        map[string]string `cbor:"9,keyasint,omitempty" json:"headers,omitempty"`    // response headers to set; an empty value removes the header, and a value may have a SecretPlaceholder
	MaxBody        int64             `cbor:"10,keyasint,omitempty" json:"max_body,omitempty"`  // the largest request body in bytes; 0 means no limit
	IdleTimeout    time.Duration     `cbor:"11,keyasint,omitempty" json:"idle_timeout,omitempty"`

	// The following fields were added in fourthRelease.

	Exact          bool              `cbor:"12,keyasint,omitempty" json:"exact,omitempty"` // Prefix must match the whole path, and may end with a slash
	Affinity       Affinity          `cbor:"13,keyasint,omitempty" json:"affinity,omitempty"`
	Compress       bool              `cbor:"14,keyasint,omitempty" json:"compress,omitempty"`
	BufferRequests int64             `cbor:"15,keyasint,omitempty" json:"buffer_requests,omitempty"` // the largest chunked request body to buffer, in bytes; 0 streams request bodies without buffering
	RequestHeaders map[string]string `cbor:"16,keyasint,omitempty" json:"request_headers,omitempty"` // like Headers, for requests
	Auth           *ForwardAuth      `cbor:"17,keyasint,omitempty" json:"forward_auth,omitempty"`
	Files          *IngressFiles     `cbor:"18,keyasint,omitempty" json:"files,omitempty"`    // static files to serve from the package that is the only backend
	Upstream       string            `cbor:"19,keyasint,omitempty" json:"upstream,omitempty"` // HOST:PORT of a server outside the system
	UpstreamTLS    *UpstreamTLS      `cbor:"20,keyasint,omitempty" json:"upstream_tls,omitempty"`

	// The following fields were added in fifthRelease.

	BufferUploads bool `cbor:"21,keyasint,omitempty" json:"buffer_uploads,omitempty"` // forward a request only after its whole body has arrived
	MaxRequests   int  `cbor:"22,keyasint,omitempty" json:"max_requests,omitempty"`   // limit of concurrent requests per instance; 0 means no limit

	// TextPrefix says that Prefix is compared as text: it may end inside a segment, or with a slash. Since seventhRelease.
	TextPrefix bool `cbor:"23,keyasint,omitempty" json:"text_prefix,omitempty"`
	// RedirectRules are tried in order. With OnlyRedirects, the path has no other destination. Since seventhRelease.
	RedirectRules []RedirectRule `cbor:"24,keyasint,omitempty" json:"redirect_rules,omitempty"`
	OnlyRedirects bool           `cbor:"25,keyasint,omitempty" json:"only_redirects,omitempty"`
}

// IngressBackend is a port of a service, with its share of the requests.
type IngressBackend struct {
	Service string `cbor:"1,keyasint" json:"service"`
	Port    string `cbor:"2,keyasint" json:"port"`   // empty if the backend is a package of static files
	Weight  int    `cbor:"3,keyasint" json:"weight"` // the backend's relative share of the requests; at least 1
}

// UpstreamProtocol is the protocol with which the ingress forwards requests to a service.
type UpstreamProtocol string

// The protocols with which the ingress can forward requests to a service.
const (
	UpstreamHTTP  UpstreamProtocol = "http"
	UpstreamH2C   UpstreamProtocol = "h2c"   // HTTP/2 without TLS, which gRPC needs
	UpstreamHTTPS UpstreamProtocol = "https" // needs fourthRelease
)

// Maintenance is the page that an ingress shows in place of its services.
type Maintenance struct {
	On    bool     `cbor:"1,keyasint,omitempty" json:"on,omitempty"`
	Page  string   `cbor:"2,keyasint,omitempty" json:"page,omitempty"` // the page's HTML; empty selects the built-in page
	Allow []string `cbor:"3,keyasint" json:"allow,omitempty"`          // client networks that bypass the page and still reach the services
}

// TLSMode says where the certificates of an ingress come from.
type TLSMode string

// The sources of an ingress's TLS certificates.
const (
	TLSAuto  TLSMode = "auto"  // certificates come from an ACME CA
	TLSLocal TLSMode = "local" // certificates come from the cluster's local CA
	TLSOwn   TLSMode = "own"   // the user supplies the certificate and key as secrets
	TLSOff   TLSMode = "off"   // plain HTTP
)

// IngressTLS says how an ingress gets its certificates.
type IngressTLS struct {
	Mode TLSMode `cbor:"1,keyasint" json:"mode"`
	// Certificate and Key name the secrets that contain the PEM certificate and key in the mode TLSOwn.
	Certificate string `cbor:"2,keyasint,omitempty" json:"certificate,omitempty"`
	Key         string `cbor:"3,keyasint,omitempty" json:"key,omitempty"`
	// DNSHook names the hook program that writes DNS-01 challenge records. If empty, the HTTP-01 challenge is used.
	DNSHook string `cbor:"4,keyasint,omitempty" json:"dns_hook,omitempty"`
	// DNSEnv is the hook's environment. Secrets appear in it as a SecretPlaceholder, which only managers can resolve.
	DNSEnv map[string]string `cbor:"5,keyasint,omitempty" json:"dns_env,omitempty"`
}

// Name returns the name of the ingress, which is its first host name.
func (in Ingress) Name() string { return in.Hosts[0] }

// Serves reports whether the node answers requests for an ingress of a system, and so receives its TLS keys and passwords.
func (n Node) Serves(system string, in Ingress) bool {
	if n.Removed || !n.Accepts(system) {
		return false
	}
	if len(in.Nodes) > 0 {
		return slices.Contains(in.Nodes, n.Name)
	}
	return n.Server || !in.Workers.AreLimited || slices.Contains(in.Workers.IDs, n.ID)
}

// Backends returns the backends of all paths, including the services that authenticate clients (ForwardAuth).
func (in Ingress) Backends() (all []IngressBackend) {
	for _, p := range in.Paths {
		all = append(all, p.Backends...)
		if p.Auth != nil && p.Auth.Service != "" {
			all = append(all, IngressBackend{Service: p.Auth.Service, Port: p.Auth.Port, Weight: 1})
		}
	}
	return all
}

// ServesFilesOf reports whether the ingress serves a package as static files.
func (in Ingress) ServesFilesOf(service string) bool {
	return slices.ContainsFunc(in.Paths, func(p IngressPath) bool {
		return p.Files != nil && len(p.Backends) > 0 && p.Backends[0].Service == service
	})
}

// requestSecrets returns the secrets in passwords and headers, which the nodes that serve the ingress need. TLS secrets are read only by the leader.
func (in Ingress) requestSecrets() (names []string) {
	for _, p := range in.Paths {
		names = slices.AppendSeq(names, maps.Values(p.BasicAuth))
		for _, headers := range []map[string]string{p.Headers, p.RequestHeaders} {
			for _, value := range headers {
				names = append(names, SecretsIn(value)...)
			}
		}
	}
	return names
}

// Secrets returns the sorted names of the secrets that the ingress uses.
func (in Ingress) Secrets() []string {
	names := in.requestSecrets()
	if in.TLS.Mode == TLSOwn {
		names = append(names, in.TLS.Certificate, in.TLS.Key)
	}
	for _, text := range in.TLS.DNSEnv {
		names = append(names, SecretsIn(text)...)
	}
	if in.DNS != nil {
		names = append(names, in.DNS.Provider.Secrets()...)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// HasPasswords reports whether any path of the ingress requires basic authentication.
func (in Ingress) HasPasswords() bool {
	return slices.ContainsFunc(in.Paths, func(p IngressPath) bool { return len(p.BasicAuth) > 0 })
}

// IngressesUsing returns the sorted names of the system's ingresses that use a secret.
func (sys System) IngressesUsing(secret string) (names []string) {
	for _, in := range sys.AllIngresses() {
		if slices.Contains(in.Secrets(), secret) {
			names = append(names, in.Name())
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// UnsealedIngressSecrets returns the secrets in passwords and headers that are not yet encrypted for a node that serves the ingress. See UnsealedSecrets.
func UnsealedIngressSecrets(s *State) (missing []SecretSeal) {
	for _, sys := range s.Systems.All() {
		users := map[string][]Ingress{}
		for _, in := range sys.AllIngresses() {
			for _, name := range in.requestSecrets() {
				users[name] = append(users[name], in)
			}
		}
		for _, name := range SortedKeys(users) {
			v := s.Secrets.At(SecretKey(sys.Name, name)).Newest()
			for id, n := range s.Nodes.Refs("") {
				if v.Box != nil && v.Readers[id] == nil && slices.ContainsFunc(users[name], func(in Ingress) bool { return n.Serves(sys.Name, in) }) {
					missing = append(missing, SecretSeal{System: sys.Name, Name: name, Number: v.Number, Node: id})
				}
			}
		}
	}
	return missing
}

// IngressSecret returns the newest version of a secret that a node can decrypt. An ingress thus uses a new value without a deployment.
func (s *State) IngressSecret(system, name, node string) (SecretVersion, bool) {
	for _, v := range slices.Backward(s.Secrets.At(SecretKey(system, name)).Versions) {
		if v.Box != nil && v.Readers[node] != nil {
			return v, true
		}
	}
	return SecretVersion{}, false
}
