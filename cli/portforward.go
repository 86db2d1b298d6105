package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	// forwardConnectTimeout is how long a forwarded connection waits for the client to find another manager node, or for the agent to restart.
	forwardConnectTimeout = 30 * time.Second
	forwardRetryInterval  = 500 * time.Millisecond
)

func newPortForwardCommand(c *console) *cobra.Command {
	f, address := &portForwarder{console: c}, ""
	cmd := &cobra.Command{
		Use:   "port-forward SERVICE[@NODE] [[LOCAL:]PORT...]",
		Short: "Forward local ports to a service",
		Long: "Listen on this machine, and forward each connection to a TCP port of a service, until you press Ctrl-C. This also works for\n" +
			"ports that are not published outside the cluster.\n\n" +
			"PORT is the name or number of the service's port. By default, all ports that the service declares are forwarded; in a\n" +
			"Compose file, these are the entries under ports and expose. LOCAL is the port number on this machine. Write :PORT to use any\n" +
			"free local port.\n\n" +
			"When the service moves or fails over, open connections are closed. New connections wait until they can reach the service on\n" +
			"its new node.",
		Example:           "  isonomia port-forward db 5432\n  isonomia port-forward db 15432:5432\n  isonomia port-forward web@n2 8080:http :admin",
		Args:              between(1, -1),
		ValidArgsFunction: oneArgument(completeServices(c)),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if f.host, err = netip.ParseAddr(address); err != nil {
				return usagef("for example --address 0.0.0.0", "%q is not an IP address", address)
			}
			mappings, err := parsePortMappings(args[1:])
			if err != nil {
				return err
			}
			f.req.Service, f.req.Node, _ = strings.Cut(args[0], "@")
			if f.cluster, err = c.clientFor(cmd, f.req.Service); err != nil {
				return err
			}
			return f.run(cmd.Context(), mappings)
		},
	}
	systemFlag(cmd, &f.req.System)
	cmd.Flags().StringVar(&address, "address", "127.0.0.1", "listen on this `IP` address")
	return cmd
}

type portMapping struct {
	local int // the local port: a number, 0 for any free port, or preferServicePort
	port  string
}

// preferServicePort as a local port means the service's own port number, or any free port if that is taken. A number that the user typed has no
// fallback, because clients would then reach the program that occupies it.
const preferServicePort = -1

func parsePortMappings(args []string) (all []portMapping, err error) {
	if len(args) == 0 {
		return []portMapping{{local: preferServicePort}}, nil
	}
	for _, arg := range args {
		local, port, both := strings.Cut(arg, ":")
		if !both {
			port = local
		}
		switch number, err := strconv.ParseUint(cmp.Or(local, "0"), 10, 16); {
		case port == "" || strings.Contains(port, ":") || both && err != nil:
			return nil, usagef("for example 8080:80, 8080:http or 5432", "%q is not [LOCAL:]PORT", arg)
		case err != nil:
			all = append(all, portMapping{preferServicePort, port})
		default:
			all = append(all, portMapping{int(number), port})
		}
	}
	return all, nil
}

type portForwarder struct {
	*console
	cluster *api.Client
	req     api.ForwardRequest
	host    netip.Addr

	work   sync.WaitGroup
	fail   context.CancelCauseFunc
	noteMu sync.Mutex // serializes the printing of notes
}

func (f *portForwarder) run(interrupt context.Context, mappings []portMapping) error {
	ctx, fail := context.WithCancelCause(interrupt)
	defer f.work.Wait()
	defer fail(nil)
	if f.fail = fail; !f.host.IsLoopback() {
		f.note(fmt.Sprintf("everybody who reaches this machine can connect to %s through the forwarded port, with your permissions", f.req.Service))
	}
	for _, m := range mappings {
		f.req.Port = m.port
		ports, err := f.cluster.PlanForward(ctx, f.req)
		if err != nil {
			return err
		}
		for _, p := range ports {
			if err := f.listen(ctx, m.local, p); err != nil {
				return err
			}
		}
	}
	<-ctx.Done()
	return endOfStream(interrupt, context.Cause(ctx))
}

func (f *portForwarder) listen(ctx context.Context, local int, p api.ForwardPort) (err error) {
	numbers := []int{local}
	if local == preferServicePort {
		numbers = []int{p.Number, 0}
	}
	var l *net.TCPListener
	for _, number := range numbers {
		if l, err = net.ListenTCP("tcp", net.TCPAddrFromAddrPort(netip.AddrPortFrom(f.host, uint16(number)))); err == nil {
			break
		}
	}
	if err != nil {
		return &api.Error{Code: api.CodeFailed, Message: err.Error(), Hint: fmt.Sprintf("choose another local port with NUMBER:%s, or any free port with :%[1]s", p.Port)}
	}
	context.AfterFunc(ctx, func() { l.Close() })
	req := f.req
	req.Port = p.Port
	f.work.Go(func() { f.acceptConnections(ctx, l, req) })
	if f.json {
		return f.printLine(map[string]string{"address": l.Addr().String(), "service": req.Service, "port": p.Port})
	}
	f.sayf("Forwarding %s to port %s of %s.", l.Addr(), oneLine(p.Port), req.Service)
	return nil
}

func (f *portForwarder) acceptConnections(ctx context.Context, l *net.TCPListener, req api.ForwardRequest) {
	for ctx.Err() == nil {
		if conn, err := l.AcceptTCP(); err == nil {
			f.work.Go(func() { f.forwardConnection(ctx, conn, req) })
		} else {
			f.reportError(ctx, err)
			wait.For(ctx, time.Second) // back off, since the process is probably out of file descriptors
		}
	}
}

// forwardConnection forwards one connection to the service. A failure ends the command only if the user's permission was revoked.
func (f *portForwarder) forwardConnection(ctx context.Context, conn *net.TCPConn, req api.ForwardRequest) {
	defer conn.Close()
	var session io.ReadWriteCloser
	var err error
	wait.Retry(ctx, forwardConnectTimeout, forwardRetryInterval, func() bool {
		session, err = f.cluster.Forward(ctx, req)
		return exitCode(api.CodeOf(err)) != exitUnreachable
	})
	switch {
	case session != nil:
		api.Carry(ctx, conn, session, api.FrameInput)
	case api.CodeOf(err) == api.CodeDenied:
		f.fail(err)
	default:
		_ = conn.SetLinger(0)
		f.reportError(ctx, err)
	}
}

func (f *portForwarder) reportError(ctx context.Context, err error) {
	f.noteMu.Lock()
	defer f.noteMu.Unlock()
	if ctx.Err() == nil {
		f.note("a forwarded connection has failed: " + explain(err).Message)
	}
}
