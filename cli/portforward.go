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
	// managerPatience is how long a connection waits for a login to find another manager, or for an agent to restart.
	managerPatience = 30 * time.Second
	managerRetry    = 500 * time.Millisecond
)

func newPortForwardCommand(c *console) *cobra.Command {
	f, address := &forwarder{console: c}, ""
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
			mappings, err := parseMappings(args[1:])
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

// portMapping is an argument of port-forward.
type portMapping struct {
	local int // 0: any; or preferSame
	port  string
}

// preferSame stands for the service's own number, or any if that is taken. A number that was typed never gives way: a client
// would reach whatever has it.
const preferSame = -1

func parseMappings(args []string) (all []portMapping, err error) {
	if len(args) == 0 {
		return []portMapping{{local: preferSame}}, nil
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
			all = append(all, portMapping{preferSame, port})
		default:
			all = append(all, portMapping{int(number), port})
		}
	}
	return all, nil
}

type forwarder struct {
	*console
	cluster *api.Client
	req     api.ForwardRequest
	host    netip.Addr

	work   sync.WaitGroup
	fail   context.CancelCauseFunc
	saying sync.Mutex // held while a note is written
}

func (f *forwarder) run(interrupt context.Context, mappings []portMapping) error {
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

func (f *forwarder) listen(ctx context.Context, local int, p api.ForwardPort) (err error) {
	numbers := []int{local}
	if local == preferSame {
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
	f.work.Go(func() { f.accept(ctx, l, req) })
	if f.json {
		return f.printLine(map[string]string{"address": l.Addr().String(), "service": req.Service, "port": p.Port})
	}
	f.sayf("Forwarding %s to port %s of %s.", l.Addr(), oneLine(p.Port), req.Service)
	return nil
}

func (f *forwarder) accept(ctx context.Context, l *net.TCPListener, req api.ForwardRequest) {
	for ctx.Err() == nil {
		if conn, err := l.AcceptTCP(); err == nil {
			f.work.Go(func() { f.carry(ctx, conn, req) })
		} else {
			f.report(ctx, err)
			wait.For(ctx, time.Second) // out of descriptors
		}
	}
}

// carry serves one connection. Its failure ends the command only if the person has lost the right.
func (f *forwarder) carry(ctx context.Context, conn *net.TCPConn, req api.ForwardRequest) {
	defer conn.Close()
	var session io.ReadWriteCloser
	var err error
	wait.Retry(ctx, managerPatience, managerRetry, func() bool {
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
		f.report(ctx, err)
	}
}

func (f *forwarder) report(ctx context.Context, err error) {
	f.saying.Lock()
	defer f.saying.Unlock()
	if ctx.Err() == nil {
		f.note("a forwarded connection has failed: " + explain(err).Message)
	}
}
