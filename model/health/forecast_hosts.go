package health

import (
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/plan/diff"
	"github.com/isonomia-mesh/isonomia/model/quantity"
	"github.com/isonomia-mesh/isonomia/model/serving"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// ForecastHosts returns warnings about the published hosts that clients could no longer reach if nodes failed or were drained. The argument then is
// the State after that event and, if a quorum remains, after DNS records and floating IPs have been moved. p predicts what happens to the system's
// instances.
func ForecastHosts(s, then *state.State, p diff.Plan) (warnings []string) {
	for _, in := range s.Systems.At(p.System).Ingresses() {
		for _, ip := range in.Floating {
			if from, to := s.Addresses.At(ip).Node, then.Addresses.At(ip).Node; from != to && from != "" && to != "" {
				warnings = append(warnings, fmt.Sprintf("the floating address %s of %s would move from %s to %s, which closes the open connections to that address", ip, in.Name(), s.NodeName(from), s.NodeName(to)))
			}
		}
		for _, host := range in.Hosts {
			for _, w := range []string{forecastBackendLoss(s, then, p, in, host), forecastIngressNodeLoss(s, then, p.System, in, host)} {
				if w != "" {
					warnings = append(warnings, w)
				}
			}
		}
	}
	return warnings
}

// forecastBackendLoss returns a warning about the first URL path of the host that would lose all its backend services, or "".
func forecastBackendLoss(s, then *state.State, p diff.Plan, in state.Ingress, host string) string {
	for _, path := range slices.Backward(in.Paths) { // go through the ingress's paths from the shortest prefix to the longest
		now := slices.IndexFunc(path.Backends, func(b state.IngressBackend) bool {
			return hasLiveInstanceAfterPlan(s, diff.Plan{System: p.System}, b.Service)
		})
		if now >= 0 && !slices.ContainsFunc(path.Backends, func(b state.IngressBackend) bool { return hasLiveInstanceAfterPlan(then, p, b.Service) }) {
			if path.Prefix != "/" {
				host += path.Prefix
			}
			return fmt.Sprintf("clients could no longer reach %s: %s would not run on any node", host, path.Backends[now].Service)
		}
	}
	return ""
}

func hasLiveInstanceAfterPlan(s *state.State, p diff.Plan, service string) bool {
	left := 0
	for _, r := range s.ServiceInstances(p.System, service) {
		if !r.Obsolete && r.Halted == "" && !s.Nodes.At(r.Node).Down {
			left++
		}
	}
	for _, c := range p.Changes {
		switch {
		case c.Service != service || s.Nodes.At(c.Node).Down:
		case c.Action == diff.ActStart || c.Action == diff.ActMove:
			return true
		case c.Action == diff.ActStop:
			left--
		}
	}
	return left > 0
}

func forecastIngressNodeLoss(s, then *state.State, system string, in state.Ingress, host string) string {
	was, loss := serving.LossOf(s, system, in, host), serving.LossOf(then, system, in, host)
	switch {
	case loss.Total && !was.Total && !loss.ByDNS:
		return fmt.Sprintf("clients could no longer reach %s: none of its ingress nodes could serve the host (%s)", host, joinNodeNames(s, loss.Nodes))
	case loss.Total && !was.Total:
		return fmt.Sprintf("clients could no longer reach %s: its DNS records lead only to %s", host, joinNodeNames(s, loss.Nodes))
	case len(loss.Nodes) > len(was.Nodes):
		return fmt.Sprintf("some clients of %s would get no answer: the host's DNS records also lead to %s", host, joinNodeNames(s, loss.Nodes))
	}
	arrival, verdicts := serving.ArrivalOf(then, in, host), serving.Nodes(then, system, in, host)
	entries, balanced := serving.Entries(arrival), len(in.TrustedProxies) > 0
	var failing, drained []serving.Verdict
	for _, v := range verdicts {
		switch before, after := s.Nodes.At(v.Node), then.Nodes.At(v.Node); {
		case after.Down && !before.Down:
			failing = append(failing, v)
		case after.Draining && !before.Draining:
			drained = append(drained, v)
		}
	}
	others := slices.ContainsFunc(verdicts, func(v serving.Verdict) bool { return !v.Fails() && !then.Nodes.At(v.Node).Draining })
	named := slices.DeleteFunc(slices.Clone(drained), func(v serving.Verdict) bool { return !slices.Contains(entries, v.Node) })
	before := serving.Entries(serving.ArrivalOf(s, in, host))
	left := slices.DeleteFunc(slices.Clone(failing), func(v serving.Verdict) bool { return !slices.Contains(before, v.Node) })
	switch {
	case len(drained) > 0 && !others && balanced:
		return fmt.Sprintf("clients could no longer reach %s: all its ingress nodes would fail the load balancer's health check", host)
	case len(drained) > 0 && !others:
		return fmt.Sprintf("%s is served only by %s: a drained node still serves clients, but not after the node leaves the cluster or is switched off", host, joinNodeNames(s, drained))
	case len(named) > 0:
		return fmt.Sprintf("the DNS records of %s lead to %s: a drained node still serves clients, but not after the node leaves the cluster or is switched off", host, joinNodeNames(s, named))
	case len(left) > 0 && in.KeepsRecords() && len(in.Floating) == 0:
		return fmt.Sprintf("the DNS records of %s would stop pointing to %s; some clients would still try the old address first for up to %s", host, joinNodeNames(s, left), quantity.Duration(in.DNS.TTL))
	case len(failing) > 0 && !balanced && (arrival.IsZero() || arrival.Elsewhere):
		return fmt.Sprintf("clients of %s that connect to %s would get no answer; the cluster cannot tell whether the host's DNS records send any clients to those nodes", host, joinNodeNames(s, failing))
	}
	return ""
}

// AbandonedWays warns if the plan's ingresses would stop serving something that clients use now: a node in the DNS records, or HTTPS.
func AbandonedWays(s *state.State, p diff.Plan) (warnings []string) {
	sys, before := s.Systems.At(p.System), map[string]state.Ingress{}
	for _, in := range sys.Ingresses() {
		for _, host := range in.Hosts {
			before[host] = in
		}
	}
	for _, in := range p.Ingresses {
		for _, host := range in.Hosts {
			old, published := before[host]
			if !published {
				continue
			}
			follows := in.KeepsRecords() || len(in.Floating) > 0 && len(old.Floating) > 0
			for _, id := range serving.Entries(s.Arrivals.At(host)) {
				if n := s.Nodes.At(id); s.IsMember(id) && n.Serves(p.System, old) && !n.Serves(p.System, in) && !follows {
					warnings = append(warnings, fmt.Sprintf("the DNS records of %s lead to %s, which would no longer serve the host: change the DNS records first", host, n.Name))
				}
			}
			if in.TLS.Mode == state.TLSOff && !serving.HostOf(sys, old, host).Plain && s.Certificates.At(host).Issued.Chain != "" {
				warnings = append(warnings, fmt.Sprintf("%s would lose HTTPS, and browsers that have cached its redirect to HTTPS would still try to use HTTPS", host))
			}
		}
	}
	return warnings
}
