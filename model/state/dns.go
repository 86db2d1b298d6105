package state

import "time"

// IngressDNS has the cluster write to the DNS zones of an ingress's hosts. Since AddressVersion.
type IngressDNS struct {
	Provider DNSProvider `cbor:"1,keyasint" json:"provider"`
	// Records says that the leader keeps the hosts' A and AAAA records, with this TTL.
	Records bool          `cbor:"2,keyasint,omitempty" json:"records,omitempty"`
	TTL     time.Duration `cbor:"3,keyasint" json:"ttl"`
	// Challenge says that the provider answers DNS-01.
	Challenge bool `cbor:"4,keyasint,omitempty" json:"challenge,omitempty"`
}

// DNSProviderKind is a way to change a zone.
type DNSProviderKind string

// Values of DNSProviderKind.
const (
	DNSCloudflare DNSProviderKind = "cloudflare"
	DNSUpdate     DNSProviderKind = "rfc2136"
	DNSByHook     DNSProviderKind = "hook"
)

// DNSProvider says how to reach a zone.
type DNSProvider struct {
	Kind DNSProviderKind `cbor:"1,keyasint" json:"kind"`
	// Secret names Cloudflare's token, or the key of TSIG.
	Secret string `cbor:"2,keyasint,omitempty" json:"secret,omitempty"`
	// Server is HOST:PORT. With KeyName and Algorithm it belongs to DNSUpdate.
	Server    string `cbor:"3,keyasint,omitempty" json:"server,omitempty"`
	KeyName   string `cbor:"4,keyasint,omitempty" json:"key_name,omitempty"`
	Algorithm string `cbor:"5,keyasint,omitempty" json:"algorithm,omitempty"`
	// Hook and Env are as in IngressTLS.
	Hook string            `cbor:"6,keyasint,omitempty" json:"hook,omitempty"`
	Env  map[string]string `cbor:"7,keyasint,omitempty" json:"env,omitempty"`
}

// Secrets returns the names of the secrets that the provider needs.
func (p DNSProvider) Secrets() (names []string) {
	if p.Secret != "" {
		names = append(names, p.Secret)
	}
	for _, variable := range SortedKeys(p.Env) {
		names = append(names, SecretsIn(p.Env[variable])...)
	}
	return names
}

// KeepsRecords reports whether the leader keeps the address records of the ingress's hosts.
func (in Ingress) KeepsRecords() bool { return in.DNS != nil && in.DNS.Records }

// Challenger returns the provider that answers DNS-01 for the ingress. Without one, it returns a hook that has no name.
func (in Ingress) Challenger() (p DNSProvider, has bool) {
	if in.TLS.DNSHook == "" && in.DNS != nil && in.DNS.Challenge {
		return in.DNS.Provider, true
	}
	return DNSProvider{Kind: DNSByHook, Hook: in.TLS.DNSHook, Env: in.TLS.DNSEnv}, in.TLS.DNSHook != ""
}

// DNSRecords is what the cluster knows of the address records of a host that it keeps. A value is an IP address, or the
// target of a CNAME. Since AddressVersion.
type DNSRecords struct {
	// Revision is the log index of the last change. A change must name it.
	Revision uint64 `cbor:"1,keyasint"`
	// Own has the values that the cluster may delete, each with the id of its node, or "". A value is here before it is
	// published, and until the resolvers have forgotten it.
	Own map[string]string `cbor:"2,keyasint,omitempty"`
	// Live has the sorted values that the provider has last listed.
	Live  []string      `cbor:"3,keyasint,omitempty"`
	Fault ProviderFault `cbor:"4,keyasint,omitzero"`
}

// ProviderFault says why a provider or a hook fails. It is zero while that works.
type ProviderFault struct {
	Reason string    `cbor:"1,keyasint,omitempty"`
	Since  time.Time `cbor:"2,keyasint,omitzero"`
}

// RecordDNS replaces or drops the DNSRecords of a host, unless those have another Revision by now.
type RecordDNS struct {
	Host    string     `cbor:"1,keyasint"`
	Records DNSRecords `cbor:"2,keyasint"`
	Drop    bool       `cbor:"3,keyasint,omitempty"`
}

func (RecordDNS) command() {}

func (t *tx) recordDNS(c RecordDNS) Result {
	have, known := t.s.DNSRecords.Get(c.Host)
	switch {
	case t.s.Version < AddressVersion:
		return refuse(ErrInvalid, "every node must be upgraded first")
	case c.Records.Revision != have.Revision:
		return refuse(ErrStale, "the DNS records of %.80q have changed since", c.Host)
	case c.Drop:
		t.s.DNSRecords = t.s.DNSRecords.Delete(c.Host)
	case t.s.HostOwner(c.Host) == "":
		return refuse(ErrUnknown, "no system has the host %.80q", c.Host)
	case max(len(c.Records.Own), len(c.Records.Live)) > MaxDNSValues || !known && t.s.DNSRecords.Len() >= MaxDNSHosts:
		return refuse(ErrLimit, "the cluster keeps %d DNS records for each of %d hosts", MaxDNSValues, MaxDNSHosts)
	default:
		c.Records.Revision = t.index
		t.s.DNSRecords = t.s.DNSRecords.Set(c.Host, c.Records)
	}
	return Result{}
}
