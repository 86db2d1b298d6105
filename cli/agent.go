//go:build linux

package cli

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"strconv"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/activate/mirror/relay"
	"github.com/isonomia-mesh/isonomia/activate/mirror/syncer"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/node"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/build"
)

// agentFlags are the flags of the agent command. A flag overrides the configuration file only if the operator gave it.
type agentFlags struct {
	config, data, bind, advertise, name string
	bootstrap, prepare                  bool
	join                                []string
	token, tokenFile                    string
	attributes                          map[string]string
	logFormat                           string
	certLife                            time.Duration
	stopServices, printUnit, rejoin     bool
	closeNodePorts                      bool
	allowed                             rights.Allowed
	ingressAddress                      string
	backWithin                          time.Duration
	serviceLog                          node.ServiceLog
	https, httpsCert, httpsKey          string
	ingress                             node.IngressPorts
	httpsNames                          []string
}

func newAgentCommand(c *console) *cobra.Command {
	f := &agentFlags{}
	cmd := &cobra.Command{
		Use:   "agent (--bootstrap | --join HOST:PORT --token-file FILE)",
		Short: "Run the agent, which makes this machine a node",
		Long: "Run the agent, which is the Isonomia process that makes this machine a node of a cluster. The agent runs until it receives\n" +
			"SIGTERM or you press Ctrl-C. To install and start agents over ssh instead, use isonomia node add.\n\n" +
			"Start the first node of a cluster with --bootstrap. Start every other node with --join and a join token. Later starts need\n" +
			"neither flag, because the data directory records which cluster the node belongs to.\n\n" +
			"When the agent stops, the node's services keep running, and the next agent resumes control of them. No service moves to\n" +
			"another node if the agent is running again within one minute, or within the time set by --back-within.\n\n" +
			"In three cases the services stop with the agent and start on other nodes: when the machine is shutting down, when the agent\n" +
			"receives SIGPWR, and when the agent runs with --stop-services.",
		Example: "  isonomia agent --bootstrap\n" +
			"  isonomia agent --join 10.0.0.1:7878 --token-file token.txt\n" +
			"  isonomia agent --advertise 10.0.0.2:7878 --attribute zone=a\n" +
			"  isonomia agent --bootstrap --prepare && systemctl enable --now isonomia\n" +
			"  isonomia agent --bootstrap --print-unit > /etc/systemd/system/isonomia.service",
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			return runAgentCommand(cmd, c, f)
		},
	}
	f.register(cmd)
	return cmd
}

