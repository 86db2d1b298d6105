package state

import "slices"

// ProxyOptionsVersion is the first version with the options of this file: see Ingress.HasProxyOptions.
const ProxyOptionsVersion = 16

// MaxBufferedRequest is the largest IngressPath.BufferRequests.
const MaxBufferedRequest = 128 << 20

// Affinity says what keeps a visitor with one instance; "" = nothing does.
type Affinity string

// Affinities.
const (
	AffinityCookie  Affinity = "cookie"
	AffinityAddress Affinity = "address"
)

// Hairpin says whether the services of a system reach its hosts at a node, whatever DNS says.
type Hairpin string

// The values of Hairpin.
const (
	HairpinAuto Hairpin = "auto" // if DNS leads to something that is neither a node nor a listed balancer
	HairpinOn   Hairpin = "on"
	HairpinOff  Hairpin = "off"
)

// ForwardAuth names the server that admits or refuses each request: a port of a service, or an Upstream.
type ForwardAuth struct {
	Service  string `cbor:"1,keyasint,omitempty" json:"service,omitempty"`
	Port     string `cbor:"2,keyasint,omitempty" json:"port,omitempty"`
	Upstream string `cbor:"3,keyasint,omitempty" json:"upstream,omitempty"` // HOST:PORT
	HTTPS    bool   `cbor:"4,keyasint,omitempty" json:"https,omitempty"`
	URI      string `cbor:"5,keyasint" json:"uri"` // the path that is asked, with its query
	// Headers has the canonical names of those that are copied from its answer into the request.
	Headers []string `cbor:"6,keyasint,omitempty" json:"headers,omitempty"`
}

// IngressFiles says which files of a package a path serves.
type IngressFiles struct {
	Root     string `cbor:"1,keyasint" json:"root"`                         // a directory or a file in the package; "." = all of it
	At       string `cbor:"2,keyasint" json:"at"`                           // the prefix that stands for Root; the path may be below it
	Fallback string `cbor:"3,keyasint,omitempty" json:"fallback,omitempty"` // the file in Root that stands in for missing ones
}

// UpstreamTLS says how the certificate of a server is checked.
type UpstreamTLS struct {
	Unverified bool   `cbor:"1,keyasint,omitempty" json:"unverified,omitempty"`
	CA         string `cbor:"2,keyasint,omitempty" json:"ca,omitempty"`   // PEM; "" = the roots of the node
	Name       string `cbor:"3,keyasint,omitempty" json:"name,omitempty"` // "" = that of the upstream or the service
}

// Label tells the paths of an ingress apart.
func (p IngressPath) Label() string {
	if p.Exact {
		return "exactly " + p.Prefix
	}
	return p.Prefix
}

// Upstreams returns the servers outside the system that the path needs, as HOST:PORT.
func (p IngressPath) Upstreams() (all []string) {
	if p.Upstream != "" {
		all = append(all, p.Upstream)
	}
	if p.Auth != nil && p.Auth.Upstream != "" {
		all = append(all, p.Auth.Upstream)
	}
	return all
}

// HasProxyOptions reports whether the ingress needs ProxyOptionsVersion.
func (in Ingress) HasProxyOptions() bool {
	return in.Hairpin != "" || slices.ContainsFunc(in.Paths, func(p IngressPath) bool {
		changesMessages := p.Compress || p.BufferRequests > 0 || len(p.RequestHeaders) > 0
		changesRoute := p.Exact || p.Affinity != "" || p.Files != nil || p.Upstream != "" || p.Protocol == UpstreamHTTPS
		return changesMessages || changesRoute || p.Auth != nil
	})
}
