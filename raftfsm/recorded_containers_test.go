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

// recordExits kills a container, which then stops although its dependent runs. The dependent finishes afterwards. A third container gets data without a start.
func (s *sim) recordExits() {
	const system = "exits"
	node := s.admit(system)
	db := state.InstanceSpec{Key: state.InstanceKey(node, "db"), System: system, Service: "db", Node: node}
	db.Spec.Launch.Image = true
	web := state.InstanceSpec{Key: state.InstanceKey(node, "web"), System: system, Service: "web", Node: node, DependsOn: []string{db.Key}, MayFail: true}
	created := state.InstanceSpec{Key: state.InstanceKey(node, "created"), System: system, Service: "created", Node: node, Managed: true, Halted: "ann"}
	created.Spec.Launch.Container.Enabled = true
	s.accept(state.Begin{Proposal: system, System: system, Kind: state.KindDeploy, At: s.now, StopTimeout: 1},
		state.Part{Proposal: system, Added: []state.InstanceSpec{db, web, created}}, state.Commit{Proposal: system, Parts: 1})
	claim := func(key string, phase state.Phase) {
		s.accept(state.Claims{Node: node, Epoch: 1, Items: []state.Claim{{Instance: key, Phase: phase, Generation: 1}}})
	}
	report := func(item state.Report) {
		item.Claim = s.state.Instances.At(item.Instance).Claim
		s.accept(state.Reports{Node: node, Epoch: 1, Items: []state.Report{item}})
	}
	report(state.Report{Instance: db.Key, Phase: state.Prepared})
	report(state.Report{Instance: web.Key, Phase: state.Prepared})
	report(state.Report{Instance: created.Key, Phase: state.Prepared})
	report(state.Report{Instance: created.Key, Phase: state.Created})
	for _, key := range []string{db.Key, web.Key} {
		claim(key, state.Starting)
		report(state.Report{Instance: key, Phase: state.Active})
	}
	report(state.Report{Instance: db.Key, Phase: state.Finished, Exit: &state.Exit{Code: 137, At: s.now}, KilledBy: "ann"})
	claim(db.Key, state.Stopping)
	report(state.Report{Instance: db.Key, Phase: state.Stopped})
	report(state.Report{Instance: web.Key, Phase: state.Finished, Exit: &state.Exit{At: s.now, Reason: "exited"}})
	if !s.state.Instances.At(db.Key).Rests() || !s.state.Instances.At(web.Key).HasFinished() {
		s.fatal("the exits were not recorded")
	}
}
