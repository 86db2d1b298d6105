package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
)

func TestPS(t *testing.T) {
	t.Parallel()
	dns, stopped, volume := instance("dns", "n1", api.PhaseActive), instance("worker", "n2", api.PhaseStopped), instance("volume-data", "n1", api.PhaseActive)
	dns.Address, dns.Version = "192.0.2.1", "unbound:1.22 0123456789ab"
	dns.Ports = map[string]int{"p53": 5353, "p80": 30000}
	dns.ContainerPorts = map[string]int{"p53": 53, "p80": 80}
	dns.PublishedAs = map[string][]string{"p53": {"tcp", "2001:db8::1/udp"}}
	dns.ClosedPorts = map[string]int{"p80": 80}
	stopped.StoppedBy = "ann"
	volume.Container = "volume"
	n := newFakeNode(t)
	n.answer("GET /v1/status", api.Status{System: "shop", Instances: []api.Instance{dns, volume, stopped}})
	ps := func(flags string) string { return invoke(t, n, strings.Fields("-p shop ps "+flags)).out }

	wantContains(t, ps(""), "shop-dns-1", "unbound:1.22 ", "192.0.2.1:5353->53/tcp, [2001:db8::1]:5353->53/udp, 80/tcp")
	wantContains(t, ps("--format json"), `{"Name":"shop-dns-1","Image":"unbound:1.22"`, `"State":"running"`, `"ID":"shop-dns-1","ExitCode":0`,
		`{"URL":"2001:db8::1","TargetPort":53,"PublishedPort":5353,"Protocol":"udp"},{"URL":"","TargetPort":80,"PublishedPort":0,"Protocol":"tcp"}]`)
	wantContains(t, ps("--format json -a worker"), `"ExitCode":null,"Publishers":[]`)
	for flags, want := range map[string]string{"--services": "dns\n", "-aq": "shop-dns-1\nshop-worker-1\n", "--services --filter status=exited": "worker\n", "-q worker": ""} {
		if got := ps(flags); got != want {
			t.Errorf("ps %s: %q, want %q", flags, got, want)
		}
	}
	wantContains(t, ps("--format {{.Name}}={{.State}}"), "shop-dns-1=running\n")
	if row := newContainerRow(api.Instance{Phase: api.PhaseStopped, StoppedBy: "ann", NeverStarted: true}, 1, compose.Names{}, time.Now()); row.State != containerCreated {
		t.Errorf("a container that has never run is %s", row.State)
	}
	local := api.Instance{Ports: map[string]int{"p80": 8080}, ClosedPorts: map[string]int{"p80": 8080}, PublishedAs: map[string][]string{"p80": {"127.0.0.1/tcp"}}}
	wantContains(t, publishersOf(local)[0].text(), "127.0.0.1:8080->")
	for line, want := range map[string]string{"port dns 53": "192.0.2.1:5353\n", "port --protocol udp dns 53": "[2001:db8::1]:5353\n", "port dns 80": "", "port --index 2 dns 53": "", "port worker 53": ""} {
		if got := invoke(t, n, strings.Fields("-p shop "+line)); got.out != want || (want == "") != (got.code == exitFailed) {
			t.Errorf("%s: %+v, want %q", line, got, want)
		}
	}
}

func TestExitCodeOfAFailedContainer(t *testing.T) {
	t.Parallel()
	in := instance("worker", "n1", api.PhaseActive)
	in.StaysDown, in.ExitCode = true, 137
	if row := containerRows(api.Status{Instances: []api.Instance{in}}, compose.Names{}, in.Since)[0]; row.State != containerExited || row.ExitCode == nil || *row.ExitCode != in.ExitCode {
		t.Errorf("got %+v", row)
	}
}
