package raftfsm

import (
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// badValue is the work_mem that a simulated server refuses.
const badValue = "lots"

// recordReloads has a server take one value and refuse another. Its nodes have PostgreSQL since recordReplicas.
func (s *sim) recordReloads() {
	const service = "tuned"
	var r state.Instance
	claims := map[uint64]bool{}
	for _, value := range []string{"1MB", "2MB", badValue} {
		s.deploy("reload "+value, modeltest.Source(fmt.Sprintf("service %q {\n type = \"postgresql\"\n settings = { work_mem = %q }\n}\n", service, value)))
		s.await(10 * time.Minute)
		r = s.state.ServiceInstances(simSystem, service)[0]
		claims[r.Claim] = true
	}
	if len(claims) != 1 || r.Spec.Settings["work_mem"] != "2MB" {
		s.fatal("the server restarted, or has other settings: %+v", r)
	}
	s.deploy("without the tuned server", s.simModel(2, "", ""))
	s.await(10 * time.Minute)
	s.accept(state.GiveUpState{System: simSystem, Service: service, Container: types.PostgreSQLServer, Node: r.Node, Epoch: s.state.Nodes.At(r.Node).Epoch})
}
