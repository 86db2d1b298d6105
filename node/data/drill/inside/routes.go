package inside

import (
	"context"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
	"github.com/isonomia-mesh/isonomia/internal/net/splice"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/data/drill"
)

const localHost = "127.0.0.1"

// routeAddresses makes the addresses that a service has in production lead to its instance in the drill.
func (c *sandboxDrill) routeAddresses(ctx context.Context, m drill.Member, in activate.Instance) error {
	if server, ok := c.moduleOf(m).(activate.StandIn); ok && c.StandIns[ServerKey(m.Spec)] != nil {
		routeToTemporaryServer(ctx, m, in, server)
	}
	if in.Spec.Floating {
		p, _ := c.findProcess(ctx, m, in) // ignore the error: a process that has ended has no ports
		for name, port := range p.Ports {
			address := keeper.Address{Host: in.Spec.Host, Port: in.Spec.Ports[name], Path: in.Spec.Sockets[name], Targets: []keeper.Target{{ID: p.Start, Port: port}}}
			if err := c.node.Keeper.SetAddress(ctx, address); err != nil {
				return err
			}
		}
	}
	for _, place := range m.Places {
		for name, port := range place.Ports {
			for _, host := range append(slices.Clone(place.Hosts), c.redirectTarget(m).String()) {
				if host != in.Spec.Host {
					forwardConnections(ctx, hostPort(host, port), hostPort(in.Spec.Host, in.Spec.Ports[name]))
				}
			}
		}
	}
	return nil
}

func routeToTemporaryServer(ctx context.Context, m drill.Member, in activate.Instance, server activate.StandIn) {
	typ, socket := types.Of(in.Type), server.ServerFile(in.Settings)
	for _, host := range append(slices.Clone(m.Places[0].Hosts), localHost) {
		forwardConnections(ctx, net.JoinHostPort(host, typ.Port(in.Settings)), socket)
	}
	if usual := server.ServerFile(Settings(m)); filepath.IsAbs(usual) {
		if info, err := os.Lstat(usual); err == nil && info.Mode().Type() == fs.ModeSocket {
			_ = os.Remove(usual) // remove the host's socket file, which is not connected to anything inside the sandbox
		}
		if os.MkdirAll(filepath.Dir(usual), 0o755) == nil && forwardConnections(ctx, usual, socket) != nil {
			_ = os.Chmod(usual, 0o666)
		}
	}
	if in.Type != types.MySQL {
		return
	}
	// A user's first login to MySQL differs between TCP and a socket, so it cannot be forwarded from one to the other. Later logins can, so log in
	// once now.
	for service, password := range in.Logins {
		user := types.Login(typ.Database(in.Service, in.Settings), service)
		_, _ = server.ServerVersion(ctx, mergeMaps(in.Settings, map[string]string{types.MySQLUsername.String(): user, types.MySQLPassword.String(): string(password)}))
	}
}

func hostPort(host string, port int) string { return net.JoinHostPort(host, strconv.Itoa(port)) }

// forwardConnections forwards connections until the returned listener is closed. It returns nil if the address is taken, as by a program that listens
// on all addresses. An address is a socket path, or a host and a port.
func forwardConnections(ctx context.Context, from, to string) net.Listener {
	network := map[bool]string{true: "unix", false: "tcp"}
	l, err := new(net.ListenConfig).Listen(ctx, network[filepath.IsAbs(from)], from)
	if err != nil {
		return nil
	}
	go func() {
		for client, err := l.Accept(); err == nil; client, err = l.Accept() {
			if server, err := new(net.Dialer).DialContext(ctx, network[filepath.IsAbs(to)], to); err == nil {
				go splice.Join(ctx, client, server)
			} else {
				splice.Reset(client)
			}
		}
	}()
	return l
}
