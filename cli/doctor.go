package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"net/netip"
	"os"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/login"
	"github.com/isonomia-mesh/isonomia/node/monitor/doctor"
)

type doctorFlags struct {
	data, config, bind, name string
	peers                    []string
	bundle, log              string
}

func newDoctorCommand(c *console) *cobra.Command {
	f := &doctorFlags{}
	cmd := &cobra.Command{
		Use:   "doctor",
		Short: "Check this machine and its network, and suggest fixes",
		Long: "Check that this machine has what a node needs: kernel features, cgroups, a suitable disk, a correct clock, and UDP\n" +
			"connectivity to each other node. Run the command as the user that runs the agent. The command works whether or not the agent\n" +
			"is running, and changes nothing.\n\n" +
			"On a computer that is logged in to a cluster but is not a node, the command checks the login and the connection to the\n" +
			"manager nodes.\n\n" +
			"The exit code is 1 if a check fails. Warnings do not affect the exit code.",
		Example: "  isonomia doctor\n" +
			"  isonomia doctor --peer 10.0.0.1         # before this machine joins\n" +
			"  isonomia doctor --bundle report.json    # for a bug report",
		Args: noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error { return f.run(cmd.Context(), c) },
	}
	flags := cmd.Flags()
	flags.StringVar(&f.data, "data", "", "the agent's data `DIR` (default: the data directory of this machine's node)")
	flags.StringVar(&f.config, "config", "", "the agent's configuration `FILE` (default: the file that the running agent uses)")
	flags.StringVar(&f.bind, "bind", "", "`HOST:PORT` that the agent will listen on (default: its last port, or 7878)")
	flags.StringVar(&f.name, "name", "", "`NAME` under which the node will join (default: the host name)")
	flags.StringArrayVar(&f.peers, "peer", nil, "`HOST[:PORT]` of a running node to check, in addition to the cluster's known nodes (repeatable)")
	flags.StringVar(&f.bundle, "bundle", "", "also write a diagnostic report, without secrets, to a new JSON `FILE`")
	flags.StringVar(&f.log, "log", "", "`FILE` with the agent's log, for --bundle (default: its standard error, or systemd's journal)")
	_ = cmd.MarkFlagDirname("data")
	for _, name := range []string{"config", "bundle", "log"} {
		_ = cmd.MarkFlagFilename(name)
	}
	return cmd
}

func (f *doctorFlags) run(ctx context.Context, c *console) error {
	if err := f.check(); err != nil {
		return err
	}
	_ = os.Setenv("QUIC_GO_DISABLE_RECEIVE_BUFFER_WARNING", "1") // silence the QUIC library's warning, because doctor reports a small UDP buffer itself
	o, err := f.examineLoginOrNode(ctx, c)
	if err = cmp.Or(err, ctx.Err()); err != nil {
		return err
	}
	o.Version, o.Platform, o.Time = ownVersion(), runtime.GOOS+"/"+runtime.GOARCH, c.now().UTC()
	report := doctor.Judge(o)
	if !c.json {
		fmt.Fprint(c.out, renderFindings(report, c.paint(), c.wrapWidth()))
	}
	if f.bundle != "" {
		err = f.writeSupportBundle(ctx, c, o)
	}
	if err == nil && c.json {
		err = c.printJSON(report)
	}
	if err == nil && report.Failures > 0 {
		return exitStatus(exitFailed)
	}
	return err
}

func (f *doctorFlags) check() error {
	for i, given := range f.peers {
		var ok bool
		if f.peers[i], ok = parsePeerAddress(given); !ok {
			return usagef("for example --peer 10.0.0.1, or [2001:db8::1]:7878", "--peer %q is not HOST or HOST:PORT", given)
		}
	}
	if _, _, err := net.SplitHostPort(f.bind); err != nil && f.bind != "" {
		return usagef("for example --bind 0.0.0.0:7878", "--bind %q is not HOST:PORT", f.bind)
	}
	if f.log != "" && f.bundle == "" {
		return usagef("add --bundle FILE", "--log is read only for a bundle, so it needs --bundle")
	}
	if _, err := os.Lstat(f.bundle); err == nil {
		return usagef("choose another file name, or remove the existing file", "--bundle %s exists already", f.bundle)
	}
	return nil
}

