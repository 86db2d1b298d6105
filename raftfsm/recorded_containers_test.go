package raftfsm

import "github.com/isonomia-mesh/isonomia/model/state"

// recordUnreadyAndProtocols has two containers publish one number, and starts the second while the first is unready.
func (s *sim) recordUnreadyAndProtocols() {
	const system = "unready"
	node := s.admit(system)
	part := state.Part{Proposal: system}
	for _, protocol := range []state.Protocol{state.TCP, state.UDP} {
		service := string(protocol)
		spec := state.Spec{Ports: map[string]int{"dns": 53}, Scopes: map[string]state.PortAssign{"dns": state.PortFixed}}
		spec.Launch.Container.Enabled = true
		part.Added = append(part.Added, state.InstanceSpec{Key: state.InstanceKey(node, service), System: system, Service: service, Node: node, Spec: spec,
			Network: &state.Network{Publish: map[string]state.Publication{"dns": state.Publication(protocol)}}})
		part.Reserve = append(part.Reserve, state.Reservation{System: system, Service: service, Name: "dns", Resource: "ports", Scope: state.PortFixed, Node: node, Number: 53, Protocol: protocol})
	}
	first, second := part.Added[0].Key, part.Added[1].Key
	part.Added[1].DependsOn = []string{first}
	part.Added[1].StartIfUnready = []string{part.Added[0].Service}
	s.accept(state.Begin{Proposal: system, System: system, Kind: state.KindDeploy, At: s.now}, part, state.Commit{Proposal: system, Parts: 1})
	s.accept(state.Reports{Node: node, Epoch: 1, Items: []state.Report{{Instance: first, Phase: state.Prepared}, {Instance: second, Phase: state.Prepared}}})
	s.accept(state.Claims{Node: node, Epoch: 1, Items: []state.Claim{{Instance: first, Phase: state.Starting, Generation: 1}}})
	s.accept(state.Reports{Node: node, Epoch: 1, Items: []state.Report{{Instance: first, Phase: state.Unready, Claim: s.state.Index}}})
	s.accept(state.Claims{Node: node, Epoch: 1, Items: []state.Claim{{Instance: second, Phase: state.Starting, Generation: 1}}})
	if phase := s.state.Instances.At(second).Phase; phase != state.Starting {
		s.fatal("the dependent is %s", phase)
	}
}

// recordLastingLayer restarts a container. The gates let the new instance start only when the old one has left their common layer.
func (s *sim) recordLastingLayer() {
	const system = "layer"
	node := s.admit(system)
	var gone []string
	for i, proposal := range []string{"deployed", "restarted"} {
		r := state.InstanceSpec{Key: state.InstanceKey(node, proposal), System: system, Service: "web", Node: node, Update: &state.Update{}}
		r.Spec.Launch.Container = state.Container{Enabled: true, Layer: "same"}
		s.accept(state.Begin{Proposal: proposal, System: system, Kind: state.KindDeploy, Base: uint64(i), At: s.now},
			state.Part{Proposal: proposal, Added: []state.InstanceSpec{r}, Gone: gone}, state.Commit{Proposal: proposal, Parts: 1})
		s.accept(state.Reports{Node: node, Epoch: 1, Items: []state.Report{{Instance: r.Key, Phase: state.Prepared}}})
		if gone != nil {
			if state.CanStart(s.state, s.state.Instances.At(r.Key)) == "" {
				s.fatal("two instances may run on one layer")
			}
			return
		}
		s.accept(state.Claims{Node: node, Epoch: 1, Items: []state.Claim{{Instance: r.Key, Phase: state.Starting, Generation: 1}}})
		s.accept(state.Reports{Node: node, Epoch: 1, Items: []state.Report{{Instance: r.Key, Phase: state.Active, Claim: s.state.Index}}})
		gone = []string{r.Key}
	}
}
