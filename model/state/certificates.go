package state

import "time"

// CertificateSource says where the certificate of a host comes from.
type CertificateSource string

// The sources of a host's TLS certificate: an ACME CA, the cluster's own CA, or secrets that a user supplied.
const (
	FromACME    CertificateSource = "acme"
	FromLocalCA CertificateSource = "local"
	FromSecrets CertificateSource = "secret"
)

// Certificate records the TLS certificate of one ingress host name, and the progress of obtaining the next certificate.
type Certificate struct {
	Host string `cbor:"1,keyasint"`
	// Revision is the log index of the last change. An update is refused unless it carries the current revision.
	Revision uint64 `cbor:"2,keyasint"`
	System   string `cbor:"3,keyasint"` // the system that last used the host name

	Issued    IssuedCertificate  `cbor:"4,keyasint,omitzero"`
	Order     CertificateOrder   `cbor:"5,keyasint,omitzero"`
	Challenge ACMEChallenge      `cbor:"6,keyasint,omitzero"` // the ACME challenge is kept after its order ends, until it has been cleaned up
	Failure   CertificateFailure `cbor:"7,keyasint,omitzero"`
	DNS       DNSFinding         `cbor:"8,keyasint,omitzero"`

	Requested bool      `cbor:"9,keyasint,omitempty"` // a user has asked for an immediate attempt to get a certificate
	Unused    time.Time `cbor:"10,keyasint,omitzero"` // the time since which no system uses the host name
	// Refusals and Issues are the latest times at which the CA refused or issued a certificate, oldest first. CAs rate-limit both.
	Refusals []time.Time `cbor:"11,keyasint,omitempty"`
	Issues   []time.Time `cbor:"12,keyasint,omitempty"`
	// Approved is the last recorded time at which the system's application approved the host. It is zero if an ingress names the host. Since seventhRelease.
	Approved time.Time `cbor:"13,keyasint,omitzero"`
}

// IssuedCertificate is a certificate with its key.
type IssuedCertificate struct {
	Source CertificateSource `cbor:"1,keyasint"`
	// Origin is the CA's ACME directory URL, or identifies the local CA or the versions of the secrets that supplied the certificate.
	Origin    string    `cbor:"2,keyasint"`
	Chain     string    `cbor:"3,keyasint"` // the certificate chain in PEM format
	Key       []byte    `cbor:"4,keyasint"` // private key, encrypted so that only managers can read it
	Issuer    string    `cbor:"5,keyasint"`
	Serial    string    `cbor:"6,keyasint"`
	NotBefore time.Time `cbor:"7,keyasint"`
	NotAfter  time.Time `cbor:"8,keyasint"`
	At        time.Time `cbor:"9,keyasint"`           // when the cluster received the certificate
	RenewAt   time.Time `cbor:"10,keyasint,omitzero"` // zero if the certificate cannot be renewed automatically
	AskAt     time.Time `cbor:"11,keyasint,omitzero"` // when to ask the CA again for its suggested renewal time; zero means never
	// FirstAt is, for a renewal by ACME, when the cluster received the first of the certificates that it has renewed. Since eighthRelease.
	FirstAt time.Time `cbor:"171,keyasint,omitzero" json:",omitzero"`
}

// CertificateOrder is a pending ACME order, stored so that a new leader can finish it.
type CertificateOrder struct {
	Account string `cbor:"1,keyasint"`           // URL of the ACME account; empty if there is no order
	Key     []byte `cbor:"2,keyasint"`           // private key of the future certificate, encrypted so that only managers can read it
	URL     string `cbor:"3,keyasint,omitempty"` // empty while it is unknown whether the CA has received the order
}

// ACMEChallenge is the proof of control over a host name that the CA checks. It is not secret.
type ACMEChallenge struct {
	Token  string `cbor:"1,keyasint,omitempty"` // the token of an HTTP-01 challenge
	Record string `cbor:"2,keyasint,omitempty"` // for DNS-01: the name of the TXT record
	Answer string `cbor:"3,keyasint"`
	// Hook and Env are copied from IngressTLS, because the TXT record may have to be deleted after the ingress is gone.
	Hook string            `cbor:"4,keyasint,omitempty"`
	Env  map[string]string `cbor:"5,keyasint"`
	// Provider replaces Hook and Env if a built-in DNS provider writes the record. Since fourthRelease.
	Provider *DNSProvider `cbor:"6,keyasint,omitempty"`
}

// DNSChallenge returns a DNS-01 challenge whose TXT record is to be written by the given provider.
func DNSChallenge(record, answer string, by DNSProvider) ACMEChallenge {
	if by.Kind == DNSByHook {
		return ACMEChallenge{Record: record, Answer: answer, Hook: by.Hook, Env: by.Env}
	}
	return ACMEChallenge{Record: record, Answer: answer, Provider: &by}
}

// Writer returns the DNS provider that writes the challenge's TXT record.
func (c ACMEChallenge) Writer() DNSProvider {
	if c.Provider != nil {
		return *c.Provider
	}
	return DNSProvider{Kind: DNSByHook, Hook: c.Hook, Env: c.Env}
}

// CertificateFailure says why the last attempt to get a certificate failed. It is zero if the attempt succeeded.
type CertificateFailure struct {
	Reason  string    `cbor:"1,keyasint"`
	Since   time.Time `cbor:"2,keyasint"`
	Count   int       `cbor:"3,keyasint"`
	Origin  string    `cbor:"4,keyasint"`          // the CA or secrets that were tried, as in IssuedCertificate.Origin
	Inputs  string    `cbor:"5,keyasint"`          // a digest of the settings and secrets that were tried
	RetryAt time.Time `cbor:"6,keyasint,omitzero"` // zero if retrying with the same inputs cannot succeed
	// RetryAfter is the earliest retry time that the CA allows. Even an attempt that a user requests waits for it.
	RetryAfter time.Time `cbor:"7,keyasint,omitzero"`
}

