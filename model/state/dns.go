package state

import "time"

// IngressDNS configures how the cluster updates the DNS zones of an ingress's host names. Since fourthRelease.
type IngressDNS struct {
	Provider DNSProvider `cbor:"1,keyasint" json:"provider"`
	// Records makes the leader maintain the A and AAAA records of the host names, with the given TTL.
	Records bool          `cbor:"2,keyasint,omitempty" json:"records,omitempty"`
	TTL     time.Duration `cbor:"3,keyasint" json:"ttl"`
	// Challenge makes the cluster answer ACME DNS-01 challenges through Provider.
	Challenge bool `cbor:"4,keyasint,omitempty" json:"challenge,omitempty"`
}

// DNSProviderKind is the API or protocol through which a DNS zone is updated.
type DNSProviderKind string

// The ways to update a DNS zone: Cloudflare's API, dynamic updates (RFC 2136), or a hook program.
const (
	DNSCloudflare DNSProviderKind = "cloudflare"
	DNSUpdate     DNSProviderKind = "rfc2136"
	DNSByHook     DNSProviderKind = "hook"
)

// DNSProvider has the settings and credentials for updating a DNS zone.
type DNSProvider struct {
	Kind DNSProviderKind `cbor:"1,keyasint" json:"kind"`
	// Secret names the secret that contains the Cloudflare token or the TSIG key.
	Secret string `cbor:"2,keyasint,omitempty" json:"secret,omitempty"`
	// Server is the name server's HOST:PORT. Server, KeyName and Algorithm apply only to the kind DNSUpdate.
	Server    string `cbor:"3,keyasint,omitempty" json:"server,omitempty"`
	KeyName   string `cbor:"4,keyasint,omitempty" json:"key_name,omitempty"`
	Algorithm string `cbor:"5,keyasint,omitempty" json:"algorithm,omitempty"`
	// Hook and Env have the same meaning as IngressTLS.DNSHook and IngressTLS.DNSEnv.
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

// KeepsRecords reports whether the leader maintains the A and AAAA records of the ingress's host names.
func (in Ingress) KeepsRecords() bool { return in.DNS != nil && in.DNS.Records }

// Challenger returns the DNS provider that answers DNS-01 challenges for the ingress. If there is none, it returns an unnamed hook and false.
func (in Ingress) Challenger() (p DNSProvider, has bool) {
	if in.TLS.DNSHook == "" && in.DNS != nil && in.DNS.Challenge {
		return in.DNS.Provider, true
	}
	return DNSProvider{Kind: DNSByHook, Hook: in.TLS.DNSHook, Env: in.TLS.DNSEnv}, in.TLS.DNSHook != ""
}

// DNSRecords tracks the DNS address records of a host name that the cluster manages. Each value is an IP address or a CNAME target. Since
// fourthRelease.
type DNSRecords struct {
	// Revision is the log index of the last change. An update is refused unless it carries the current revision.
	Revision uint64 `cbor:"1,keyasint"`
	// Own maps each record value that the cluster may delete to the id of its node, or "". A value is added before it is published, and stays until
	// it has expired from resolver caches.
	Own map[string]string `cbor:"2,keyasint,omitempty"`
	// Live has the sorted record values that the DNS provider last listed.
	Live  []string      `cbor:"3,keyasint,omitempty"`
	Fault ProviderFault `cbor:"4,keyasint,omitzero"`
}

// ProviderFault says why calls to a DNS provider or a hook program fail. It is zero while they succeed.
type ProviderFault struct {
	Reason string    `cbor:"1,keyasint,omitempty"`
	Since  time.Time `cbor:"2,keyasint,omitzero"`
}

// RecordDNS is the command that stores or deletes a host's DNSRecords. It is refused if the stored Revision has changed.
type RecordDNS struct {
	Host    string     `cbor:"1,keyasint"`
	Records DNSRecords `cbor:"2,keyasint"`
	Drop    bool       `cbor:"3,keyasint,omitempty"`
}

func (RecordDNS) command() {}

func (t *tx) recordDNS(c RecordDNS) Result {
	have, known := t.s.DNSRecords.Get(c.Host)
	switch {
	case t.s.Version < fourthRelease:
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