func (f *agentFlags) register(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.data, "data", node.DefaultDir(), "`DIR` for the node's data")
	flags.StringVar(&f.bind, "bind", "0.0.0.0:7878", "UDP `HOST:PORT` to listen on for other nodes; 0.0.0.0 includes IPv6")
	flags.StringVar(&f.advertise, "advertise", "", "`HOST:PORT` at which other nodes reach this node (default: the address of the default route at the first start)")
	flags.StringVar(&f.name, "name", "", "`NAME` under which the node joins; it cannot be changed later (default: the host name)")
	flags.StringVar(&f.config, "config", "", "read these settings, and attributes = { ... }, from this HCL `FILE`; flags take precedence")
	flags.BoolVar(&f.bootstrap, "bootstrap", false, "create a new cluster, with this machine as its first node")
	flags.DurationVar(&f.certLife, "cert-life", 0, "with --bootstrap: `DURATION` for which the certificates of nodes are valid; they are renewed after half that time (default 168h)")
	flags.StringArrayVar(&f.join, "join", nil, "`HOST:PORT` of any node of the cluster to join (repeatable)")
	flags.StringVar(&f.token, "token", "", "join `TOKEN` for --join; other users of this machine can see command lines, so prefer --token-file")
	flags.StringVar(&f.tokenFile, "token-file", "", "`FILE` with the token for --join (or set $ISONOMIA_TOKEN)")
	flags.StringToStringVar(&f.attributes, "attribute", nil, "`NAME=VALUE`, an attribute of this node that placement rules can refer to (repeatable)")
	flags.Lookup("attribute").DefValue = "" // not "[]"
	registerPermissionFlags(cmd, &f.allowed)
	flags.StringVar(&f.https, "https", "", "serve the dashboard, the API and metrics on TCP `[HOST]:PORT`, to clients that have an API token (default: off)")
	flags.StringSliceVar(&f.httpsNames, "https-name", nil, "an additional host `NAME` or IP address at which clients reach --https (repeatable)")
	flags.StringVar(&f.httpsCert, "https-cert", "", "PEM `FILE` with your own certificate and chain for --https, reloaded when it changes (default: a certificate signed by the cluster)")
	flags.StringVar(&f.httpsKey, "https-key", "", "PEM `FILE` with the key of --https-cert")
	flags.BoolVar(&f.closeNodePorts, "close-node-ports", false, "keep containers from the ports of this machine's own programs, except through an extra host with the address host-gateway; --close-node-ports=false leaves them open (default: close them while a firewall is active)")
	flags.StringVar(&f.ingressAddress, "ingress-address", "", "serve ingresses only on this IP `ADDRESS` (default: all addresses)")
	flags.IntVar(&f.ingress.HTTP, "ingress-http-port", 0, "`PORT` on which ingresses serve HTTP (default 80, or 8080 if the agent may not bind port 80)")
	flags.IntVar(&f.ingress.HTTPS, "ingress-https-port", 0, "TCP and UDP `PORT` on which ingresses serve HTTPS (default 443, or 8443 if the agent may not bind port 443)")
	flags.StringVar(&f.logFormat, "log-format", "text", "`FORMAT` of the log: text or json")
	flags.IntVar(&f.serviceLog.Rate, "service-log-rate", 0, "maximum number of `LINES` per second that are logged from a service's stdout, and from its stderr (default: no limit, or 10000 with --service-log-burst)")
	flags.IntVar(&f.serviceLog.Burst, "service-log-burst", 0, "number of `LINES` that a service may write in a burst before --service-log-rate applies (default 200000)")
	flags.StringVar(&f.serviceLog.Size, "service-log-size", "", "maximum `SIZE` of each service's log; the oldest lines are deleted (default 128MiB)")
	flags.BoolVar(&f.stopServices, "stop-services", false, "stop all services when the agent stops")
	flags.DurationVar(&f.backWithin, "back-within", time.Minute, "`DURATION` that the cluster waits for a stopped agent before moving the node's services; 0 means do not wait")
	flags.BoolVar(&f.rejoin, "rejoin", false, "rejoin the cluster that this node has left")
	flags.BoolVar(&f.prepare, "prepare", false, "save --bootstrap, --join with its token, or --rejoin for the agent's next start only, and exit")
	flags.BoolVar(&f.printUnit, "print-unit", false, "print a systemd unit with these flags, prepare its first start, and exit")
	for _, name := range []string{"config", "token-file", "https-cert", "https-key"} {
		_ = cmd.MarkFlagFilename(name)
	}
	_ = cmd.MarkFlagDirname("data")
	_ = cmd.RegisterFlagCompletionFunc("log-format", cobra.FixedCompletions([]string{"text", "json"}, cobra.ShellCompDirectiveNoFileComp))
}

func runAgentCommand(cmd *cobra.Command, c *console, f *agentFlags) (err error) {
	defer func(started time.Time) {
		if err != nil {
			node.OutlastStartLimit(cmd.Context(), started)
		}
	}(time.Now())
	if err := f.check(c); err != nil {
		return err
	}
	if f.printUnit || f.prepare {
		return f.prepareOrPrintUnit(c, cmd.Flags())
	}
	cfg, err := f.nodeConfig(cmd.Flags().Changed)
	if err != nil {
		return err
	}
	ctx, stop := untilPowerFails(cmd.Context())
	defer stop()
	return node.Run(ctx, cfg)
}

