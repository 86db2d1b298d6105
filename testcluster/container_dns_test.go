//go:build linux

package testcluster

import (
	"fmt"
	"strings"
	"testing"
)

// TestFixedAddressesAndOwnNameServers_Long has two projects with a name server each, at the same address and on another node than its client.
func TestFixedAddressesAndOwnNameServers_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/bin/busybox", "/usr/sbin/dnsmasq")
	c := real(t, 2)
	const services = `  dns: &common {image: ./image.tar, stop_signal: SIGKILL, deploy: {update_config: {monitor: 1ms}}, x-isonomia: {placement: {nodes: n2}},
    command: ["exec /usr/sbin/dnsmasq --no-daemon --user=root --group=root --no-resolv --address=/wiki.example.test/%[1]s"], networks: {default: {ipv4_address: 172.20.0.53}, edge: {ipv4_address: %[1]s}}}
  mail: {<<: *common, x-isonomia: {placement: {nodes: n1}}, command: [exec sleep 1d], networks: [default, edge], dns: 172.20.0.53, domainname: example.org}
networks: {default: {ipam: {config: [{subnet: 172.20.0.0/24, ip_range: 172.20.0.8/29}]}}, edge: {external: true}}
`
	projects := map[string]volumeProject{"192.0.2.7": {t, c.Node(0), t.TempDir(), "shop"}, "192.0.2.8": {t, c.Node(0), t.TempDir(), "blog"}}
	for address, p := range projects {
		makeImage(t, strings.Replace(isolationImage, "$(ldd ", "/usr/sbin/dnsmasq $(ldd /usr/sbin/dnsmasq ", 1), p.dir)
		deployed(t, p.up(fmt.Sprintf(services, address)))
	}
	says(t, projects["192.0.2.8"].up(fmt.Sprintf(services, "192.0.2.7")), ExitFailed, "192.0.2.7", "dns of the system shop has it")
	for address, p := range projects {
		in := func(args ...string) Result { return p.cli(append([]string{"exec", "mail", "busybox"}, args...)...) }
		Await(t, "the project's name server", smokeTimeout, func() error { return in("nslookup", "-type=a", "wiki.example.test.").Failure() })
		says(t, in("nslookup", "-type=a", "wiki.example.test."), 0, "Address: "+address)
		says(t, in("nslookup", "-type=a", "dns."), 0, "Address: 172.20.0.53")
		says(t, in("hostname", "-f"), 0, "mail.example.org")
		says(t, p.cli("ps", "--format", "{{.Service}} {{.IPAddresses}}"), 0, "172.20.0.53", address)
		for other := range projects {
			says(t, in("nslookup", "-type=a", "wiki.example.test.", other), 0, "Address: "+other)
		}
	}
}
