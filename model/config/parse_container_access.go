package config

import (
	"maps"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

func (p *parser) readContainerAccess(d *serviceDecl, c content) {
	if !d.isContainer { // on a service that is not a container, readContainerSettings has already reported the container attributes as errors
		return
	}
	container := &d.Run.Launch.Container
	container.Devices = p.read.readListAsLines(c.has("devices"), p.read.readDevice)
	container.Privileged = p.read.boolOf(c.has("privileged"), false)
	container.NoSeccomp = !p.read.boolOf(c.has("seccomp"), true)
	container.HostNetwork = p.read.boolOf(c.has("host_network"), false)
	if name, ok := p.read.stringOf(c.has("network_of"), "vpn"); ok {
		container.NetworkOf = name
		d.networkOf = located{name, c.has("network_of").expr.Range()}
	}
	targets := map[string]bool{}
	for _, device := range rights.Devices(*container) {
		if targets[device.At] {
			p.rep.fail(c.has("devices").nameAt, "Remove one of the two devices, or change its path in the container.", "service %q has two devices at %s", d.Name, device.At)
		}
		targets[device.At] = true
	}
}

func (r *reader) readDevice(x located) string {
	device, ok := rights.ParseDevice(x.text)
	if !ok {
		r.rep.fail(x.at, `Write a path below /dev, such as "/dev/dri". A path in the container and the access may follow: "/dev/ttyUSB0:/dev/zigbee:rw".`, "%.80q cannot be a device", x.text)
	}
	return device.String()
}

// resolveSharedNetworks validates the containers that use the host's or another container's network, and links each to the container that it joins.
func (p *parser) resolveSharedNetworks() {
	for _, s := range p.model.Services {
		d := p.services[s.Name]
		if d.networkOf.text != "" {
			p.joinContainerNetwork(d)
		}
		if d.IsContainer() && d.Run.Launch.Container.HostNetwork {
			p.checkHostNetwork(d)
		}
	}
}

func (p *parser) checkHostNetwork(d *serviceDecl) {
	fail := func(hint, what string) {
		p.rep.fail(d.Run.Range, hint, "service %q uses the network of its node, so it cannot have %s", d.Name, what)
	}
	for line := range strings.Lines(d.Run.Launch.Container.Sysctls) {
		if name, _, _ := strings.Cut(line, "="); strings.HasPrefix(name, "net.") {
			fail("Set this sysctl on the nodes instead.", "the sysctl "+name)
		}
	}
	if d.OnDemand != nil && len(d.Ports) > 0 {
		fail("Remove on_demand, or give the container its own network.", "ports that start it on demand")
	}
	if d.Network != nil && (d.Network.Internal || len(d.Network.Publish) > 0) {
		fail("Remove that attribute. The program itself chooses where it listens and connects.", "internal or publish")
	}
	for _, port := range d.Ports {
		if port.To != 0 {
			fail("Write the number on which the program listens in assign.", `a port with the attribute "to"`)
		}
	}
}

func (p *parser) joinContainerNetwork(d *serviceDecl) {
	owner, at := p.services[d.networkOf.text], d.networkOf.at
	if owner == nil {
		if !p.rep.full() {
			p.rep.fail(at, suggest.WayOut(d.networkOf.text, p.serviceNames(), ""), "there is no service %.80q", d.networkOf.text)
		}
		return
	}
	if why, hint := explainCannotJoinNetwork(d, owner); why != "" {
		p.rep.fail(at, hint, "service %q cannot use the network of %q: %s", d.Name, owner.Name, why)
		return
	}
	owner.Run.Launch.Container.HasNeighbours = true
	if owner.Network != nil { // copy the networks of the joined container (owner), or this container's DNS name would expose its ports to other networks
		d.ensureNetworkSettings().Networks, d.ensureNetworkSettings().Shared = owner.Network.Networks, owner.Network.Shared
	}
	if slices.Contains(slices.Collect(maps.Values(d.DependsOn)), owner.Name) {
		return
	}
	alias := owner.Name
	for d.DependsOn[alias] != "" || d.ConnectsTo[alias] != "" {
		alias += "_"
	}
	l := link{relation: "depends_on", alias: located{alias, at}, target: d.networkOf}
	d.links, d.DependsOn = append(d.links, l), setLink(d.DependsOn, l)
}

// explainCannotJoinNetwork returns why container d cannot use the network namespace of owner, or "" if it can.
func explainCannotJoinNetwork(d, owner *serviceDecl) (why, hint string) {
	var network state.Network
	if d.Network != nil {
		network = *d.Network
	}
	switch {
	case !owner.IsContainer() || !d.IsContainer():
		return "both must be containers, and a database with replicas is none", "Connect to the other service by its name instead."
	case owner.networkOf.text != "" || !owner.Run.Launch.Container.HasGateway():
		return "that service has no network of its own", "Give both services the same network setting."
	case d.Run.Launch.Container.HostNetwork:
		return "it uses the network of its node", "Remove host_network or network_of."
	case owner.Type == types.Job || owner.OnDemand != nil:
		return "that service does not run all the time", "Name a service that is no job, and has no on_demand."
	case d.OnDemand != nil && d.Type != types.Job:
		return "it starts on demand", "Remove on_demand."
	case owner.PerNode != 0 && owner.PerNode != 1:
		return "that service has several instances on a node", "Run one instance of that service on each node."
	case len(network.Networks)+len(network.Shared) > 0 || network.Internal:
		return "it has network settings of its own", "Move networks, shared_networks and internal to the other service."
	}
	return "", ""
}
