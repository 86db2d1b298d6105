package view

import (
	"cmp"
	"net"
	"slices"

	"github.com/isonomia-mesh/isonomia/internal/net/hostaddr"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Drain describes the drain of a node, or returns nil if the node is not drained.
func Drain(parse config.Parser, s *state.State, seen health.Observations, n state.Node) *api.Drain {
	switch {
	case !n.Draining || n.Left || n.Removed:
		return nil
	case n.Down || seen.Nodes[n.ID].Silent:
		return &api.Drain{Message: "drained: the node gets no services when it returns, until you end the drain"}
	}
	if why := health.WhyNotReboot(parse, s, seen, n.ID); why != "" {
		return &api.Drain{Message: "not safe to reboot: " + why}
	}
	return &api.Drain{SafeToReboot: true, Message: "drained, and safe to reboot"}
}

// FailedDrains returns the drains that a service of a system has made fail.
func FailedDrains(s *state.State, system string) (all []api.FailedDrain) {
	for _, n := range s.Nodes.All() {
		if n.DrainFailure.Reason != "" && n.DrainFailure.System == system {
			all = append(all, api.FailedDrain{Node: n.Name, Reason: n.DrainFailure.Reason})
		}
	}
	return all
}

// OtherManagers lists the managers besides self by name. listenerOf returns the HOST:PORT at which a node serves HTTPS, or "".
func OtherManagers(s *state.State, self string, listenerOf func(state.Node) string) (others []api.Manager) {
	for id, n := range s.Nodes.All() {
		if id == self || !n.Server || n.Left || n.Removed {
			continue
		}
		m := api.Manager{Node: n.Name, Host: n.Host}
		if host, _, err := net.SplitHostPort(listenerOf(n)); err == nil && !hostaddr.IsLoopback(host) {
			m.Dashboard = "https://" + listenerOf(n) + "/"
		}
		others = append(others, m)
	}
	slices.SortFunc(others, func(a, b api.Manager) int { return cmp.Compare(a.Node, b.Node) })
	return others
}
