//go:build linux

package testcluster

import (
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// BenchmarkSamples measures the processor time of agent, keeper and proxy in seconds with a scrape, and without one in turn. A scrape
// takes a measurement, asks the proxy and prints the result, so the difference is more than what a node spends on that every 15 s.
func BenchmarkSamples(b *testing.B) {
	const (
		services = 20
		rounds   = 40
		step     = 15 * time.Second
	)
	m := Model{Services: []Service{{Name: "web"}}, Extra: "ingress \"shop.test\" {\n service = \"web\"\n tls = \"off\"\n}\n"}
	for i := range services - 1 { // they wake each second, because a service that has not run is not read again
		m.Extra += fmt.Sprintf("service \"s%d\" {\n type = \"process\"\n run { command = [\"/bin/sh\", \"-c\", \"while sleep 1; do :; done\"] }\n}\n", i)
	}
	n := New(b, 1, WithoutInvariants()).Node(0)
	n.Start(WithEnv(testkit.SharedMachine + "="))
	succeeded(b, n.Deploy(m).Failure())
	get := func(via http.RoundTripper, address string) {
		response, err := (&http.Client{Transport: via}).Get(address)
		succeeded(b, err)
		io.Copy(io.Discard, response.Body)
		response.Body.Close()
	}
	get(n.HTTP(0).Transport, "http://"+n.Address().String()) // starts the proxy
	world, err := n.World()
	own := slices.DeleteFunc(world.Processes, func(p Process) bool { return p.Service != "" || !strings.Contains(p.Program, "isonomia") })
	if len(own) != 3 {
		b.Fatal(own, err)
	}
	used := func() (sum time.Duration) {
		for _, p := range own {
			_, _, cpu := procCost(n, p.PID)
			sum += cpu
		}
		return sum
	}
	var extra []time.Duration
	for range rounds {
		before := used()
		time.Sleep(time.Second)
		between := used()
		second := time.After(time.Second)
		get(n.API(), "http://node/metrics")
		<-second
		extra = append(extra, used()-between-(between-before))
	}
	slices.Sort(extra)
	b.ReportMetric(float64(extra[rounds/2]), "ns/op")
	b.ReportMetric(100*extra[rounds/2].Seconds()/step.Seconds(), "%core")
}
