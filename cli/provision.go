package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/term"

	"github.com/isonomia-mesh/isonomia/cli/provision"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/ospackage"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/login"
	"github.com/isonomia-mesh/isonomia/node/locate"
)

func newNodeCommand(c *console) *cobra.Command {
	return withSubcommands(&cobra.Command{
		Use:     "node",
		Short:   "Install, configure, upgrade and uninstall nodes over ssh",
		Example: "  isonomia node add root@n1 root@n2 root@n3\n  isonomia node upgrade",
		RunE: func(*cobra.Command, []string) error {
			return usagef("see isonomia node --help", "node needs one of the subcommands add, allow, list, upgrade and uninstall")
		},
	}, append(nodeHelpers(c), newNodeAddCommand(c), newNodeAllowCommand(c), newNodeListCommand(c), newNodeUpgradeCommand(c), newNodeUninstallCommand(c))...)
}

func newNodeListCommand(c *console) *cobra.Command {
	cmd := newMembersCommand(c)
	cmd.Use, cmd.Aliases, cmd.Example = "list", []string{"ls"}, "  isonomia node list"
	return cmd
}

type sshFlags struct {
	from      string
	ssh       []string
	advertise map[string]string
	dryRun    bool
}

func (f *sshFlags) register(cmd *cobra.Command) {
	flags := cmd.Flags()
	flags.StringVar(&f.from, "from", "", "`PATH` of the release to install: the directory that make dist creates, one of its files, or an executable (default: this program)")
	f.registerSSHOption(cmd)
	flags.BoolVar(&f.dryRun, "dry-run", false, "check the machines and show the steps, but change nothing")
	_ = cmd.MarkFlagFilename("from")
}

func (f *sshFlags) registerSSHOption(cmd *cobra.Command) {
	cmd.Flags().StringArrayVarP(&f.ssh, "ssh-option", "o", nil, "`OPTION` for ssh, such as IdentityFile=~/.ssh/servers (repeatable)")
}

func (f *sshFlags) provisionOptions(ctx context.Context, c *console, args []string) (o provision.Options, err error) {
	_ = os.Setenv("QUIC_GO_DISABLE_RECEIVE_BUFFER_WARNING", "1") // silence the QUIC library's warning about a small UDP buffer, because these commands send little data
	o = provision.Options{Dir: login.Dir(c.getenv), DryRun: f.dryRun, Progress: func(destination, text string) {
		c.sayf("%s: %s", destination, oneLine(text))
	}}
	if c.canAsk {
		o.Password = newSudoPrompt(ctx, c)
	}
	if o.Targets, err = provision.ParseTargets(args, f.ssh, f.advertise); err != nil {
		return o, err
	}
	if o.Source, err = provision.OpenSource(f.from); err != nil {
		return o, err
	}
	cfg := c.clientConfig()
	_, err = cfg.OpenLogin()
	switch o.Context = cfg.Context; {
	case err == nil || cfg.Node != "" || cfg.Context == "" && locate.HasOwnAgent():
		if o.Client, err = c.client(); err == nil {
			o.Login = c.connected.Login()
			c.printContext()
		}
	case errors.Is(err, fs.ErrNotExist):
		err = nil
	}
	return o, err
}

