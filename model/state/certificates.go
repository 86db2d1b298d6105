package state

import "time"

// CertificateSource says where the certificate of a host comes from.
type CertificateSource string

// Values of CertificateSource.
const (
	FromACME    CertificateSource = "acme"
	FromLocalCA CertificateSource = "local"
	FromSecrets CertificateSource = "secret"
)

// Certificate is what the cluster has for one host of the ingress, and how far it is with the next one.
type Certificate struct {
	Host string `cbor:"1,keyasint"`
	// Revision is the log index of the last change. A change must name it.
	Revision uint64 `cbor:"2,keyasint"`
	System   string `cbor:"3,keyasint"` // the last one that had the host

	Issued    IssuedCertificate  `cbor:"4,keyasint,omitzero"`
	Order     CertificateOrder   `cbor:"5,keyasint,omitzero"`
	Challenge ACMEChallenge      `cbor:"6,keyasint,omitzero"` // outlives its order until it is cleaned up
	Failure   CertificateFailure `cbor:"7,keyasint,omitzero"`
	DNS       DNSFinding         `cbor:"8,keyasint,omitzero"`

	Requested bool      `cbor:"9,keyasint,omitempty"` // a person wants an attempt now
	Unused    time.Time `cbor:"10,keyasint,omitzero"` // since when no system has the host
	// Refusals and Issues are the latest times at which the CA refused and issued, oldest first. CAs limit both.
	Refusals []time.Time `cbor:"11,keyasint,omitempty"`
	Issues   []time.Time `cbor:"12,keyasint,omitempty"`
}

// IssuedCertificate is a certificate with its key.
type IssuedCertificate struct {
	Source CertificateSource `cbor:"1,keyasint"`
	// Origin is the CA's directory, or stands for the local CA or the versions of the secrets.
	Origin    string    `cbor:"2,keyasint"`
	Chain     string    `cbor:"3,keyasint"` // PEM
	Key       []byte    `cbor:"4,keyasint"` // encrypted for managers
	Issuer    string    `cbor:"5,keyasint"`
	Serial    string    `cbor:"6,keyasint"`
	NotBefore time.Time `cbor:"7,keyasint"`
	NotAfter  time.Time `cbor:"8,keyasint"`
	At        time.Time `cbor:"9,keyasint"`           // when the cluster got it
	RenewAt   time.Time `cbor:"10,keyasint,omitzero"` // zero: only a person can renew it
	AskAt     time.Time `cbor:"11,keyasint,omitzero"` // when to ask the CA for RenewAt again; zero = never
}

// CertificateOrder is an order that any leader can finish.
type CertificateOrder struct {
	Account string `cbor:"1,keyasint"`           // URL; "" = there is no order
	Key     []byte `cbor:"2,keyasint"`           // of the future certificate, encrypted for managers
	URL     string `cbor:"3,keyasint,omitempty"` // "" = the CA may or may not have the order
}

// ACMEChallenge is the proof that the CA looks for. It is no secret.
type ACMEChallenge struct {
	Token  string `cbor:"1,keyasint,omitempty"` // for HTTP-01
	Record string `cbor:"2,keyasint,omitempty"` // for DNS-01: the name of the TXT record
	Answer string `cbor:"3,keyasint"`
	// Hook and Env are as in IngressTLS. The ingress may be gone before the record is.
	Hook string            `cbor:"4,keyasint,omitempty"`
	Env  map[string]string `cbor:"5,keyasint"`
	// Provider stands in their place if it is no hook. Since AddressVersion.
	Provider *DNSProvider `cbor:"6,keyasint,omitempty"`
}

// DNSChallenge returns the challenge for DNS-01 whose record a provider writes.
func DNSChallenge(record, answer string, by DNSProvider) ACMEChallenge {
	if by.Kind == DNSByHook {
		return ACMEChallenge{Record: record, Answer: answer, Hook: by.Hook, Env: by.Env}
	}
	return ACMEChallenge{Record: record, Answer: answer, Provider: &by}
}

// Writer returns the provider that writes the record.
func (c ACMEChallenge) Writer() DNSProvider {
	if c.Provider != nil {
		return *c.Provider
	}
	return DNSProvider{Kind: DNSByHook, Hook: c.Hook, Env: c.Env}
}

// CertificateFailure says why the last attempt failed. It is zero if that succeeded.
type CertificateFailure struct {
	Reason  string    `cbor:"1,keyasint"`
	Since   time.Time `cbor:"2,keyasint"`
	Count   int       `cbor:"3,keyasint"`
	Origin  string    `cbor:"4,keyasint"`          // as in IssuedCertificate
	Inputs  string    `cbor:"5,keyasint"`          // a digest of the settings and secrets that were tried
	RetryAt time.Time `cbor:"6,keyasint,omitzero"` // zero: waiting does not help
	// RetryAfter is the CA's word. Not even a person's request comes before it.
	RetryAfter time.Time `cbor:"7,keyasint,omitzero"`
}

// DNSFinding says why a host's name does not seem to lead to the cluster.
type DNSFinding struct {
	Fault string    `cbor:"1,keyasint,omitempty"`
	Since time.Time `cbor:"2,keyasint,omitzero"`
	// Harmless is a Fault in spite of which the CA has issued, as it does behind NAT.
	Harmless string `cbor:"3,keyasint,omitempty"`
}

// Wrong reports whether there is a fault that counts.
func (d DNSFinding) Wrong() bool { return d.Fault != "" && d.Fault != d.Harmless }

