//go:build linux

package testcluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"strconv"
	"testing"
	"time"
)

func TestPublishedPortKeepsItsAddress_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/bin/busybox")
	c := real(t, 2)
	home := c.Node(1)
	other := c.Node(0)
	p := newComposeProject(t, other, "shop")
	get := func(from *Node, address string) error {
		answer, err := from.HTTP(2 * time.Second).Get("http://" + address + "/hostname")
		if err != nil {
			return err
		}
		return answer.Body.Close()
	}
	known := home.Address().String()
	answers := func(when string) {
		t.Helper()
		Await(t, "the known addresses "+when, failoverTimeout, func() error { return errors.Join(get(other, known+":222"), get(home, "127.0.0.1:223")) })
		if get(other, known+":223") == nil {
			t.Errorf("%s, another machine reaches the port at 127.0.0.1", when)
		}
	}
	local := func(node string) string {
		return composeService("admin", "nodes: "+node, `ports: ["127.0.0.1:223:80"]`)
	}
	both := func(node string) string {
		return local(node) + composeService("git", "nodes: "+node, `ports: ["222:80"]`)
	}

	deployed(t, p.up(both(home.Name)))
	if get(home, other.Address().String()+":222") == nil {
		t.Error("the port is open where the service never ran")
	}
	deployed(t, p.up(both(other.Name)))
	answers("after a move")
	says(t, p.cli("status"), ExitDone, "222 also on "+home.Name)
	home.PowerOff()
	home.PowerOn()
	answers("after a reboot")

	deployed(t, p.up(local(other.Name)))
	Await(t, "the end of the dropped port", smokeTimeout, func() error {
		if connects(t.Context(), other, known+":222") {
			return errors.New("it is open")
		}
		return nil
	})
}

func connects(ctx context.Context, from *Node, address string) bool {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	conn, err := from.DialContext(ctx, "tcp", address)
	if err == nil {
		conn.Close()
	}
	return err == nil
}

func TestImageWithReplicasAdmitsOnlyItsNetworks_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc", "/bin/busybox", postgresPrograms)
	c := real(t, 2)
	p := newShopWithDatabase(t, c.Node(0))
	deployed(t, p.up(`  app: &app {image: ./psql.tar, command: sleep 1d, stop_signal: SIGKILL, environment: {PGPASSWORD: $PASSWORD},
    healthcheck: {test: "true", interval: 1s}, deploy: {update_config: {monitor: 1ms}}}
  apart: {<<: *app, networks: [front], x-isonomia: {placement: {instances: 2}}}
  db: {image: ./postgres.tar, environment: {POSTGRES_USER: shop, POSTGRES_PASSWORD_FILE: /run/secrets/pw}, secrets: [pw],
    volumes: ["data:/var/lib/postgresql/data", "./init:/docker-entrypoint-initdb.d"], `+withReplica+`}
volumes: {data: }
networks: {front: , default: {internal: true}}
secrets: {pw: {environment: PASSWORD}}
`))
	primary := c.NodeNamed(p.awaitPair(""))
	s, err := p.node.API().Status(t.Context(), p.system, false)
	succeeded(t, err)
	var address string
	for _, in := range s.Instances {
		if in.Service == "db" {
			address = net.JoinHostPort(in.Address, strconv.Itoa(in.Ports["main"]))
		}
	}
	for _, at := range []string{"db:5432", "db:5433", address} {
		ask := func(service string) Result {
			return p.cli("exec", service, "--", "psql", "-c", "TABLE t", "postgres://shop@"+at)
		}
		deployed(t, ask("app"))
		says(t, ask("apart@"+primary.Name), 2, "refused")
	}
	for _, n := range c.Nodes() {
		if connects(t.Context(), n, address) {
			t.Errorf("a program of %s connects", n.Name)
		}
	}
	leaveNetwork := fmt.Sprintf(`COPY t TO PROGRAM 'case $(psql -h %s -p 7878 2>&1) in *"not permitted"*) ;; *) exit 1; esac'`, primary.Address())
	deployed(t, p.cli("exec", "app", "--", "psql", "-c", leaveNetwork, "postgres://shop@db"))
}
