package state

import (
	"maps"
	"slices"
	"time"
)

// Ingress publishes services of a system under host names. Since Version 9.
type Ingress struct {
	// Hosts are in lower case and in ASCII, and may begin with "*." for one label. The first one names the ingress.
	Hosts []string `cbor:"1,keyasint" json:"hosts"`
	// Paths has the longest prefix first. Each is complete: it inherits nothing.
	Paths []IngressPath `cbor:"2,keyasint" json:"paths"`
	TLS   IngressTLS    `cbor:"3,keyasint" json:"tls"`
	// Nodes has the names of the nodes that serve it; none = all.
	Nodes []string `cbor:"4,keyasint,omitempty" json:"nodes,omitempty"`
	// TrustedProxies are the networks of balancers that may name the client: by X-Forwarded-For or, with ProxyProtocol, by that.
	TrustedProxies []string `cbor:"5,keyasint,omitempty" json:"trusted_proxies,omitempty"`
	ProxyProtocol  bool     `cbor:"6,keyasint,omitempty" json:"proxy_protocol,omitempty"`

	Maintenance Maintenance `cbor:"7,keyasint,omitzero" json:"maintenance,omitzero"`

	DNS *IngressDNS `cbor:"8,keyasint,omitempty" json:"dns,omitempty"`
	// Floating has the sorted addresses that follow a node which can serve it. Since AddressVersion.
	Floating []string `cbor:"9,keyasint,omitempty" json:"floating_addresses,omitempty"`
	// Hairpin is empty in an ingress that was deployed before ProxyOptionsVersion, and then counts as off.
	Hairpin Hairpin `cbor:"10,keyasint,omitempty" json:"hairpin,omitempty"`
}

// IngressPath says what happens to the requests below a prefix. It has Backends, an Upstream or a Redirect.
type IngressPath struct {
	Prefix      string           `cbor:"1,keyasint" json:"prefix"` // "/", or whole segments without a final slash
	StripPrefix bool             `cbor:"2,keyasint,omitempty" json:"strip_prefix,omitempty"`
	Backends    []IngressBackend `cbor:"3,keyasint,omitempty" json:"backends,omitempty"`
	Protocol    UpstreamProtocol `cbor:"4,keyasint,omitempty" json:"protocol,omitempty"`
	// Redirect is a URL or a path. What follows Prefix in the request is appended to it.
	Redirect       string            `cbor:"5,keyasint,omitempty" json:"redirect,omitempty"`
	RedirectStatus int               `cbor:"6,keyasint,omitempty" json:"redirect_status,omitempty"`
	Allow          []string          `cbor:"7,keyasint,omitempty" json:"allow,omitempty"`      // networks of clients; none = all
	BasicAuth      map[string]string `cbor:"8,keyasint,omitempty" json:"basic_auth,omitempty"` // user -> name of the secret
	Headers        map[string]string `cbor:"9,keyasint,omitempty" json:"headers,omitempty"`    // of responses; "" removes one
	MaxBody        int64             `cbor:"10,keyasint,omitempty" json:"max_body,omitempty"`  // bytes; 0 = no limit
	IdleTimeout    time.Duration     `cbor:"11,keyasint,omitempty" json:"idle_timeout,omitempty"`

	// The rest is there since ProxyOptionsVersion.

	Exact          bool              `cbor:"12,keyasint,omitempty" json:"exact,omitempty"` // Prefix is the whole path, and may end with a slash
	Affinity       Affinity          `cbor:"13,keyasint,omitempty" json:"affinity,omitempty"`
	Compress       bool              `cbor:"14,keyasint,omitempty" json:"compress,omitempty"`
	BufferRequests int64             `cbor:"15,keyasint,omitempty" json:"buffer_requests,omitempty"` // bytes; 0 = bodies are streamed
	RequestHeaders map[string]string `cbor:"16,keyasint,omitempty" json:"request_headers,omitempty"` // "" removes one
	Auth           *ForwardAuth      `cbor:"17,keyasint,omitempty" json:"forward_auth,omitempty"`
	Files          *IngressFiles     `cbor:"18,keyasint,omitempty" json:"files,omitempty"`    // of the package that is the only backend
	Upstream       string            `cbor:"19,keyasint,omitempty" json:"upstream,omitempty"` // HOST:PORT of a server outside the system
	UpstreamTLS    *UpstreamTLS      `cbor:"20,keyasint,omitempty" json:"upstream_tls,omitempty"`

	// The rest is there since ApplicationVersion.

	BufferUploads bool `cbor:"21,keyasint,omitempty" json:"buffer_uploads,omitempty"` // the service gets a request once its body has arrived
	MaxRequests   int  `cbor:"22,keyasint,omitempty" json:"max_requests,omitempty"`   // in progress at one instance; 0 = no limit
}

