package compose

import (
	"cmp"
	"maps"
	"path"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// This file translates devices, privileges and network_mode.
//
// Three settings are optional, because a file with them also deploys where no node allows them: network_mode: host,
// seccomp:unconfined, and a device that is written as a volume. They take effect if a node allows them, and only for a
// service that is new or has changed. The model records the result, so no failover or restart decides anew.

const upgradeOrRedeploy = "A deployed service gets this setting when the service next changes, or with --retranslate, once all nodes are upgraded."

// TranslateForNodes is Translate with the optional settings that Project.Nodes allow.
func (p *Project) TranslateForNodes(images map[string]image.Config) *Model {
	p.changed, p.skippedOptional = map[string]bool{}, false
	plain := p.Translate(images)
	if !p.skippedOptional {
		return plain
	}
	for _, name := range p.spec.ServiceNames() {
		p.changed[name] = p.Retranslates || !p.isDeployedAs(plain, modelName(name))
	}
	return p.Translate(images)
}

// isDeployedAs reports whether a service is deployed with the image and the blocks that it has in a model.
func (p *Project) isDeployedAs(m *Model, service string) bool {
	deployed := essentialLines(p.deployed.Model, service)
	return len(deployed) > 0 && slices.Equal(deployed, essentialLines(string(m.Source.Files[ModelFile]), service))
}

// essentialLines returns the image and the inner blocks of a service in a formatted model. It leaves out the attributes that
// releases translate differently for the same file.
func essentialLines(model, service string) (lines []string) {
	_, block, _ := strings.Cut(model, "\nservice \""+service+"\" {\n")
	block, _, _ = strings.Cut(block, "\n}\n")
	for line := range strings.Lines(block) {
		words := strings.Fields(line)
		isEssential := strings.HasPrefix(line, "    ") || strings.HasPrefix(line, "  image ")
		if isEssential && len(words) > 0 && words[0] != "create_paths" && words[0] != "writable" {
			lines = append(lines, strings.Join(words, " "))
		}
	}
	return lines
}

// someNodeAllows reports whether a node to which a service may go has a right.
func (t *translator) someNodeAllows(s *service, has func(api.ContainerRights) bool) bool {
	pins := listOf(s.placement.values["nodes"])
	return slices.ContainsFunc(t.project.Nodes, func(n api.ContainerRights) bool {
		return has(n) && (len(pins) == 0 || slices.Contains(pins, any(n.Node)))
	})
}

// getsOptional reports whether an optional setting of a service takes effect.
func (t *translator) getsOptional(s *service, has func(api.ContainerRights) bool) bool {
	if !t.someNodeAllows(s, has) {
		return false
	}
	isChanged := t.project.changed[s.Name]
	t.project.skippedOptional = t.project.skippedOptional || !isChanged
	return isChanged
}

func allowsHostNetwork(n api.ContainerRights) bool { return n.HostNetwork }
func allowsPrivileged(n api.ContainerRights) bool  { return n.Privileged }

// optionalHint says how a service gets an optional setting that has no effect now.
func (t *translator) optionalHint(s *service, has func(api.ContainerRights) bool, flag string) string {
	if t.someNodeAllows(s, has) {
		return upgradeOrRedeploy
	}
	return "To get this setting, start the agent of a node with " + flag + "."
}

// networkOwner follows network_mode from service to service. It returns the last one, which is s itself if s names none.
func (t *translator) networkOwner(s *service) *service {
	for range t.services { // the bound ends a cycle, which the model's parser reports
		next := t.namedInNetworkMode(s)
		if next == nil {
			break
		}
		s = next
	}
	return s
}

// namedInNetworkMode returns the service that network_mode names by service: or container:, or nil.
func (t *translator) namedInNetworkMode(s *service) *service {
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

// networkMode decides whose network a service uses.
func (t *translator) networkMode(s *service) {
	at, owner := s.at.in("network_mode"), t.networkOwner(s)
	switch mode := s.NetworkMode; {
	case mode == "" || mode == "bridge" || mode == "default":
	case owner.NetworkMode == "host" && !owner.isServer() && t.getsOptional(owner, allowsHostNetwork):
		s.hostNetwork = true
	case mode == "host":
		t.warn(at, t.optionalHint(s, allowsHostNetwork, "--allow-host-network")+
			" Until then, list any other ports under ports, and call other services by name. localhost is the container itself, and broadcasts do not reach the container.",
			"%s keeps a network of its own despite network_mode: host; the ports that it or its image expose are published", s.Name)
	case t.namedInNetworkMode(s) != nil:
		s.networkOwner = owner
	case strings.HasPrefix(mode, types.ContainerPrefix) || strings.HasPrefix(mode, types.ServicePrefix):
		t.fail(at, "Put both services into one project, and write network_mode: service:NAME.", "network_mode %q names no container that this project runs", mode)
	default:
		t.fail(at, "Remove network_mode, or write bridge, host or service:NAME.", "network_mode cannot be %q", mode)
	}
}

// hostPorts declares the ports of a container on the host network that its name or an ingress leads to.
func (t *translator) hostPorts(s *service) {
	if len(s.Ports) > 0 {
		t.warn(s.at.in("ports"), "The program's own ports are open on the node. To reach a port by the service's name, list the port under expose.", "ports has no effect with network_mode: host, as under Docker")
	}
	ports := t.ingressPorts(s)
	for _, number := range numbers(s.Expose) {
		ports[number] = s.at.in("expose")
	}
	for _, number := range slices.Sorted(maps.Keys(ports)) {
		t.block(ports[number], "port", portName(number), func() {
			t.set(ports[number], "assign", number)
			t.set(ports[number], "expose", config.ExposePublic)
		})
	}
}

// mountsDevice takes a bind mount of a device as a device, and reports whether it has done so.
func (t *translator) mountsDevice(s *service, m mount) bool {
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
	if !t.getsOptional(s, allows) {
		t.warn(m.at, t.optionalHint(s, allows, "--allow-device "+device.From), "%s is mounted like a file, so the container cannot use it as a device", device.From)
		return false
	}
	s.devices = append(s.devices, device.String())
	return true
}

// isUnconfined reports whether an item of security_opt turns the seccomp filter off.
func isUnconfined(option string) bool {
	return option == "seccomp:unconfined" || option == "seccomp=unconfined"
}

// access writes the attributes of run for devices, privileges and a network that the container does not own.
func (t *translator) access(s *service) {
	for _, d := range s.Devices {
		if !path.IsAbs(d.Source) {
			t.fail(s.at.in("devices"), gpuHint, "%s is not the path of a device, and CDI names are not supported", d.Source)
			continue
		}
		s.devices = append(s.devices, d.Source+":"+cmp.Or(d.Target, d.Source)+":"+cmp.Or(d.Permissions, "rw"))
	}
	t.optional(t.either(s, "devices", "volumes"), "devices", s.devices)
	t.optional(s.at.in("privileged"), "privileged", s.Privileged)
	if i := slices.IndexFunc(s.SecurityOpt, isUnconfined); i >= 0 && !s.Privileged {
		if at := s.at.in("security_opt", s.SecurityOpt[i]); t.getsOptional(s, allowsPrivileged) {
			t.set(at, "seccomp", false)
		} else {
			t.warn(at, t.optionalHint(s, allowsPrivileged, "--allow-privileged"), "%s has no effect here", s.SecurityOpt[i])
		}
	}
	t.optional(s.at.in("network_mode"), "host_network", s.hostNetwork)
	if s.networkOwner != nil {
		t.set(s.at.in("network_mode"), "network_of", s.networkOwner.name)
	}
	if s.isServer() && (len(s.Devices) > 0 || s.Privileged) {
		t.fail(t.either(s, "devices", "privileged"), "Remove this key, or the replicas.", "a database with replicas is no container, so it cannot have devices or be privileged")
	}
}

// extraHosts returns the entries of a container's hosts file. Under Docker, a neighbour has the file of its network's owner.
func (s *service) extraHosts() []string {
	entries := s.ExtraHosts.AsList("=")
	if s.networkOwner != nil {
		entries = append(entries, s.networkOwner.ExtraHosts.AsList("=")...)
	}
	return slices.Sorted(slices.Values(entries))
}

const gpuHint = "NVIDIA's runtime is not available. For a GPU from Intel or AMD, write devices: [/dev/dri], and start the node's agent with --allow-device /dev/dri."

// readsOnlyMachineFigures reports whether a service is Prometheus's node exporter. It is published with pid: host, but takes
// its figures from files that show the whole machine in any PID namespace.
func readsOnlyMachineFigures(s types.ServiceConfig) bool {
	namesExporter := strings.Contains(strings.ReplaceAll(s.Image, "_", "-"), "node-exporter")
	return namesExporter || slices.ContainsFunc(s.Command, func(word string) bool { return strings.Contains(word, "--path.rootfs") })
}
