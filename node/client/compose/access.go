package compose

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/api/message/label"
)

// This file translates devices, privileges and network_mode.
//
// Three settings are optional, because a Compose file that has them also deploys where no node allows them: network_mode: host, seccomp:unconfined,
// and a device that is written as a volume. They take effect only if a node allows them, and the service is new, has changed or is recreated. The model
// records the result, so that a failover or restart does not decide again.

// someNodeAllows reports whether the predicate has is true for the container rights of any node on which the service may be placed.
func (t *translator) someNodeAllows(s *service, has func(api.ContainerRights) bool) bool {
	return slices.ContainsFunc(t.project.Nodes, func(n api.ContainerRights) bool { return has(n) && s.mayRunOn(n) })
}

func (s *service) mayRunOn(n api.ContainerRights) bool {
	pins := asList(s.placement.values["nodes"])
	return len(pins) == 0 || slices.Contains(pins, any(n.Node))
}

// shouldApplyOptionalSetting reports whether an optional setting takes effect: a node must allow it, and an unchanged service must have it already.
func (t *translator) shouldApplyOptionalSetting(s *service, isDeployed bool, has func(api.ContainerRights) bool) bool {
	return t.someNodeAllows(s, has) && (isDeployed || !t.isUnchanged(s))
}

func allowsHostNetwork(n api.ContainerRights) bool { return n.HostNetwork }
func allowsPrivileged(n api.ContainerRights) bool  { return n.Privileged }

// optionalSettingHint tells the user how to enable an optional setting that currently has no effect.
func (t *translator) optionalSettingHint(s *service, has func(api.ContainerRights) bool, needed rights.Permission) string {
	if t.someNodeAllows(s, has) {
		return "A deployed service gets this setting when the service next changes, or with isonomia up --force-recreate."
	}
	node := "NODE"
	if i := slices.IndexFunc(t.project.Nodes, s.mayRunOn); i >= 0 {
		node = t.project.Nodes[i].Node
	}
	return "If the service works without this setting, remove it. To get the setting, run:\n  " + rights.Command(node, needed)
}

// resolveNetworkOwner follows the chain of network_mode: service:NAME, and returns the service at its end, which may be s itself.
func (t *translator) resolveNetworkOwner(s *service) *service {
	for range t.services { // the loop is bounded in case of a cycle, which the model's parser reports
		next := t.serviceInNetworkMode(s)
		if next == nil {
			break
		}
		s = next
	}
	return s
}

// serviceInNetworkMode returns the service that network_mode names by service: or container:, or nil.
func (t *translator) serviceInNetworkMode(s *service) *service {
	if name, ok := strings.CutPrefix(s.NetworkMode, types.ServicePrefix); ok {
		return t.byName[name]
	}
	name, ok := strings.CutPrefix(s.NetworkMode, types.ContainerPrefix)
	for _, other := range t.services {
		if ok && name == cmp.Or(other.ContainerName, t.project.spec.Name+"-"+other.Name+"-1") {
			return other
		}
	}
	return nil
}

// resolveNetworkMode decides whether a service uses its own network, the host's or another service's.
func (t *translator) resolveNetworkMode(s *service) {
	at, owner := s.at.withKeys("network_mode"), t.resolveNetworkOwner(s)
	switch mode := s.NetworkMode; {
	case mode == "" || mode == "bridge" || mode == "default":
	case owner.NetworkMode == "host" && t.project.copy == nil && !owner.isReplicatedPostgres() && t.shouldApplyOptionalSetting(owner, t.deployedSetting(owner, "host_network") != nil, allowsHostNetwork):
		s.hostNetwork = true
	case mode == "host":
		t.addWarning(at, "List any other ports under ports, and call other services by name. localhost is the container itself, and broadcasts do not reach the container. "+
			t.optionalSettingHint(s, allowsHostNetwork, rights.Permission{Kind: rights.KindHostNetwork}),
			"%s keeps a network of its own despite network_mode: host; the ports that it or its image expose are published", s.Name)
	case t.serviceInNetworkMode(s) != nil:
		s.networkOwner = owner
	case strings.HasPrefix(mode, types.ContainerPrefix) || strings.HasPrefix(mode, types.ServicePrefix):
		t.addError(at, "Put both services into one project, and write network_mode: service:NAME.", "network_mode %q names no container that this project runs", mode)
	default:
		t.addError(at, "Remove network_mode, or write bridge, host or service:NAME.", "network_mode cannot be %q", mode)
	}
}

