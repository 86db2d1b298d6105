package testcluster

import (
	"errors"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
)

// awaitEntrance waits until a balancer's check of a node gets a status.
func awaitEntrance(t *testing.T, n *Node, want int) {
	t.Helper()
	Await(t, fmt.Sprint("the health path of ", n.Name, " to answer ", want), smokeTimeout, func() error {
		response, err := n.HTTP(smokeTimeout).Get("http://" + n.Address().String() + "/.well-known/isonomia/health")
		if err != nil {
			return err
		}
		if response.Body.Close(); response.StatusCode != want {
			return errors.New(response.Status)
		}
		return nil
	})
}

// TestSlowRequests has requests in progress at each stop and death.
//
//soak:timing
func TestSlowRequests(t *testing.T) {
	soak.Only(t)
	c := real(t, 3)
	ca, n := useACME(t, c, loadHost), c.Node(0)
	const update = "  update { steady = \"500ms\" }\n"
	publish := func(s Service) {
		deployed(t, n.Deploy(Model{Services: []Service{s, {Name: "bystander", Pin: []string{"n2"}}}, Extra: fmt.Sprintf("ingress %q { service = %q }\n", loadHost, s.Name)}))
	}
	publish(Service{Name: "orders", Exclusive: true, Pin: []string{"n2"}, Extra: update})
	l := loadSite(t, c.Nodes()[:1], ca, "GET /slow?500ms")
	l.through("a snapshot", func() { l.more(time.Second); deployed(t, cli(t, n, "snapshot", "orders")) })
	l.through("a restore", func() { l.more(time.Second); deployed(t, cli(t, n, "restore", "orders", "--yes")) })
	l.through("another service", func() { publish(Service{Name: "web", Instances: "2", Pin: []string{"n2", "n3"}, Extra: update}) })
	l.through("a death", func() { l.more(time.Second); c.Node(2).Unplug(); l.stop() })
	awaitEntrance(t, n, http.StatusOK)

	n.KillAgent()
	c.Cut(n, c.Node(1))
	awaitEntrance(t, n, http.StatusServiceUnavailable)
	awaitEntrance(t, c.Node(1), http.StatusOK)
	c.Heal()
	awaitEntrance(t, n, http.StatusOK)
	c.Node(2).Plug()
	n.Start()
}
