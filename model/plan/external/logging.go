package external

import (
	"net/netip"

	"github.com/isonomia-mesh/isonomia/model/logging"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// What a node's agent connects to, and reads, in order to send a service's log.
const (
	UseLogReceiver UseKind = "the syslog receiver"
	UseLogPath     UseKind = "the log driver's path"
)

func usesOfLogging(l state.Logging) (uses []Use) {
	settings, err := logging.Parse(l)
	if err != nil || !l.Driver.Sends() {
		return nil
	}
	if settings.Transport != logging.Unix && !logging.IsSyslogPort(settings.Address) {
		uses = append(uses, Use{Kind: UseLogReceiver, Name: settings.Address})
	}
	for _, path := range settings.PrivatePaths() {
		uses = append(uses, Use{Kind: UseLogPath, Name: path})
	}
	return uses
}

// isAllowedForLogging reports whether some node has given the permission for a log driver's use. Without one, a node opens nothing that
// the service could not reach by itself, so naming the use needs nobody's consent.
func isAllowedForLogging(s *state.State, u Use) bool {
	for _, n := range s.Nodes.Refs("") {
		allowed := rights.Announced(n.Attributes)
		if u.Kind == UseLogReceiver && allowed.AllowsUpstream(u.Name) || u.Kind == UseLogPath && logging.AllowsPath(allowed, u.Name) {
			return true
		}
	}
	return false
}

// IsOfCluster reports whether an address belongs to one of the cluster's machines or containers, as far as State knows.
func IsOfCluster(s *state.State, ip netip.Addr) bool {
	return state.ContainerRange.Contains(ip) || isClusterNodeAddress(s, netip.AddrPortFrom(ip, 0).String())
}