// parsePeerAddress validates the value of --peer, and returns it as HOST:PORT, adding the default port if needed.
func parsePeerAddress(given string) (addr string, ok bool) {
	host, port, err := net.SplitHostPort(given)
	if err != nil {
		host, port = strings.Trim(given, "[]"), "7878"
	}
	_, notIP := netip.ParseAddr(host)
	number, err := strconv.ParseUint(port, 10, 16)
	return net.JoinHostPort(host, port), err == nil && number > 0 && host != "" && (notIP == nil || !strings.ContainsAny(host, ":/@, \t\n"))
}

// examineLoginOrNode checks the user's login to a cluster, if there is one and this machine is not a node. Otherwise it checks this machine as a node.
func (f *doctorFlags) examineLoginOrNode(ctx context.Context, c *console) (doctor.Observed, error) {
	cfg := c.clientConfig()
	if f.data+f.config+f.bind+f.name == "" && (cfg.Node+cfg.Context != "" || !hasOwnNode()) {
		l, err := cfg.OpenLogin()
		if api.CodeOf(err) == api.CodeUsage {
			return doctor.Observed{}, err
		}
		if err == nil {
			return examineLogin(ctx, l, f.peers), nil
		}
		if !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR) && !errors.Is(err, fs.ErrPermission) {
			return doctor.Observed{Login: &doctor.Login{Err: err}, Cluster: doctor.Cluster{Err: err}}, nil
		}
	}
	return f.examineNode(ctx, c)
}

func examineLogin(ctx context.Context, l *login.Login, further []string) doctor.Observed {
	defer l.Close()
	person := l.Person()
	o := doctor.Observed{Login: &doctor.Login{Name: person.Name, Role: person.Role}}
	for _, m := range person.Managers {
		o.Peers = append(o.Peers, doctor.Peer{Address: m.Address, ID: m.ID})
	}
	var wg sync.WaitGroup
	wg.Go(func() { o.Peers = doctor.Survey(ctx, doctor.Stranger, o.Peers, further) })
	o.Cluster = doctor.Ask(ctx, l.Client())
	wg.Wait()
	for _, m := range o.Cluster.Members {
		if i := slices.IndexFunc(o.Peers, func(p doctor.Peer) bool { return p.ID == m.ID }); i >= 0 {
			o.Peers[i].Name = m.Name
		}
	}
	return o
}

// maxListedPeers is the largest number of peers for which doctor also lists the checks that passed.
const maxListedPeers = 5

// renderFindings lists the worst findings last, so that they stay on the screen. Remedies are never wrapped, so that they can be pasted.
func renderFindings(r doctor.Report, p painter, width int) string {
	const statusWidth, codeWidth = 9, 15
	pad := strings.Repeat(" ", statusWidth+codeWidth)
	folded := func(text string) string { return strings.Join(fold(oneLine(text), width-len(pad)), "\n"+pad) }
	colours := map[doctor.Status]func(string) string{doctor.OK: p.green, doctor.Note: p.dim, doctor.Warning: p.yellow, doctor.Failure: p.red}
	var b strings.Builder
	for _, status := range []doctor.Status{doctor.OK, doctor.Note, doctor.Warning, doctor.Failure} {
		list := slices.DeleteFunc(slices.Clone(r.Findings), func(f doctor.Finding) bool {
			return f.Status != status || status == doctor.OK && f.Peer != "" && len(r.Peers) > maxListedPeers
		})
		for i, f := range list {
			if f.Peer != "" && !strings.Contains(f.Message, f.Peer+" ") {
				f.Message = f.Peer + ": " + f.Message
			}
			fmt.Fprintf(&b, "%s%-*s%s\n", colours[status](fmt.Sprintf("%-*s", statusWidth, status)), codeWidth, f.Code, folded(f.Message))
			if i+1 < len(list) && list[i+1].Effect == f.Effect && list[i+1].Remedy == f.Remedy {
				continue
			}
			if f.Effect != "" {
				b.WriteString(pad + folded(f.Effect) + "\n")
			}
			if f.Remedy != "" {
				b.WriteString(pad[:statusWidth] + p.cyan(strings.ReplaceAll(cleanText(f.Remedy), "\n", " ")) + "\n")
			}
			b.WriteString("\n")
		}
	}
	summary := fmt.Sprintf("%s, %s: %s, %s.", count(len(r.Findings), "check"), count(len(r.Peers), "peer"), count(r.Failures, "failure"), count(r.Warnings, "warning"))
	return b.String() + p.bold(summary) + "\n"
}
