package plan

import (
	"fmt"
	"slices"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// This file composes the conversions of model/state/conversion.go.

// conversionSource returns the component with whose data a service begins; "" if there is none.
func (in Compose) conversionSource(s *config.Service) string {
	volume := s.DataVolume()
	imports := func(r state.Return) bool { return r.Service == s.Name && isImport(r) }
	if volume == "" || !isManaged(s) || slices.ContainsFunc(in.Returns, imports) {
		return ""
	}
	return in.State.ConvertsFrom(in.component(s), volume)
}

// convertsElsewhere returns why a node cannot convert the data of a service; "" if it can, or there are none to convert.
func (in Compose) convertsElsewhere(s *config.Service, id string) string {
	source := in.conversionSource(s)
	if holder := in.State.Custody.At(source).Node; source != "" && holder != id {
		return fmt.Sprintf("replicas are being added to or removed from the service on %s, where its data is; the service can move to another node only in a later deployment", in.State.NodeName(holder))
	}
	return ""
}

// convertedTimeline begins that of a volume whose data have come from a server. Its earlier snapshots are far behind.
const convertedTimeline = "converted "

// checkConversions refuses those that could not be carried out, and changes that would leave a database without its data.
func (c *composer) checkConversions() {
	for _, s := range c.services {
		if !c.in.Adapt && s.HasImage() {
			c.checkImageServer(s)
		}
		source := c.in.conversionSource(s)
		_, holder, _ := state.SplitCustodyKey(source)
		switch held := c.in.State.Custody.At(source); {
		case source == "":
		case slices.ContainsFunc(c.in.Returns, func(r state.Return) bool { return r.Service == s.Name }):
			c.fail(s.Range, fmt.Sprintf("the data of %q moved to %s when replicas were added or removed, and cannot be moved back and restored from a snapshot in one step", s.Name, holder),
				fmt.Sprintf("Roll back without --with-state, and then run: isonomia restore %s.", s.Name))
		case !c.in.Adapt && (held.Node == "" || held.Wanted != ""):
			c.fail(s.Range, fmt.Sprintf("the replicas of %q cannot be changed yet: its data must first be restored from a snapshot of %s", s.Name, holder),
				"First deploy without changing replicas. Then change replicas in a second deployment.")
		}
	}
}

func (c *composer) checkImageServer(s *config.Service) {
	if s.IsImageServer() && c.in.State.Version < state.ImageServerVersion {
		c.fail(s.Range, fmt.Sprintf("service %q is a container image with replicas, which not all nodes support yet", s.Name), upgradeHint)
	}
	if had := c.in.State.Replication.At(c.in.component(s)).Volume; had != "" && had != s.DataVolume() {
		c.fail(s.Range, fmt.Sprintf("service %q keeps its data in %s, and cannot change its volume while it has replicas", s.Name, had),
			"Keep the current volume, or first deploy the service without replicas.")
	}
	old, _ := wantedOf(c.in.State, c.in.System, s.Name)
	if !old.IsImageServer() || s.IsImageServer() {
		return
	}
	// Nobody could tell beforehand whether the new program finds the data.
	pkg, _ := s.PackageFor(config.SystemOf(c.in.State.Nodes.At(old.Node).Attributes), c.in.Packages)
	dropped := func(b state.Bind) bool {
		return b.Shared != "" && !slices.ContainsFunc(s.Binds(), func(o state.Bind) bool { return o.At == b.At && o.Shared == b.Shared && o.Subpath == b.Subpath })
	}
	if pkg != old.Spec.Package || slices.ContainsFunc(old.Spec.Launch.Binds.List(), dropped) {
		c.fail(s.Range, fmt.Sprintf("service %q cannot have its replicas removed and get another image or volume in the same deployment", s.Name),
			"Make the two changes in separate deployments. If the image tag now points to a newer image, first deploy that image with replicas.")
	}
}

// keepsApart reports whether a service can run although a component of another type has data under its name.
func (in Compose) keepsApart(s *config.Service, component string) bool {
	_, _, was := state.SplitCustodyKey(component)
	if volume := in.State.Replication.At(component).Volume; volume != "" {
		return in.Model.VolumeHolder(volume) != nil
	}
	if was == types.Process { // those are its image's other volumes
		return s.IsImageServer() && len(in.State.VolumeHolders(in.System, s.DataVolume())) > 0
	}
	return was == types.PostgreSQLServer && !isManaged(s) && !slices.ContainsFunc(lastDeployed(in.State, in.System, s.Name), state.InstanceSpec.IsImageServer)
}

// leasesOfConversions returns those under which data run that are still to be converted. They keep their policies: the next ones
// may be unlimited, and would then forbid a failover after a rollback.
func leasesOfConversions(s *state.State, system string) (keys []string) {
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
