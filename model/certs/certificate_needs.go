package certs

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"net/netip"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Special values of state.ACMESettings.Directory, the URL of the certificate authority (CA).
const (
	LetsEncrypt        = "https://acme-v02.api.letsencrypt.org/directory" // the default CA
	LetsEncryptStaging = "https://acme-staging-v02.api.letsencrypt.org/directory"
	LocalDirectory     = "local" // turns ACME off, so that the cluster's local CA signs all certificates
)

// CertificateNeed says how a host name gets its TLS certificate. It is the zero value for a host that needs no certificate.
type CertificateNeed struct {
	Host    string
	System  string
	Ingress state.Ingress
	Source  state.CertificateSource
	Origin  string // identifies the issuer, as in state.IssuedCertificate
	Inputs  string // digest of the settings and secrets that an order depends on, as in state.CertificateFailure
	// Approved says that Ingress does not name the host, but that its application has approved the host.
	Approved bool
}

// ByHTTP reports whether the CA validates the host name by connecting to it, rather than through DNS.
func (n CertificateNeed) ByHTTP() bool {
	_, byDNS := n.Ingress.Challenger()
	return n.Source == state.FromACME && !byDNS && !strings.HasPrefix(n.Host, "*.")
}

// CertificateNeeds returns the certificates that the current and pending ingresses need, by host name.
func CertificateNeeds(s *state.State) map[string]CertificateNeed {
	needs := map[string]CertificateNeed{}
	for name, sys := range s.Systems.Refs("") {
		for _, need := range append(certificateNeedsOfApprovedHosts(s, name), certificateNeedsOfIngresses(s, name, sys.AllIngresses())...) {
			if inForce, twice := needs[need.Host]; twice { // The host's current ingress chooses the certificate, but the nodes of its pending ingress already get the private key.
				inForce.Ingress = withNodesOf(s, name, inForce.Ingress, need.Ingress)
				need = inForce
			}
			needs[need.Host] = need
		}
	}
	return needs
}

// withNodesOf returns an ingress that is also served by the nodes of another one.
func withNodesOf(s *state.State, system string, in, other state.Ingress) state.Ingress {
	if len(in.Nodes) > 0 && len(other.Nodes) > 0 {
		in.Nodes = slices.Concat(in.Nodes, other.Nodes)
		return in
	}
	workers := state.IngressWorkers{AreLimited: true}
	for id, n := range s.Nodes.Refs("") {
		if !n.Server && (n.Serves(system, in) || n.Serves(system, other)) {
			workers.IDs = append(workers.IDs, id)
		}
	}
	in.Nodes, in.Workers = nil, workers
	return in
}

func certificateNeedsOfIngresses(s *state.State, system string, ingresses []state.Ingress) (needs []CertificateNeed) {
	for _, in := range ingresses {
		needs = append(needs, certificateNeedsOfHosts(s, system, in, in.Hosts)...)
	}
	return needs
}

func certificateNeedsOfHosts(s *state.State, system string, in state.Ingress, hosts []string) []CertificateNeed {
	if in.TLS.Mode == state.TLSOff {
		return nil
	}
	issuers, secrets := s.Cluster.Issuers, digestTLSSecretVersions(s, system, in.TLS)
	directory := cmp.Or(issuers.Settings.Directory, LetsEncrypt)
	from := func(source state.CertificateSource, origin string) CertificateNeed {
		n := CertificateNeed{System: system, Ingress: in, Source: source, Origin: origin, Inputs: shortDigest(source, issuers.Settings.Revision, secrets, in.TLS, in.Nodes)}
		if by, byDNS := in.Challenger(); byDNS && in.TLS.DNSHook == "" {
			n.Inputs = shortDigest(n.Inputs, ProviderInputs(s, system, by))
		}
		return n
	}
	own, local, ordered := from(state.FromSecrets, secrets), from(state.FromLocalCA, LocalOrigin(issuers.Local)), from(state.FromACME, directory)
	needs := make([]CertificateNeed, len(hosts))
	for i, host := range hosts {
		switch {
		case in.TLS.Mode == state.TLSOwn:
			needs[i] = own
		case in.TLS.Mode == state.TLSLocal || !canCAIssueFor(directory, host):
			needs[i] = local
		default:
			needs[i] = ordered
		}
		needs[i].Host = host
	}
	return needs
}

// LocalOrigin returns the Origin of the certificates that a local CA signs.
func LocalOrigin(ca state.LocalCA) string { return shortDigest(ca.Root) }

func digestTLSSecretVersions(s *state.State, system string, tls state.IngressTLS) string {
	return digestSecretVersions(s, system, append([]string{tls.Certificate, tls.Key}, state.DNSProvider{Env: tls.DNSEnv}.Secrets()...))
}

// ProviderInputs returns a digest of all settings and secrets that a user can change to repair a failing DNS provider.
func ProviderInputs(s *state.State, system string, p state.DNSProvider) string {
	return shortDigest(p, digestSecretVersions(s, system, p.Secrets()), s.Cluster.Issuers.Settings.Hooks[p.Hook])
}