// writeHostNetworkPorts declares the ports of a host-network container that are reachable by the service's name or through an ingress.
func (t *translator) writeHostNetworkPorts(s *service) {
	ports := t.ingressPorts(s)
	for _, number := range portNumbers(s.Expose) {
		ports[number] = s.at.withKeys("expose")
	}
	for _, number := range slices.Sorted(maps.Keys(ports)) {
		t.writeBlock(ports[number], "port", label.Port(number), func() {
			t.writeAttribute(ports[number], "assign", number)
			t.writeAttribute(ports[number], "expose", config.ExposePublic)
		})
	}
}

func (t *translator) convertDeviceMount(s *service, m mount) bool {
	device, ok := rights.ParseDevice(m.Source + ":" + m.Target)
	if m.Type != types.VolumeTypeBind || !ok || slices.Contains([]string{"null", "zero", "random", "urandom", "log"}, path.Base(device.From)) {
		return false
	}
	if device.From == path.Dir(rights.TunDevice) {
		device.From, device.At = rights.TunDevice, path.Join(device.At, path.Base(rights.TunDevice))
	}
	allows := func(n api.ContainerRights) bool {
		return device.From == rights.TunDevice || rights.Mount{From: device.From}.Within(n.Devices...)
	}
	if !t.shouldApplyOptionalSetting(s, t.deployedSetting(s, "devices").hasText(device.String()), allows) {
		t.addWarning(m.at, t.optionalSettingHint(s, allows, rights.Permission{Kind: rights.KindDevice, Value: device.From}), "%s is mounted like a file, so the container cannot use it as a device", device.From)
		return false
	}
	s.devices = append(s.devices, device.String())
	return true
}

func isSeccompUnconfined(option string) bool {
	return option == "seccomp:unconfined" || option == "seccomp=unconfined"
}

// writeHostAccess writes the run block's attributes for devices, privileges, and the use of the host's or another service's network.
func (t *translator) writeHostAccess(s *service) {
	for _, d := range s.Devices {
		if !path.IsAbs(d.Source) {
			t.addError(s.at.withKeys("devices"), gpuHint, "%s is not the path of a device, and CDI names are not supported", d.Source)
			continue
		}
		s.devices = append(s.devices, d.Source+":"+cmp.Or(d.Target, d.Source)+":"+cmp.Or(d.Permissions, "rw"))
	}
	t.writeAttributeIfNonZero(t.pathOfKeyOrAlternative(s, "devices", "volumes"), "devices", s.devices)
	t.writeAttributeIfNonZero(s.at.withKeys("privileged"), "privileged", s.Privileged)
	if i := slices.IndexFunc(s.SecurityOpt, isSeccompUnconfined); i >= 0 && !s.Privileged {
		if at := s.at.withKeys("security_opt", s.SecurityOpt[i]); t.shouldApplyOptionalSetting(s, t.deployedSetting(s, "seccomp") != nil, allowsPrivileged) {
			t.writeAttribute(at, "seccomp", false)
		} else {
			t.addWarning(at, t.optionalSettingHint(s, allowsPrivileged, rights.Permission{Kind: rights.KindPrivileged}), "%s has no effect here", s.SecurityOpt[i])
		}
	}
	t.writeAttributeIfNonZero(s.at.withKeys("network_mode"), "host_network", s.hostNetwork)
	if s.networkOwner != nil {
		t.writeAttribute(s.at.withKeys("network_mode"), "network_of", s.networkOwner.name)
	}
	if s.isReplicatedPostgres() && (len(s.Devices) > 0 || s.Privileged) {
		t.addError(t.pathOfKeyOrAlternative(s, "devices", "privileged"), "Remove this key, or the replicas.", "a database with replicas is no container, so it cannot have devices or be privileged")
	}
}

// extraHosts returns the entries of a container's hosts file. As in Docker, a container that joins another's network gets its entries too.
func (s *service) extraHosts() []string {
	entries := s.ExtraHosts.AsList("=")
	if s.networkOwner != nil {
		entries = append(entries, s.networkOwner.ExtraHosts.AsList("=")...)
	}
	return slices.Sorted(slices.Values(entries))
}

const gpuHint = "NVIDIA's runtime is not available. For a GPU from Intel or AMD, write devices: [/dev/dri], and run isonomia node allow NODE --allow-device /dev/dri."

// isNodeExporter reports whether a service is Prometheus's node exporter. Its examples set pid: host, but it reads its metrics from files that
// describe the whole machine in any PID namespace.
func isNodeExporter(s types.ServiceConfig) bool {
	namesExporter := strings.Contains(strings.ReplaceAll(s.Image, "_", "-"), "node-exporter")
	return namesExporter || slices.ContainsFunc(s.Command, func(word string) bool { return strings.Contains(word, "--path.rootfs") })
}
