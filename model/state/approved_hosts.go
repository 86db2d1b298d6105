package state

import (
	"slices"
	"strings"
)

// AnyHost stands for the hosts that an ingress accepts with ApproveHosts. A system claims it like a host name, so only one system has it: nothing in
// a first visit says which of two applications is meant, and a copy of an application approves the same hosts as its original.
const AnyHost = "*"

// claims returns the names that no other system may have while this ingress is deployed.
func (in Ingress) claims() []string {
	if in.ApproveHosts == "" {
		return in.Hosts
	}
	return append(slices.Clone(in.Hosts), AnyHost)
}

// ExactHost returns the first of the hosts that is no wildcard, or "".
func ExactHost(hosts []string) string {
	if i := slices.IndexFunc(hosts, func(host string) bool { return !strings.HasPrefix(host, "*") }); i >= 0 {
		return hosts[i]
	}
	return ""
}

// IsApprovable reports whether a name from a client is a canonical DNS name with a dot, and so neither a wildcard nor an IP address.
func IsApprovable(host string) bool {
	const maxHostBytes, maxLabelBytes, digits = 253, 63, "0123456789"
	if len(host) > maxHostBytes {
		return false
	}
	labels := strings.Split(host, ".")
	isMalformed := func(label string) bool {
		return label == "" || len(label) > maxLabelBytes || strings.Trim(label, "-") != label || strings.Trim(label, "abcdefghijklmnopqrstuvwxyz-"+digits) != ""
	}
	return len(labels) > 1 && !slices.ContainsFunc(labels, isMalformed) && strings.Trim(labels[len(labels)-1], digits) != ""
}

// ApprovedHosts returns the sorted hosts that a system's application has approved, and that are still in use.
func (s *State) ApprovedHosts(system string) (hosts []string) {
	for host, c := range s.Certificates.Refs("") {
		if c.IsApprovedFor(system) {
			hosts = append(hosts, host)
		}
	}
	return hosts
}

// IsApprovedFor reports whether the host belongs to a system because its application has approved the host.
func (c Certificate) IsApprovedFor(system string) bool {
	return c.System == system && !c.Approved.IsZero() && c.Unused.IsZero()
}