// IngressBackend is a port of a service, with its share of the requests.
type IngressBackend struct {
	Service string `cbor:"1,keyasint" json:"service"`
	Port    string `cbor:"2,keyasint" json:"port"`   // "" for a package, whose files are served
	Weight  int    `cbor:"3,keyasint" json:"weight"` // at least 1
}

// UpstreamProtocol is what the ingress speaks to a service.
type UpstreamProtocol string

// Upstream protocols.
const (
	UpstreamHTTP  UpstreamProtocol = "http"
	UpstreamH2C   UpstreamProtocol = "h2c"   // HTTP/2 without TLS, which gRPC needs
	UpstreamHTTPS UpstreamProtocol = "https" // since ProxyOptionsVersion
)

// Maintenance is the page that an ingress shows in place of its services.
type Maintenance struct {
	On    bool     `cbor:"1,keyasint,omitempty" json:"on,omitempty"`
	Page  string   `cbor:"2,keyasint,omitempty" json:"page,omitempty"` // HTML; "" = the built-in page
	Allow []string `cbor:"3,keyasint" json:"allow,omitempty"`          // networks that still reach the services
}

// TLSMode says where the certificates of an ingress come from.
type TLSMode string

// TLS modes.
const (
	TLSAuto  TLSMode = "auto"  // ACME
	TLSLocal TLSMode = "local" // the cluster's local CA
	TLSOwn   TLSMode = "own"   // secrets
	TLSOff   TLSMode = "off"   // plain HTTP
)

// IngressTLS says how an ingress gets its certificates.
type IngressTLS struct {
	Mode TLSMode `cbor:"1,keyasint" json:"mode"`
	// Certificate and Key name the secrets of TLSOwn, which hold PEM.
	Certificate string `cbor:"2,keyasint,omitempty" json:"certificate,omitempty"`
	Key         string `cbor:"3,keyasint,omitempty" json:"key,omitempty"`
	// DNSHook names the hook that writes the records of DNS-01; "" = HTTP-01.
	DNSHook string `cbor:"4,keyasint,omitempty" json:"dns_hook,omitempty"`
	// DNSEnv is the hook's environment. SecretPlaceholder stands for secrets, which only managers get.
	DNSEnv map[string]string `cbor:"5,keyasint,omitempty" json:"dns_env,omitempty"`
}

// Name returns the first host.
func (in Ingress) Name() string { return in.Hosts[0] }

// Serves reports whether the node answers requests for an ingress of a system, and so receives its TLS keys and passwords.
func (n Node) Serves(system string, in Ingress) bool {
	return !n.Removed && n.Accepts(system) && (len(in.Nodes) == 0 || slices.Contains(in.Nodes, n.Name))
}

// ServedBy reports whether a node answers requests for the ingress.
//
// Deprecated: An ingress does not know its system, so the result is always false for a dedicated worker. Use Node.Serves.
func (in Ingress) ServedBy(n Node) bool { return n.Serves("", in) }

// Backends returns the backends of all paths, and the services that authenticate their visitors.
func (in Ingress) Backends() (all []IngressBackend) {
	for _, p := range in.Paths {
		all = append(all, p.Backends...)
		if p.Auth != nil && p.Auth.Service != "" {
			all = append(all, IngressBackend{Service: p.Auth.Service, Port: p.Auth.Port, Weight: 1})
		}
	}
	return all
}

// servingSecrets returns the secrets that the serving nodes need. Those of TLS are for the leader.
func (in Ingress) servingSecrets() (names []string) {
	for _, p := range in.Paths {
		names = slices.AppendSeq(names, maps.Values(p.BasicAuth))
	}
	return names
}

// Secrets returns the sorted names of the secrets that the ingress uses.
func (in Ingress) Secrets() []string {
	names := in.servingSecrets()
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

// HasPasswords reports whether a path of the ingress asks for one.
func (in Ingress) HasPasswords() bool { return len(in.servingSecrets()) > 0 }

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

// UnsealedIngressSecrets is UnsealedSecrets for the nodes that serve ingresses.
func UnsealedIngressSecrets(s *State) (missing []SecretSeal) {
	for _, sys := range s.Systems.All() {
		users := map[string][]Ingress{}
		for _, in := range sys.AllIngresses() {
			for _, name := range in.servingSecrets() {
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

// IngressSecret returns the newest version of a secret that a node can read. A new value needs no deployment.
func (s *State) IngressSecret(system, name, node string) (SecretVersion, bool) {
	for _, v := range slices.Backward(s.Secrets.At(SecretKey(system, name)).Versions) {
		if v.Box != nil && v.Readers[node] != nil {
			return v, true
		}
	}
	return SecretVersion{}, false
}
