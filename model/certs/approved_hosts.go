package certs

import (
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// An approved host is one that no ingress names, but that the application behind state.Ingress.ApproveHosts has accepted. Each order for such a host
// needs a recent approval, and only a visit makes a proxy ask for one. So a certificate that nobody uses is not renewed, and no use has to be recorded.

// MaxApprovedHosts is the number of certificate records from which no further host is approved. The rest of state.MaxCertificates is kept for named hosts.
const MaxApprovedHosts = 4000

// Let's Encrypt allows an account 300 orders at once, and one more every 36 seconds. Approved hosts get less, so that named hosts can always order.
const (
	ApprovedOrderBurst    = 250
	ApprovedOrderInterval = 45 * time.Second
)

const (
	approvalValidity = 5 * time.Minute // how long after an approval an attempt to get a certificate may begin
	// The record of a host without a valid certificate is kept this long after its last approval, so that users can see why it has none.
	unorderedHostRetention = time.Hour
	failedHostRetention    = 24 * time.Hour
)

// namedHosts is the set of the hosts and wildcards that the ingresses of all systems name.
type namedHosts map[string]bool

func namedHostsIn(s *state.State) namedHosts {
	named := namedHosts{}
	for _, sys := range s.Systems.Refs("") {
		for _, in := range sys.AllIngresses() {
			for _, host := range in.Hosts {
				named[host] = true
			}
		}
	}
	return named
}

func (named namedHosts) covers(host string) bool { return named[host] || named[state.Wildcard(host)] }

// approvingIngresses returns the current and the pending ingress of a system that approve hosts, without their DNS provider, which has no access to
// the zones of those hosts.
func approvingIngresses(sys state.System) (all []state.Ingress) {
	for _, in := range sys.AllIngresses() {
		if in.ApproveHosts != "" {
			in.DNS, in.TLS = nil, state.IngressTLS{Mode: in.TLS.Mode}
			all = append(all, in)
		}
	}
	return all
}

func certificateNeedsOfApprovedHosts(s *state.State, system string) (needs []CertificateNeed) {
	for _, in := range approvingIngresses(s.Systems.At(system)) {
		hosts := slices.DeleteFunc(s.ApprovedHosts(system), namedHostsIn(s).covers)
		needs = append(needs, certificateNeedsOfHosts(s, system, in, hosts)...)
	}
	for i := range needs {
		needs[i].Approved = true
	}
	return needs
}

// Approval says that the application of a system has just approved a host, when the proxy of a node asked.
type Approval struct{ Node, System, Host string }

// Record returns the host's record with the approval, or nil if the approval would change nothing. An error says why the system cannot have the host.
// The caller must also check that no undeployed system has the host, which needs the stored models.
func (a Approval) Record(s *state.State, now time.Time) (*state.Certificate, error) {
	ingresses := approvingIngresses(s.Systems.At(a.System))
	c, exists := s.Certificates.Get(a.Host)
	switch {
	case !state.IsApprovable(a.Host):
		return nil, fmt.Errorf("%.260q is not a host name", a.Host)
	case !slices.ContainsFunc(ingresses, func(in state.Ingress) bool { return s.Nodes.At(a.Node).Serves(a.System, in) }):
		return nil, fmt.Errorf("%s serves no ingress with approve_hosts", s.NodeName(a.Node))
	case namedHostsIn(s).covers(a.Host), a.isKeptForOtherSystem(c), a.isKeptForOtherSystem(s.Certificates.At(state.Wildcard(a.Host))):
		return nil, a.ErrTaken()
	case !exists && s.Certificates.Len() >= MaxApprovedHosts:
		return nil, fmt.Errorf("%s is not served, because the cluster already has %d hosts with certificates", a.Host, MaxApprovedHosts)
	}
	k := CertificateCase{Need: certificateNeedsOfHosts(s, a.System, ingresses[0], []string{a.Host})[0], Have: c, Now: now}
	if c.IsApprovedFor(a.System) && !k.awaitsApproval() {
		return nil, nil
	}
	k.Need.Approved, k.Have.Approved = true, now
	return new(k.Tidied()), nil
}

// ErrTaken is the error for a host that belongs to another ingress. It names no system, because the approving system's users may read it.
func (a Approval) ErrTaken() error {
	return fmt.Errorf("%s is not served, because another ingress has that host, or had it recently", a.Host)
}

// isKeptForOtherSystem reports whether a record is that of a host which another system has named. Approved hosts follow approve_hosts to its new system.
func (a Approval) isKeptForOtherSystem(c state.Certificate) bool {
	return c.Host != "" && c.System != a.System && c.Approved.IsZero()
}

// awaitsApproval reports whether a new approval would start a step. Other approvals are not recorded, because each write interrupts a running order.
func (k CertificateCase) awaitsApproval() bool {
	c, age := k.Have, k.Now.Sub(k.Have.Approved).Abs()
	switch {
	case !k.needsNewCertificate():
		return false
	case c.DNS.Wrong():
		return age >= minDNSCheckInterval
	}
	return age >= approvalValidity && !k.Now.Before(c.Failure.RetryAt) && !k.Now.Before(c.Failure.RetryAfter)
}

func (k CertificateCase) isApprovalValid() bool {
	age := k.Now.Sub(k.Have.Approved)
	return age >= 0 && age < approvalValidity
}

// abandonedAt returns when the record of an approved host is dropped, unless the host gets a certificate or another approval first.
func (k CertificateCase) abandonedAt() time.Time {
	c, retention := k.Have, unorderedHostRetention
	if c.Requested {
		return time.Time{}
	} else if c.Failure.Count > 0 {
		retention = failedHostRetention
	}
	return slices.MaxFunc([]time.Time{c.Approved.Add(retention), c.Issued.NotAfter, c.Failure.RetryAfter}, time.Time.Compare)
}

// IsRationed reports whether the next attempt counts against ApprovedOrderBurst. The first attempt to renew does not, so new hosts cannot delay it.
func (k CertificateCase) IsRationed() bool {
	c := k.Have
	isRenewal := c.Issued.Origin == k.Need.Origin && c.Failure.Count == 0
	return k.Need.Approved && k.Need.Source == state.FromACME && c.Order.Account == "" && !isRenewal
}
