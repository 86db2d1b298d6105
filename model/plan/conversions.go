package plan

import (
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/timelines"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// This file plans conversions, in which data moves between a plain volume and a replicated database server: see model/state/conversion.go.

// replicaConversionSource returns the component from which a service takes its data when replicas are added or removed, or "" if there is none.
func (in Compose) replicaConversionSource(s *config.Service) string {
	volume := s.DataVolume()
	imports := func(r state.Return) bool { return r.Service == s.Name && isImport(r) }
	if volume == "" || !query.IsManaged(s) || slices.ContainsFunc(in.Returns, imports) {
		return ""
	}
	return in.State.ConvertsFrom(in.custodyKeyOf(s), volume)
}

// whyConversionExcludesNode explains why a node cannot run a service whose data is being converted on another node. Otherwise it returns "".
func (in Compose) whyConversionExcludesNode(s *config.Service, id string) string {
	source := in.replicaConversionSource(s)
	if holder := in.State.Custody.At(source).Node; source != "" && holder != id {
		return fmt.Sprintf("replicas are being added to or removed from the service on %s, where its data is; the service can move to another node only in a later deployment", in.State.NodeName(holder))
	}
	return ""
}

// checkReplicaConversions rejects additions or removals of replicas that cannot be carried out, or that would leave a database without its data.
func (c *composer) checkReplicaConversions() {
	for _, s := range c.services {
		if !c.in.Adapt && s.HasImage() {
			c.checkPostgresImageServer(s)
		}
		source := c.in.replicaConversionSource(s)
		_, holder, _ := state.SplitCustodyKey(source)
		switch held := c.in.State.Custody.At(source); {
		case source == "":
		case slices.ContainsFunc(c.in.Returns, func(r state.Return) bool { return r.Service == s.Name }):
			c.diags = append(c.diags, CannotConvertAndRestore(s.Name, source))
		case !c.in.Adapt && (held.Node == "" || held.Wanted != ""):
			c.fail(s.Range, fmt.Sprintf("the replicas of %q cannot be changed yet: its data must first be restored from a snapshot of %s", s.Name, holder),
				"First deploy without changing replicas. Then change replicas in a second deployment.")
		}
	}
}

// CannotConvertAndRestore is the refusal of a rollback with data across a conversion. source is the component that has the service's data now.
func CannotConvertAndRestore(service, source string) config.Diagnostic {
	_, holder, _ := state.SplitCustodyKey(source)
	return config.Problem(config.NoRange, fmt.Sprintf("the data of %q moved to %s when replicas were added or removed, and cannot be moved back and restored from a snapshot in one step", service, holder),
		fmt.Sprintf("Roll back without --with-state, and then run: isonomia restore %s.", service))
}

func (c *composer) checkPostgresImageServer(s *config.Service) {
	if had := c.in.State.Replication.At(c.in.custodyKeyOf(s)).Volume; had != "" && had != s.DataVolume() {
		c.fail(s.Range, fmt.Sprintf("service %q keeps its data in %s, and cannot change its volume while it has replicas", s.Name, had),
			"Keep the current volume, or first deploy the service without replicas.")
	}
	old, _ := query.WantedInstance(c.in.State, c.in.System, s.Name)
	if !old.IsImageServer() || s.IsImageServer() {
		return
	}
	// With another image or volume, it is impossible to tell in advance whether the program will find the data.
	pkg, _ := s.PackageFor(config.SystemOf(c.in.State.Nodes.At(old.Node).Attributes), c.in.Packages)
	dropped := func(b state.Bind) bool {
		return b.Shared != "" && !slices.ContainsFunc(s.Binds(), func(o state.Bind) bool { return o.At == b.At && o.Shared == b.Shared && o.Subpath == b.Subpath })
	}
	if pkg != old.Spec.Package || slices.ContainsFunc(old.Spec.Launch.Binds.List(), dropped) {
		c.fail(s.Range, fmt.Sprintf("service %q cannot have its replicas removed and get another image or volume in the same deployment", s.Name),
			"Make the two changes in separate deployments. If the image tag now points to a newer image, first deploy that image with replicas.")
	}
}

// mayIgnoreDataOfOtherType reports whether a service can run although its name still has data of another service type, the given component.
func (in Compose) mayIgnoreDataOfOtherType(s *config.Service, component string) bool {
	_, _, was := state.SplitCustodyKey(component)
	if volume := in.State.Replication.At(component).Volume; volume != "" {
		return in.Model.VolumeHolder(volume) != nil
	}
	if was == types.Process && s.Type == types.Job { // The node moves the files of a container's anonymous volumes into the job's.
		return in.Model.FollowsDocker(s)
	}
	if was == types.Process { // The old data is in the other volumes of the service's image, so it is still in use.
		return s.IsImageServer() && len(in.State.VolumeHolders(in.System, s.DataVolume())) > 0
	}
	return was == types.PostgreSQLServer && !query.IsManaged(s) && !slices.ContainsFunc(in.State.LastInstances(in.System, s.Name), state.InstanceSpec.IsImageServer)
}

// leasesOfPendingConversions returns the leases of data that still awaits its conversion. They keep their current policies, because the new ones may
// be unlimited, and would then prevent a failover after a rollback.
func leasesOfPendingConversions(s *state.State, system string) (keys []string) {
	for r := range s.SystemRefs(system) {
		if !r.Managed || r.Obsolete {
			continue
		}
		if source := s.ConversionSource(r.InstanceSpec); source != "" {
			keys = append(keys, s.LeaseGroup(state.LeaseKeyOf(source))...)
		}
	}
	return keys
}

func isImport(r state.Return) bool {
	_, err := fmt.Sscanf(r.Timeline, timelines.ImportTimelineFormat, new(uint64))
	return err == nil
}