func newNodeAddCommand(c *console) *cobra.Command {
	var f sshFlags
	var o provision.AddOptions
	var closeNodePorts bool
	var allowed rights.Allowed
	cmd := &cobra.Command{
		Use:   "add [NAME=]USER@HOST...",
		Short: "Install Isonomia on machines, and add them to a cluster",
		Long: "Check all the given machines over ssh, then install Isonomia on them and start its agent under systemd. USER must be root,\n" +
			"or be allowed to use sudo. Each node is named after its host, unless you give a NAME. If anything fails, run the same\n" +
			"command again.\n\n" +
			"If you are logged in to a cluster, the machines join that cluster. If you are not logged in, or if --context gives a new\n" +
			"name, the first machine creates a new cluster. You are then logged in as its admin, and the cluster's recovery key, which\n" +
			"decrypts its secrets and backups, is moved to this computer.\n\n" +
			"In a terminal, the command offers to install a container runtime, which Compose projects need. --install installs other\n" +
			"packages of the Linux distribution. To install packages on existing nodes, give the names of those nodes.\n\n" +
			"The flags that begin with --allow let services use host paths, devices and more. isonomia node allow changes that later.",
		Example: "  isonomia node add root@10.0.0.1 root@10.0.0.2 root@10.0.0.3\n" +
			"  isonomia node add --role worker --system shop --from dist edge=ann@10.0.0.4\n" +
			"  isonomia node add --install postgresql,python3-venv n1 n2",
		Args: between(1, -1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if o.Role != "manager" && o.Role != state.RoleWorker {
				return usagef("use manager or worker", "--role %q is not known", o.Role)
			}
			if err := checkDedication(o.Role, o.Systems, cmd.Flags().Changed("system")); err != nil {
				return err
			}
			if o.Person = cmp.Or(o.Person, defaultUserName(c.getenv)); !state.ValidName(o.Person) {
				return usagef(config.NameHint, "--as %q cannot be the name of a user", o.Person)
			}
			for _, name := range o.Packages {
				if !ospackage.Valid(name) {
					return usagef("for example --install postgresql,python3-venv", "--install %q is not the name of a package", name)
				}
			}
			if o.Permissions, err = permissionsInFlags(cmd, allowed); err != nil {
				return err
			}
			if cmd.Flags().Changed("close-node-ports") {
				o.CloseNodePorts = &closeNodePorts
			}
			if c.canAsk && !c.json && !cmd.Flags().Changed("containers") {
				o.Offer = func(nodes []string) (bool, error) { return c.offerContainerRuntime(cmd.Context(), nodes) }
			}
			if o.Options, err = f.provisionOptions(cmd.Context(), c, args); err != nil {
				return err
			}
			if o.Client == nil && o.Context != "" {
				c.sayf("Context %s is new, so the machines form a new cluster.", o.Context)
			}
			report, err := provision.Add(cmd.Context(), o)
			return f.printReport(c, report, err, "ready.")
		},
	}
	f.register(cmd)
	registerPermissionFlags(cmd, &allowed)
	flags := cmd.Flags()
	flags.StringVar(&o.Role, "role", "manager", "`ROLE` of the nodes that join: manager or worker")
	flags.StringSliceVar(&o.Systems, "system", nil, dedicationUsage)
	flags.StringToStringVar(&f.advertise, "advertise", nil, "`HOST=ADDRESS` at which other nodes reach that machine (repeatable; default: the address of its default route)")
	flags.Lookup("advertise").DefValue = "" // otherwise --help shows "[]" as the default
	flags.StringSliceVar(&o.Ignore, "ignore", nil, "continue even if the doctor check with this `CODE` fails, such as peer_udp behind a NAT (repeatable)")
	flags.StringSliceVar(&o.Packages, "install", nil, "also install this `PACKAGE` of the Linux distribution, with apt-get or dnf (repeatable)")
	flags.BoolVar(&o.Runtime, "containers", false, "install runc on machines that have no container runtime; with --containers=false, neither install it nor ask")
	flags.BoolVar(&closeNodePorts, "close-node-ports", false, "keep containers from the ports of each new machine's own programs; --close-node-ports=false leaves them open (default: close them while a firewall is active)")
	flags.StringVar(&o.Person, "as", "", "your user `NAME` in a new cluster (default: your user name on this computer)")
	flags.StringVar(&o.KeyFile, "recovery-key-file", "", "write the recovery key of a new cluster to this new `FILE` (default: a file next to your saved login)")
	_ = cmd.MarkFlagFilename("recovery-key-file")
	return cmd
}

func (c *console) offerContainerRuntime(ctx context.Context, nodes []string) (accepted bool, err error) {
	err = c.confirm(ctx, fmt.Sprintf("Compose files need a container runtime. Install the package %s on %s?", ospackage.Runtime, strings.Join(nodes, ", ")))
	if api.CodeOf(err) == api.CodeAborted {
		return false, ctx.Err()
	}
	return err == nil, err
}

