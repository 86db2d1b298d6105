package server

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/change"
	"github.com/isonomia-mesh/isonomia/node/cluster"
)

// portForwardCandidates returns the instances that could serve a port-forward request, the best first. Without an error there is at least one.
func portForwardCandidates(s *state.State, here string, req api.ForwardRequest) (all []state.Instance, err error) {
	system := cluster.SystemOf(req.System)
	if _, err := change.CheckDeployed(s, system, []string{req.Service}, ""); err != nil {
		return nil, err
	}
	node, err := change.CheckDeployed(s, system, nil, req.Node)
	if err != nil {
		return nil, err
	}
	for _, r := range s.ServiceInstances(system, req.Service) {
		if node == "" || r.Node == node {
			all = append(all, r)
		}
	}
	if len(all) == 0 {
		return nil, &api.Error{Code: api.CodeUnreachable, Where: req.Service, Message: fmt.Sprintf("%s does not run on %s", req.Service, req.Node), Hint: "See isonomia status."}
	}
	slices.SortStableFunc(all, func(a, b state.Instance) int { return preference(a, here) - preference(b, here) })
	return all, nil
}

// mayInstanceServe is false once an instance's node is down, or another node owns its data. Open forwarded connections are then reset.
func mayInstanceServe(s *state.State, r state.Instance) bool {
	holder := s.Custody.At(r.DataKey()).Node
	return s.IsMember(r.Node) && !s.Nodes.At(r.Node).Down && (!r.Managed || holder == "" || holder == r.Node)
}

// acceptsConnections reports whether an instance can take a connection. That includes a sleeping one, which the connection wakes.
func acceptsConnections(s *state.State, r state.Instance) bool {
	return mayInstanceServe(s, r) && (r.Phase == state.Active || r.Phase == state.Sleeping)
}

type forwardablePort struct {
	api.ForwardPort
	hosts  []string // IP addresses to dial, in order; empty if the port is inside a container
	onNode int
}

// forwardablePorts returns the port with a name or number, or all for "". If the service uses the node's network, only its own ports are allowed.
func forwardablePorts(s *state.State, r state.Instance, asked string) ([]forwardablePort, error) {
	all := declaredPorts(s, r)
	if asked == "" && len(all) > 0 {
		return all, nil
	}
	number, err := strconv.ParseUint(asked, 10, 16)
	isNumber, inContainer := err == nil && number != 0, r.Spec.Launch.Container.HasGateway() && !r.IsImageServer()
	i := slices.IndexFunc(all, func(p forwardablePort) bool { return p.Port == asked || isNumber && p.Number == int(number) })
	if i < 0 && isNumber {
		i = slices.IndexFunc(all, func(p forwardablePort) bool { return p.onNode == int(number) })
	}
	switch {
	case i >= 0:
		return all[i : i+1], nil
	case isNumber && inContainer:
		return []forwardablePort{{Port: asked, Number: int(number)}}, nil
	}
	var known []string
	for _, p := range all {
		known = append(known, fmt.Sprintf("%s (%d)", p.Port, p.Number))
	}
	hint := "It has " + cmp.Or(strings.Join(known, ", "), "no declared ports") + "."
	if inContainer {
		hint += fmt.Sprintf(" For a container, you can also specify any other port by its number: isonomia port-forward %s NUMBER", r.Service)
	}
	return nil, &api.Error{Code: api.CodeNotFound, Where: r.Service, Message: strings.TrimSpace(fmt.Sprintf("%s has no TCP port %.80s", r.Service, asked)), Hint: hint}
}

func declaredPorts(s *state.State, r state.Instance) (all []forwardablePort) {
	seen, hosted := plan.Hosted(s, r.InstanceSpec)
	if types.Of(r.Spec.Type).HasLogin() && !hosted {
		return hostDatabaseServerPort(s, r)
	}
	numbers := seen.Spec.VirtualPorts()
	for _, name := range state.SortedKeys(numbers) {
		if !slices.Contains(strings.Split(r.Spec.Launch.Datagrams, ":"), name) {
			all = append(all, forwardablePort{api.ForwardPort{Port: name, Number: numbers[name]}, []string{seen.Spec.Host}, seen.Spec.Ports[name]})
		}
	}
	return all
}

// hostDatabaseServerPort returns the port of a database on the machine's own server. It allows only the default port, and only if no service uses it,
// because a model's settings could otherwise name a port that only another system's services may reach.
func hostDatabaseServerPort(s *state.State, r state.Instance) []forwardablePort {
	t := types.Of(r.Spec.Type)
	usual := t.Port(nil)
	number, _ := strconv.Atoi(usual)
	if t.Port(r.Spec.Settings) != usual || len(s.NumberHolders("ports", number, r.Node)) > 0 {
		return nil
	}
	return []forwardablePort{{api.ForwardPort{Port: usual, Number: number}, []string{s.ListenHost(r.Node), "127.0.0.1"}, number}}
}