// Issuers has what the cluster needs to get certificates.
type Issuers struct {
	Settings ACMESettings `cbor:"1,keyasint,omitzero"`
	Account  ACMEAccount  `cbor:"2,keyasint,omitzero"`
	Local    LocalCA      `cbor:"3,keyasint,omitzero"`
}

// ACMESettings are an admin's choices. The zero value stands for the defaults.
type ACMESettings struct {
	Revision  uint64 `cbor:"1,keyasint"` // as in Certificate
	Directory string `cbor:"2,keyasint,omitempty"`
	Roots     string `cbor:"3,keyasint,omitempty"` // PEM, for the connection to the directory
	Email     string `cbor:"4,keyasint,omitempty"`
	Resolver  string `cbor:"5,keyasint,omitempty"` // IP:PORT
	EABKeyID  string `cbor:"6,keyasint,omitempty"`
	EABKey    []byte `cbor:"7,keyasint"` // encrypted for managers

	Hooks map[string]DNSHook `cbor:"8,keyasint"` // by name
}

// DNSHook is a program on the managers that writes DNS records.
type DNSHook struct {
	Command []string `cbor:"1,keyasint"`
	User    string   `cbor:"2,keyasint,omitempty"`
	// Env names the variables that a model may set. Others, such as BASH_ENV, would let a deployer run code.
	Env     []string      `cbor:"3,keyasint,omitempty"`
	Systems []string      `cbor:"4,keyasint,omitempty"` // that may use it; none = all
	Wait    time.Duration `cbor:"5,keyasint"`           // for a record to reach all name servers
}

// ACMEAccount is the cluster's account at a CA.
type ACMEAccount struct {
	Revision  uint64 `cbor:"1,keyasint"` // as in Certificate
	Directory string `cbor:"2,keyasint"`
	Key       []byte `cbor:"3,keyasint"`           // encrypted for managers
	URL       string `cbor:"4,keyasint,omitempty"` // "" = not registered yet
	Email     string `cbor:"5,keyasint,omitempty"`
}

// LocalCA signs for names that no public CA serves. No node trusts it.
type LocalCA struct {
	Revision uint64 `cbor:"1,keyasint"` // as in Certificate
	Root     string `cbor:"2,keyasint"` // PEM
	Key      []byte `cbor:"3,keyasint"` // encrypted for managers
}

// SetIssuers replaces the given parts of Issuers, unless one has another Revision by now.
type SetIssuers struct {
	Settings *ACMESettings `cbor:"1,keyasint,omitempty"`
	Account  *ACMEAccount  `cbor:"2,keyasint,omitempty"`
	Local    *LocalCA      `cbor:"3,keyasint,omitempty"`
}

// RecordCertificate replaces or drops the record of a host, unless that has another Revision by now.
type RecordCertificate struct {
	Certificate Certificate `cbor:"1,keyasint"`
	Drop        bool        `cbor:"2,keyasint,omitempty"`
}

func (SetIssuers) command()        {}
func (RecordCertificate) command() {}

func (t *tx) setIssuers(c SetIssuers) Result {
	have := &t.s.Cluster.Issuers
	switch {
	case t.s.Version < CertificatesVersion:
		return refuse(ErrInvalid, "certificates need version %d of State", CertificatesVersion)
	case c.Settings != nil && c.Settings.Revision != have.Settings.Revision,
		c.Account != nil && c.Account.Revision != have.Account.Revision,
		c.Local != nil && c.Local.Revision != have.Local.Revision:
		return refuse(ErrStale, "the settings for certificates have changed since")
	}
	if c.Settings != nil {
		have.Settings = *c.Settings
		have.Settings.Revision = t.index
	}
	if c.Account != nil {
		have.Account = *c.Account
		have.Account.Revision = t.index
	}
	if c.Local != nil {
		have.Local = *c.Local
		have.Local.Revision = t.index
	}
	return Result{}
}

func (t *tx) recordCertificate(c RecordCertificate) Result {
	cert := c.Certificate
	switch {
	case t.s.Version < CertificatesVersion:
		return refuse(ErrInvalid, "certificates need version %d of State", CertificatesVersion)
	case cert.Host == "" || len(cert.Issued.Chain) > MaxSecret:
		return refuse(ErrInvalid, "a certificate needs a host, and has at most %d KiB", MaxSecret>>10)
	case cert.Revision != t.s.Certificates.At(cert.Host).Revision:
		return refuse(ErrStale, "the certificate of %s has changed since", cert.Host)
	case c.Drop:
		t.s.Certificates = t.s.Certificates.Delete(cert.Host)
		return Result{}
	}
	if !t.s.Certificates.Has(cert.Host) && t.s.Certificates.Len() >= MaxCertificates && !dropLongestUnused(t.s) {
		return refuse(ErrLimit, "a cluster has at most %d certificates", MaxCertificates)
	}
	if cert.Issued.Chain != "" && cert.Issued.Chain != t.s.Certificates.At(cert.Host).Issued.Chain {
		endPlain(t.s, cert.Host)
	}
	cert.Revision = t.index
	t.s.Certificates = t.s.Certificates.Set(cert.Host, cert)
	return Result{}
}

func dropLongestUnused(s *State) bool {
	var oldest *Certificate
	for _, c := range s.Certificates.Refs("") {
		if !c.Unused.IsZero() && (oldest == nil || c.Unused.Before(oldest.Unused)) {
			oldest = c
		}
	}
	if oldest != nil {
		s.Certificates = s.Certificates.Delete(oldest.Host)
	}
	return oldest != nil
}