func defaultUserName(getenv func(string) string) string {
	if name := strings.ToLower(cmp.Or(getenv("USER"), getenv("USERNAME"))); state.ValidName(name) {
		return name
	}
	return "admin"
}

func newNodeUpgradeCommand(c *console) *cobra.Command {
	var f sshFlags
	var o provision.UpgradeOptions
	cmd := &cobra.Command{
		Use:   "upgrade [NODE | USER@HOST]...",
		Short: "Upgrade Isonomia on the nodes, one node at a time",
		Long: "Replace the Isonomia program over ssh and restart the agent, on the given nodes or on all nodes. The leader is upgraded\n" +
			"last. Services keep running. For a node that was not added from this computer, give USER@HOST the first time.\n\n" +
			"The command waits until each upgraded node is healthy before it continues with the next node, and stops at the first\n" +
			"problem. If the new agent does not start on a node, the previous version is put back on that node.",
		Example: "  isonomia node upgrade\n  isonomia node upgrade --from dist n3",
		Args:    between(0, -1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if o.Timeout <= 0 {
				return usagef("for example --timeout 5m", "--timeout must be positive")
			}
			if o.Options, err = f.provisionOptions(cmd.Context(), c, args); err != nil {
				return err
			}
			if o.SSHOptions = f.ssh; o.Client == nil {
				return usagef("see isonomia login --help", "you are not logged in to a cluster")
			}
			report, err := provision.Upgrade(cmd.Context(), o)
			return f.printReport(c, report, err, "up to date.")
		},
	}
	f.register(cmd)
	cmd.Flags().BoolVar(&o.AllowDowngrade, "allow-downgrade", false, "allow installing a version that is, or may be, older than the version on a node")
	cmd.Flags().DurationVar(&o.Timeout, "timeout", 2*time.Minute, "`DURATION` to wait for the cluster to be healthy, before and after each node")
	return cmd
}

// printReport prints the result of adding or upgrading nodes. It shows a new login and recovery key even after an error, as a rerun will not.
func (f *sshFlags) printReport(c *console, r provision.Report, err error, success string) error {
	if r.Login != "" {
		c.sayf("You are logged in as %s, an admin of the new cluster.", r.Login)
		c.note(r.Switched)
	}
	if r.RecoveryKey != "" {
		c.sayf("The recovery key is in %s, and nowhere else. Keep a copy in a safe place.", r.RecoveryKey)
	}
	switch {
	case c.json && err != nil:
		return cmp.Or[error](c.printJSON(struct {
			provision.Report
			Error *api.Error `json:"error"`
		}{r, explain(err)}), exitStatus(exitCode(explain(err).Code)))
	case c.json:
		return c.printJSON(r)
	case err == nil && f.dryRun:
		c.sayf("All checks have passed. Nothing was changed.")
	case err == nil:
		c.sayf("%s %s", count(len(r.Machines), "node"), success)
	}
	return err
}

// newSudoPrompt returns a function that asks for each machine's sudo password, so that no machine gets another's unless the user chooses that.
func newSudoPrompt(ctx context.Context, c *console) func(destination string, again bool) (string, error) {
	var last string
	return func(destination string, again bool) (string, error) {
		question := "Password for sudo at " + destination
		if again {
			question = "That password was refused. " + question
		} else if last != "" {
			question += " (press Enter to reuse the previous password)"
		}
		fmt.Fprint(c.err, question+": ")
		defer fmt.Fprintln(c.err)
		typed, err := readPassword(ctx)
		last = cmp.Or(typed, last)
		return last, err
	}
}

// readPassword reads a password without echo, and restores the terminal even after Ctrl-C.
func readPassword(ctx context.Context) (string, error) {
	fd := int(os.Stdin.Fd())
	before, err := term.GetState(fd)
	if err != nil {
		return "", err
	}
	var typed []byte
	done := make(chan struct{})
	go func() { // read in a goroutine, so that cancelling ctx can end the wait
		defer close(done)
		typed, err = term.ReadPassword(fd)
	}()
	select {
	case <-ctx.Done():
		return "", errors.Join(ctx.Err(), term.Restore(fd, before))
	case <-done:
		return string(typed), err
	}
}
