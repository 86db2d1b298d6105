package compose

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestDevicesAndSharedNetworks(t *testing.T) {
	t.Parallel()
	p := load(t, web+"    network_mode: service:app\n  app: {image: app, network_mode: 'container:tunnel'}\n"+
		"  vpn: {image: vpn, container_name: tunnel, privileged: true, devices: ['/dev/ttyUSB0:/dev/zigbee:r'], volumes: ['/dev/net/tun:/dev/net/tun']}", nil)
	p.Nodes = []api.ContainerRights{{}}
	has(t, p.Translate(nil), `network_of = "vpn"`, `!network_of = "app"`, "privileged = true", "!mounts",
		`devices = ["/dev/net/tun:/dev/net/tun:rw", "/dev/ttyUSB0:/dev/zigbee:r"]`)
}

func TestOptionalSettingsWaitForAChangeOfTheService(t *testing.T) {
	t.Parallel()
	const file = web + "    network_mode: host\n    expose: [81]\n    security_opt: ['seccomp:unconfined']\n    volumes: ['/dev/dri:/dev/dri']\n"
	flagged := []api.ContainerRights{{Node: "n1"}, {Node: "n2", HostNetwork: true, Privileged: true, Devices: []string{"/dev/dri"}}}
	without := []string{"!host_network", "!seccomp", "!devices", "to = 81", "mounts"}
	with := []string{"host_network = true", "seccomp = false", "devices", "assign = 81 expose", "!mounts"}
	translate := func(yaml string, nodes []api.ContainerRights, deployed *Model) *Model {
		p := load(t, yaml, nil)
		if deployed != nil {
			p = reload(t, p, deploy(t, deployed))
		}
		p.Nodes = nodes
		return p.Translate(nil)
	}
	old := translate(file, nil, nil)
	has(t, old, without...)
	has(t, translate(file, flagged[:1], nil), without...)
	has(t, translate(file+"    x-isonomia: {placement: {nodes: n1}}", flagged, nil), without...)
	has(t, translate(file+"  other: {image: other}", flagged, old), without...)
	has(t, translate(file+"    environment: [A=1]", flagged, old), with...)
	for named, want := range map[string][]string{"web": with, "other": without} {
		p := reload(t, load(t, file+"  other: {image: other}", nil), deploy(t, old))
		p.Nodes, p.Selection = flagged, Selection{Services: []string{named}, Recreates: true}
		has(t, p.Translate(nil), want...)
	}
	fresh := translate(file, flagged, nil)
	has(t, fresh, with...)
	has(t, translate(file, flagged, fresh), with...)
}

func TestNullDeviceHidesAFile(t *testing.T) {
	t.Parallel()
	const file = web + "    volumes: ['/dev/null:/etc/a.conf:ro']\n"
	const device = `devices = ["/dev/null:/etc/a.conf:rw"]`
	translate := func(yaml string, deployed *Model) *Model {
		p := load(t, yaml, nil)
		if deployed != nil {
			p = reload(t, p, deploy(t, deployed))
		}
		p.Nodes = []api.ContainerRights{{}}
		return p.Translate(nil)
	}
	old := load(t, file, nil).Translate(nil)
	asBefore := old.tree.block("service", "web").child("run").child("devices") // an earlier release mounted it like any path of the node
	asBefore.name, asBefore.value = "mounts", `["/dev/null:/etc/a.conf:ro"]`
	old.Source.Files[ModelFile], _ = old.tree.format()
	has(t, translate(file, old), "mounts", "!devices")
	fresh := translate(file, nil)
	has(t, fresh, device, "!mounts")
	has(t, translate(file, fresh), device, "!mounts")
	has(t, translate(file+"    user: '5'", old), device, "!mounts")
	newSite(t).run(file) // its nodes allow no devices
}
