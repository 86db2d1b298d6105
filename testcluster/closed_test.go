//go:build linux

package testcluster

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"
)

// TestClosedPorts_Long tries every port of a node from a machine that is no member, and from services of two systems.
func TestClosedPorts_Long(t *testing.T) {
	Require(t)
	t.Parallel()
	c := New(t, 3, WithSystems("shop", "other"))
	home, stranger := c.Node(0), c.Node(2)
	home.Start()
	c.Node(1).Start()
	first, second := []string{"n1"}, []string{"n2"}
	shop := Model{Extra: "system = \"shop\"\nexpose = \"cluster\"\n", Shared: "3000-3000", Services: []Service{
		{Name: "steered", Port: "7001", Pin: first},
		{Name: "bound", Port: "7002", Listen: "service", Pin: first},
		{Name: "relayed", Port: "7003", Env: map[string]string{"GODEBUG": "multipathtcp=1"}, Pin: first},
		{Name: "far", Port: "shared", Pin: second},
	}}
	const public = 7004
	closed := []uint16{3000, 7001, 7002, 7003}
	deployed(t, home.Deploy(shop))
	deployed(t, home.Deploy(Model{Extra: "system = \"other\"\n", Services: []Service{{Name: "web", Port: fmt.Sprint(public), Pin: first}}}))
	expect := func(from *Node, want ...uint16) {
		t.Helper()
		Await(t, fmt.Sprint(from.Name, " reaches just ", want), smokeTimeout, func() error {
			if open, err := openPorts(t.Context(), from, home); err != nil || !slices.Equal(open, want) {
				return errors.Join(err, fmt.Errorf("it reaches %v", open))
			}
			return nil
		})
	}
	expect(stranger, public)

	get := func(system, service string, port uint16) Result {
		script := fmt.Sprintf(`exec 3<>/dev/tcp/%s/%d && printf 'GET /healthz HTTP/1.0\r\n\r\n' >&3 && grep -m1 ' 200 ' <&3`, home.Address(), port)
		return cli(t, home, "exec", "--system", system, service, "--", "bash", "-c", script)
	}
	for _, port := range closed {
		Await(t, "an answer within the system", smokeTimeout, func() error { return get("shop", "bound", port).Failure() })
		if r := get("other", "web", port); !strings.Contains(r.Stderr, "not permitted") {
			t.Errorf("another system at port %d: %+v", port, r)
		}
	}
	Await(t, "an answer to another node", smokeTimeout, func() error { return get("shop", "far", 7002).Failure() })

	shop.Extra = "system = \"shop\"\n"
	deployed(t, home.Deploy(shop))
	expect(stranger, append(closed, public)...)
}

// openPorts returns the ports of a node, beside the mesh's, to which a machine can connect.
func openPorts(ctx context.Context, from, to *Node) (open []uint16, err error) {
	w, err := to.World()
	for _, l := range w.Listeners {
		try, cancel := context.WithTimeout(ctx, 100*time.Millisecond)
		if c, err := from.DialContext(try, "tcp", netip.AddrPortFrom(to.Address(), l.Address.Port()).String()); err == nil {
			open = append(open, l.Address.Port())
			c.Close()
		}
		cancel()
	}
	slices.Sort(open)
	return slices.DeleteFunc(slices.Compact(open), func(port uint16) bool { return port == meshPort }), err
}
