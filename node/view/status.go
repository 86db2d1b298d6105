package view

import (
	"cmp"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Status combines a system's instances with what their nodes observe, and computes their conditions.
func Status(s *state.State, system string, seen map[string]agent.Observation) api.Status {
	sys, instances := s.Systems.At(system), Listed(s, system)
	in, _ := s.Intent(system, sys.Intent)
	out := api.Status{Cluster: s.Cluster.ID, System: system, Generation: sys.Generation, Index: s.Index, Settled: Settled(s, system),
		Outcome: string(in.Outcome), Why: Prepare(s, system, in.Reason), Instances: make([]api.Instance, len(instances))}
	out.Others = slices.DeleteFunc(Systems(s), func(name string) bool { return name == system })
	if len(instances) == 0 {
		out.Systems = out.Others
	}
	if p, isPreview := s.Previews.Get(system); isPreview {
		out.Preview = &api.Preview{CopyOf: p.CopyOf, Expires: p.Expires}
	}
	still := s.Still()
	labels := Labels(s, system)
	out.Compose = labels.Compose
	out.Labels, out.Names = labels.Services, typedNames(s, system, labels)
	for i, r := range instances {
		out.Instances[i] = Instance(still, r, seen)
		out.Instances[i].Label = labels.Services[r.Service]
		out.Instances[i].ContainerPorts = containerPorts(labels, r.Spec.Ports)
	}
	slices.SortFunc(out.Instances, func(a, b api.Instance) int {
		return cmp.Or(cmp.Compare(a.Service, b.Service), cmp.Compare(a.Node, b.Node), api.CompareIndexes(a.Index, b.Index), cmp.Compare(a.Generation, b.Generation))
	})
	out.OneOffs, out.Finishing, out.Importing = oneOffs(s, system), DescribeTask(s.Tasks.At(system)), s.Tasks.At(system).IsCopying()
	out.Replicas = systemReplicas(s, system, seen)
	out = out.Assessed()
	out.Summary = Prepare(s, system, out.Summary)
	return out
}

// Listed returns the instances of a system that are shown to users. It omits those that State keeps only in case their node comes back.
func Listed(s *state.State, system string) []state.Instance {
	return slices.DeleteFunc(s.SystemInstances(system), func(r state.Instance) bool { return r.IsDisplaced() && !state.MustSave(s, r) })
}