// untilPowerFails returns a context that SIGPWR cancels, too. Init and UPS daemons send that signal before a machine goes down.
func untilPowerFails(ctx context.Context) (told context.Context, stop func()) {
	told, end := context.WithCancelCause(ctx)
	power := make(chan os.Signal, 1)
	signal.Notify(power, syscall.SIGPWR)
	go func() {
		select {
		case <-power:
			end(node.ErrPower)
		case <-told.Done():
		}
	}()
	return told, func() { signal.Stop(power); end(nil) }
}

// check completes the flags from the environment, and rejects invalid values and combinations.
func (f *agentFlags) check(c *console) error {
	var err error
	if f.data, err = filepath.Abs(f.data); err != nil {
		return fmt.Errorf("find data directory %q: %w", f.data, err)
	}
	if f.token, err = readToken(f.token, f.tokenFile, c.getenv); err != nil {
		return err
	}
	if f.bootstrap && len(f.join) > 0 {
		return usagef("--bootstrap creates a new cluster, and --join joins an existing cluster", "--bootstrap and --join cannot be used together")
	}
	if f.certLife != 0 && !f.bootstrap {
		return usagef("the lifetime of certificates is set only once, when the cluster is created", "--cert-life needs --bootstrap")
	}
	addresses := map[string][]string{"bind": {f.bind}, "join": f.join}
	if f.advertise != "" {
		addresses["advertise"] = []string{f.advertise}
	}
	for _, name := range []string{"bind", "advertise", "join"} {
		for _, addr := range addresses[name] {
			if _, _, err := net.SplitHostPort(addr); err != nil {
				return usagef("for example --"+name+" 10.0.0.1:7878, or [2001:db8::1]:7878", "--%s %q is not HOST:PORT", name, addr)
			}
		}
	}
	if f.logFormat != "text" && f.logFormat != "json" {
		return usagef(didYouMean(f.logFormat, []string{"text", "json"}, "use text or json"), "--log-format %q is not known", f.logFormat)
	}
	return nil
}

func ownVersion() string { return node.Version }

// agentHelpers returns the hidden commands that an agent starts.
func agentHelpers() []*cobra.Command {
	return []*cobra.Command{newKeeperCommand(), newProxyCommand(), newAcceptCommand(), newBuildSandboxCommand(),
		newMirrorHelper(relay.Command, "Send a mirror's writes to the other node", relay.Main),
		newMirrorHelper(syncer.Command, "Sync a mirrored disk", syncer.Main)}
}

func newMirrorHelper(command, does string, run func(dataDir, name string) error) *cobra.Command {
	return &cobra.Command{
		Use:     command + " DIR NAME",
		Short:   does + "; started by the agent",
		Example: "  isonomia " + command + " /var/lib/isonomia shop",
		Hidden:  true,
		Args:    cobra.ExactArgs(2),
		RunE:    func(_ *cobra.Command, args []string) error { return run(args[0], args[1]) },
	}
}

func newKeeperCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "keeper DIR [VERSION]",
		Short:   "Supervise the service processes of a node; started by the agent",
		Example: "  isonomia keeper /var/lib/isonomia",
		Hidden:  true,
		Args:    cobra.RangeArgs(1, 2),
		RunE: func(_ *cobra.Command, args []string) error {
			if len(args) == 2 {
				return node.CheckKeeper(args[1])
			}
			return node.RunKeeper(args[0])
		},
	}
}

func newProxyCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "proxy DIR",
		Short:   "Forward traffic between services, and serve ingresses; started by the keeper",
		Example: "  isonomia proxy /var/lib/isonomia",
		Hidden:  true,
		Args:    cobra.ExactArgs(1),
		RunE:    func(_ *cobra.Command, args []string) error { return node.RunProxy(args[0]) },
	}
}

func newAcceptCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:     "accept N PROGRAM [ARGUMENT...]",
		Short:   "Run a program for each connection, at most N at once; started by the keeper",
		Example: "  isonomia accept 40 /usr/sbin/in.fingerd",
		Hidden:  true,
		Args:    cobra.MinimumNArgs(2),
		RunE: func(_ *cobra.Command, args []string) error {
			n, err := strconv.Atoi(args[0])
			if err != nil || n < 1 {
				return usagef("", "%q is not a valid number of connections", args[0])
			}
			return node.RunAcceptor(n, args[1:])
		},
	}
	cmd.Flags().SetInterspersed(false) // later flags belong to the program
	return cmd
}

func newBuildSandboxCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "build-sandbox",
		Short:   "Run a build command in its own namespaces; started by the agent",
		Example: "  isonomia build-sandbox",
		Hidden:  true,
		Args:    noArguments,
		RunE:    func(*cobra.Command, []string) error { return build.RunSandbox() },
	}
}

// nodeConfig returns the configuration from the file, overridden by the flags that were given.
func (f *agentFlags) nodeConfig(given func(flag string) bool) (node.Config, error) {
	var cfg node.Config
	if f.config != "" {
		var err error
		cfg, err = node.LoadConfig(f.config)
		if given("data") || cfg.Dir == "" {
			cfg.Dir = f.data
		}
		usedUp := errors.Is(err, node.ErrTokenFile) && node.IsPrepared(cfg.Dir) // people delete a token that they have used
		if err != nil && !usedUp {
			return node.Config{}, &api.Error{Code: api.CodeUsage, Message: err.Error(), Where: f.config}
		}
	}
	for _, v := range []struct {
		flag  string
		field *string
		value string
	}{
		{"data", &cfg.Dir, f.data}, {"bind", &cfg.Bind, f.bind}, {"advertise", &cfg.Advertise, f.advertise},
		{"name", &cfg.Name, f.name}, {"log-format", &cfg.LogFormat, f.logFormat}, {"service-log-size", &cfg.ServiceLog.Size, f.serviceLog.Size},
		{"https", &cfg.HTTPS.Listen, f.https}, {"https-cert", &cfg.HTTPS.CertFile, f.httpsCert}, {"https-key", &cfg.HTTPS.KeyFile, f.httpsKey},
		{"ingress-address", &cfg.IngressAddress, f.ingressAddress},
	} {
		if given(v.flag) || *v.field == "" {
			*v.field = v.value
		}
	}
	if given("close-node-ports") {
		cfg.CloseNodePorts = &f.closeNodePorts
	}
	if given("ingress-http-port") {
		cfg.Ingress.HTTP = f.ingress.HTTP
	}
	if given("ingress-https-port") {
		cfg.Ingress.HTTPS = f.ingress.HTTPS
	}
	if given("service-log-rate") {
		cfg.ServiceLog.Rate = f.serviceLog.Rate
	}
	if given("service-log-burst") {
		cfg.ServiceLog.Burst = f.serviceLog.Burst
	}
	if len(f.join) > 0 {
		cfg.Join = f.join
	}
	if len(f.attributes) > 0 {
		cfg.Attributes = f.attributes
	}
	if f.token != "" {
		cfg.Token = f.token
	}
	cfg.Bootstrap, cfg.StopServices, cfg.Rejoin, cfg.CertLife = f.bootstrap, f.stopServices, f.rejoin, f.certLife
	cfg.BackWithin, cfg.Allowed = f.backWithin, cfg.Allowed.With(f.allowed.Permissions()...)
	cfg.HTTPS.Names = append(cfg.HTTPS.Names, f.httpsNames...)
	cfg.CheckImages = checkImagesOnNode
	if err := cfg.HTTPS.Check(); err != nil {
		return cfg, usagef("see isonomia agent --help", "%v", err)
	}
	return cfg, nil
}