// DNSFinding says why a host name does not seem to resolve to the cluster.
type DNSFinding struct {
	Fault string    `cbor:"1,keyasint,omitempty"`
	Since time.Time `cbor:"2,keyasint,omitzero"`
	// Harmless is a Fault that did not stop the CA from issuing a certificate, as happens behind NAT.
	Harmless string `cbor:"3,keyasint,omitempty"`
}

// Wrong reports whether there is a DNS fault that is not known to be harmless.
func (d DNSFinding) Wrong() bool { return d.Fault != "" && d.Fault != d.Harmless }

// Issuers has the ACME settings, the ACME account and the local CA with which the cluster gets certificates.
type Issuers struct {
	Settings ACMESettings `cbor:"1,keyasint,omitzero"`
	Account  ACMEAccount  `cbor:"2,keyasint,omitzero"`
	Local    LocalCA      `cbor:"3,keyasint,omitzero"`
}

// ACMESettings is the ACME configuration that an admin has set. The zero value selects the defaults.
type ACMESettings struct {
	Revision  uint64 `cbor:"1,keyasint"` // log index of the last change
	Directory string `cbor:"2,keyasint,omitempty"`
	Roots     string `cbor:"3,keyasint,omitempty"` // PEM root certificates that verify the connection to Directory
	Email     string `cbor:"4,keyasint,omitempty"`
	Resolver  string `cbor:"5,keyasint,omitempty"` // the DNS resolver's address, as IP:PORT
	EABKeyID  string `cbor:"6,keyasint,omitempty"`
	EABKey    []byte `cbor:"7,keyasint"` // the key for ACME external account binding, encrypted so that only managers can read it

	Hooks map[string]DNSHook `cbor:"8,keyasint"` // the programs that write DNS records, by name
}

// DNSHook is a program on the managers that writes DNS records.
type DNSHook struct {
	Command []string `cbor:"1,keyasint"`
	User    string   `cbor:"2,keyasint,omitempty"`
	// Env lists the environment variables that a model may set for the hook. Others, such as BASH_ENV, would let a deployer run code.
	Env     []string      `cbor:"3,keyasint,omitempty"`
	Systems []string      `cbor:"4,keyasint,omitempty"` // the systems that may use the hook; empty means all
	Wait    time.Duration `cbor:"5,keyasint"`           // how long to wait for a record to reach all name servers
}

// ACMEAccount is the cluster's account at a CA.
type ACMEAccount struct {
	Revision  uint64 `cbor:"1,keyasint"` // log index of the last change
	Directory string `cbor:"2,keyasint"`
	Key       []byte `cbor:"3,keyasint"`           // private key, encrypted so that only managers can read it
	URL       string `cbor:"4,keyasint,omitempty"` // empty until the account is registered
	Email     string `cbor:"5,keyasint,omitempty"`
}

// LocalCA is the cluster's own CA, for host names that no public CA certifies. It is not in any node's trust store.
type LocalCA struct {
	Revision uint64 `cbor:"1,keyasint"` // log index of the last change
	Root     string `cbor:"2,keyasint"` // root certificate in PEM format
	Key      []byte `cbor:"3,keyasint"` // private key, encrypted so that only managers can read it
}

// SetIssuers is the command that replaces the non-nil parts of Issuers. It is refused if the stored Revision of any of them has changed.
type SetIssuers struct {
	Settings *ACMESettings `cbor:"1,keyasint,omitempty"`
	Account  *ACMEAccount  `cbor:"2,keyasint,omitempty"`
	Local    *LocalCA      `cbor:"3,keyasint,omitempty"`
}

// RecordCertificate is the command that stores or deletes a host's Certificate. It is refused if the stored Revision has changed.
type RecordCertificate struct {
	Certificate Certificate `cbor:"1,keyasint"`
	Drop        bool        `cbor:"2,keyasint,omitempty"`
}

func (SetIssuers) command()        {}
func (RecordCertificate) command() {}

func (t *tx) setCertificateIssuers(c SetIssuers) Result {
	have := &t.s.Cluster.Issuers
	switch {
	case t.s.Version < thirdRelease:
		return refuse(ErrInvalid, "certificates need version %d of State", thirdRelease)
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
	case t.s.Version < thirdRelease:
		return refuse(ErrInvalid, "certificates need version %d of State", thirdRelease)
	case cert.Host == "" || len(cert.Issued.Chain) > MaxSecret:
		return refuse(ErrInvalid, "a certificate needs a host, and has at most %d KiB", MaxSecret>>10)
	case cert.Revision != t.s.Certificates.At(cert.Host).Revision:
		return refuse(ErrStale, "the certificate of %s has changed since", cert.Host)
	case c.Drop:
		t.s.Certificates = t.s.Certificates.Delete(cert.Host)
		return Result{}
	}
	if !t.s.Certificates.Has(cert.Host) && t.s.Certificates.Len() >= MaxCertificates && !dropLongestUnusedCertificate(t.s) {
		return refuse(ErrLimit, "a cluster has at most %d certificates", MaxCertificates)
	}
	if cert.Issued.Chain != "" && cert.Issued.Chain != t.s.Certificates.At(cert.Host).Issued.Chain {
		endPlainHTTPAccess(t.s, cert.Host)
	}
	cert.Revision = t.index
	t.s.Certificates = t.s.Certificates.Set(cert.Host, cert)
	return Result{}
}

func dropLongestUnusedCertificate(s *State) bool {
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