func digestSecretVersions(s *state.State, system string, names []string) string {
	parts := []any{system}
	for _, name := range names {
		v := s.Secrets.At(state.SecretKey(system, name)).Newest()
		parts = append(parts, name, v.Number, v.At.Unix())
	}
	return shortDigest(parts...)
}

func shortDigest(parts ...any) string {
	return fmt.Sprintf("%.16x", sha256.Sum256(fmt.Appendln(nil, parts...)))
}

// reservedDomains cannot be registered on the internet, so a public CA issues no certificates for them.
var reservedDomains = []string{"alt", "arpa", "corp", "example", "example.com", "example.net", "example.org", "home", "internal", "intranet",
	"invalid", "lan", "local", "localdomain", "onion", "private", "test"}

// reservedNetworks are not routed on the internet, although netip does not call them private.
var reservedNetworks = []string{"100.64.0.0/10", "192.0.2.0/24", "198.18.0.0/15", "198.51.100.0/24", "203.0.113.0/24", "240.0.0.0/4", "2001:db8::/32"}

// canCAIssueFor reports whether a CA could issue a certificate for a host. Any CA other than Let's Encrypt may be private, and accept any name.
func canCAIssueFor(directory, host string) bool {
	under := func(domain string) bool { return strings.HasSuffix("."+host, "."+domain) }
	if directory == LocalDirectory || under("localhost") {
		return false
	}
	return !isLetsEncrypt(directory) || strings.Contains(strings.TrimPrefix(host, "*."), ".") && !slices.ContainsFunc(reservedDomains, under)
}

// CAMayReach reports whether a CA could connect to an address. It is false only for Let's Encrypt and an address that is not public.
func CAMayReach(directory string, address netip.Addr) bool {
	return !isLetsEncrypt(directory) || address.IsGlobalUnicast() && !address.IsPrivate() &&
		!slices.ContainsFunc(reservedNetworks, func(network string) bool { return netip.MustParsePrefix(network).Contains(address) })
}

func isLetsEncrypt(directory string) bool {
	return directory == LetsEncrypt || directory == LetsEncryptStaging
}

// DNSHookFor returns the named DNS hook, or an error if the system may not use the hook with these environment variables.
func DNSHookFor(s *state.State, system, name string, env map[string]string) (state.DNSHook, error) {
	const remedy = "see isonomia certificates hook set --help"
	hook, known := s.Cluster.Issuers.Settings.Hooks[name]
	switch {
	case name == "":
		return hook, fmt.Errorf("a wildcard certificate needs the setting dns_hook or dns: %s", remedy)
	case !known:
		return hook, fmt.Errorf("the cluster has no DNS hook %q: %s", name, remedy)
	case len(hook.Systems) > 0 && !slices.Contains(hook.Systems, system):
		return hook, fmt.Errorf("system %s may not use the DNS hook %s: %s", system, name, remedy)
	}
	for _, variable := range state.SortedKeys(env) {
		if !slices.Contains(hook.Env, variable) {
			return hook, fmt.Errorf("the DNS hook %s does not accept the variable %s: %s", name, variable, remedy)
		}
	}
	return hook, nil
}

// IssuerNotes tell a person who deploys ingresses where new certificates will come from.
func IssuerNotes(s *state.State, system string, ingresses []state.Ingress) []string {
	return describeHosts(s, system, ingresses, issuerNoteForHost)
}

// IssuerWarnings name the hosts for which no certificate can be ordered.
func IssuerWarnings(s *state.State, system string, ingresses []state.Ingress) []string {
	return describeHosts(s, system, ingresses, issuerWarningForHost)
}

func describeHosts(s *state.State, system string, ingresses []state.Ingress, describe func(*state.State, CertificateNeed) string) (notes []string) {
	hosts := map[string][]string{} // host names, by the text of their note
	for _, n := range certificateNeedsOfIngresses(s, system, ingresses) {
		if note := describe(s, n); note != "" {
			hosts[note] = append(hosts[note], n.Host)
		}
	}
	for _, note := range state.SortedKeys(hosts) {
		notes = append(notes, strings.Join(hosts[note], ", ")+": "+note)
	}
	return notes
}

func issuerWarningForHost(s *state.State, n CertificateNeed) string {
	if by, _ := n.Ingress.Challenger(); n.Source == state.FromACME && !n.ByHTTP() && by.Kind == state.DNSByHook {
		if _, err := DNSHookFor(s, n.System, by.Hook, by.Env); err != nil {
			return "no certificate can be ordered, because " + err.Error()
		}
	}
	return ""
}

func issuerNoteForHost(s *state.State, n CertificateNeed) string {
	switch {
	case s.Certificates.At(n.Host).Issued.Origin == n.Origin, issuerWarningForHost(s, n) != "":
	case isLetsEncrypt(n.Origin):
		return "the certificate comes from Let's Encrypt, which publishes the host name in public logs. By deploying you accept its terms: https://letsencrypt.org/repository/"
	case n.Source == state.FromLocalCA && n.Ingress.TLS.Mode != state.TLSLocal:
		return "the certificate comes from the cluster's local CA, so clients must be configured to trust that CA. To get its root certificate: isonomia certificates root"
	}
	return ""
}
