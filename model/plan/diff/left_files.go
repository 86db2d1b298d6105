package diff

import (
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// A container that leaves a node takes its own files along (state.OwnFiles). This file says where the files stay that cannot move.

// LayersDir is the directory with the writable layers of containers, below a node's data directory.
const LayersDir = "layers"

// LayerDirName returns the name of an instance's writable layer in LayersDir, or "" if the instance has no lasting layer.
func LayerDirName(r state.InstanceSpec) string {
	return LayerDirNameOf(r.System, r.Service, r.LastingLayer())
}

// LayerDirNameOf is LayerDirName for a result of LastingLayer.
func LayerDirNameOf(system, service, layer string) string {
	if layer == "" {
		return ""
	}
	return system + "." + service + "." + path.Base(layer)
}

// leftFilesNotes returns, for each node that containers leave, where their files stay.
func (p *Plan) leftFilesNotes(s *state.State, now, wanted instanceSpecsByKey) (notes []string) {
	layers, volumes := map[string][]*state.InstanceSpec{}, map[string][]*state.InstanceSpec{}
	for _, key := range p.Gone {
		old := now[key]
		if !old.Spec.Launch.Container.Enabled || !s.IsMember(old.Node) {
			continue
		}
		successors := wanted.of(old.Service)
		if len(successors) == 0 || slices.ContainsFunc(successors, func(r *state.InstanceSpec) bool { return r.Node == old.Node }) {
			continue
		}
		movesFiles := s.IsUpgraded() && !s.Nodes.At(old.Node).Down && !slices.Contains(p.nodeBound, old.Service)
		getsNewNode := slices.ContainsFunc(successors, func(r *state.InstanceSpec) bool {
			return !slices.ContainsFunc(now.of(old.Service), func(o *state.InstanceSpec) bool { return o.Node == r.Node })
		})
		if !movesFiles && old.LastingLayer() != "" && slices.ContainsFunc(successors, func(r *state.InstanceSpec) bool { return r.LastingLayer() == old.LastingLayer() }) {
			layers[old.Node] = append(layers[old.Node], old)
		}
		if !(movesFiles && getsNewNode) && mayHaveUnmanagedVolumes(old, now.of(old.Service)) {
			volumes[old.Node] = append(volumes[old.Node], old)
		}
	}
	for _, node := range state.SortedKeys(layers) {
		services, dir := describeLeftFiles(s, layers[node], func(service string) string { return path.Join(LayersDir, p.System+"."+service+".*", "upper") })
		notes = append(notes, fmt.Sprintf("files that %s wrote outside volumes do not move: they stay on %s, in %s, until the service's next change or isonomia gc", services, s.NodeName(node), dir))
	}
	for _, node := range state.SortedKeys(volumes) {
		services, dir := describeLeftFiles(s, volumes[node], func(service string) string { return types.StatePath(p.System, service) })
		notes = append(notes, fmt.Sprintf("any anonymous volumes of %s do not move, and are in no snapshot: they stay on %s, in %s", services, s.NodeName(node), dir))
	}
	return notes
}

func (all instanceSpecsByKey) of(service string) (instances []*state.InstanceSpec) {
	for _, r := range all {
		if r.Service == service {
			instances = append(instances, r)
		}
	}
	return instances
}

// mayHaveUnmanagedVolumes reports whether a container may have volumes that stay on its node. State does not know those that only the image declares,
// which are unmanaged if the service runs on several nodes.
func mayHaveUnmanagedVolumes(r *state.InstanceSpec, siblings []*state.InstanceSpec) bool {
	isOwn := func(b state.Bind) bool { return b.Own != "" }
	isElsewhere := func(other *state.InstanceSpec) bool { return other.Node != r.Node }
	return !r.Managed && (slices.ContainsFunc(r.Spec.Launch.Binds.List(), isOwn) || slices.ContainsFunc(siblings, isElsewhere))
}

// describeLeftFiles names the services of instances on one node, and the absolute path of their files. For several services, it has a placeholder.
func describeLeftFiles(s *state.State, left []*state.InstanceSpec, pathOf func(service string) string) (services, dir string) {
	var names []string
	for _, r := range left {
		names = append(names, r.Service)
	}
	names = slices.Compact(slices.Sorted(slices.Values(names)))
	shown := "SERVICE"
	if len(names) == 1 {
		shown = names[0]
	}
	return strings.Join(names, ", "), path.Join(s.Nodes.At(left[0].Node).Attributes[state.DataAttribute], pathOf(shown))
}
