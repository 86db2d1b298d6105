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

	"github.com/isonomia-mesh/isonomia/cli/internal/provision"
	"github.com/isonomia-mesh/isonomia/cli/login"
	"github.com/isonomia-mesh/isonomia/internal/locate"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/ospackage"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func newNodeCommand(c *console) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "node",
		Short:   "Set up, list, upgrade and uninstall machines",
		Example: "  isonomia node add root@n1 root@n2 root@n3\n  isonomia node upgrade",
		Args:    subcommandOnly,
		RunE: func(*cobra.Command, []string) error {
			return usagef("see isonomia node --help", "node needs one of add, list, upgrade and uninstall")
		},
	}
	cmd.AddCommand(append(nodeHelpers(c), newNodeAddCommand(c), newNodeListCommand(c), newNodeUpgradeCommand(c), newNodeUninstallCommand(c))...)
	return cmd
}

func newNodeListCommand(c *console) *cobra.Command {
	cmd := newMembersCommand(c)
	cmd.Use, cmd.Aliases, cmd.Example = "list", []string{"ls"}, "  isonomia node list"
	return cmd
}

// sshFlags are common to the commands that reach machines by ssh.
type sshFlags struct {
	from      string
	ssh       []string
	advertise map[string]string
	dryRun    bool
}

func (f *sshFlags) register(cmd *cobra.Command) {
	cmd.ValidArgsFunction = cobra.NoFileCompletions
	flags := cmd.Flags()
	flags.StringVar(&f.from, "from", "", "`PATH` of the directory of make dist, of one of its files, or of a program (default: this program)")
	flags.StringArrayVarP(&f.ssh, "ssh-option", "o", nil, "`OPTION` for ssh, such as IdentityFile=~/.ssh/servers (repeatable)")
	flags.BoolVar(&f.dryRun, "dry-run", false, "check the machines and show the steps, but change nothing")
	_ = cmd.MarkFlagFilename("from")
}

func (f *sshFlags) options(ctx context.Context, c *console, args []string) (o provision.Options, err error) {
	_ = os.Setenv("QUIC_GO_DISABLE_RECEIVE_BUFFER_WARNING", "1") // these commands send little over UDP
	o = provision.Options{Dir: login.Dir(c.getenv), DryRun: f.dryRun, Progress: func(destination, text string) {
		c.sayf("%s: %s", destination, oneLine(text))
	}}
	if c.canAsk {
		o.Password = sudoPasswords(ctx, c)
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
			c.sayContext()
		}
	case errors.Is(err, fs.ErrNotExist):
		err = nil
	}
	return o, err
}

func newNodeAddCommand(c *console) *cobra.Command {
	var f sshFlags
	var o provision.AddOptions
	cmd := &cobra.Command{
		Use:   "add [NAME=]USER@HOST...",
		Short: "Install Isonomia on machines, and make them nodes",
		Long: "Check all machines over ssh, then install the program and start its agent under systemd. USER is root, or may use sudo.\n" +
			"A node is named after its host, unless you give a NAME.\n\n" +
			"If you are logged in, the machines join that cluster. Otherwise the first one creates a cluster: you are logged in as\n" +
			"its admin, and its recovery key moves to this computer. So it does with a new name for --context. After any failure, repeat the command.\n\n" +
			"On a terminal, it offers to install a container runtime. --install adds other packages, also to nodes that you have: give their names.",
		Example: "  isonomia node add root@10.0.0.1 root@10.0.0.2 root@10.0.0.3\n" +
			"  isonomia node add --role worker --from dist edge=ann@10.0.0.4\n" +
			"  isonomia node add --install postgresql,python3-venv n1 n2",
		Args: between(1, -1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if o.Role != "manager" && o.Role != state.RoleWorker {
				return usagef("use manager or worker", "--role %q is not known", o.Role)
			}
			if o.Person = cmp.Or(o.Person, personName(c.getenv)); !state.ValidName(o.Person) {
				return usagef(config.NameHint, "--as %q cannot be the name of a person", o.Person)
			}
			for _, name := range o.Packages {
				if !ospackage.Valid(name) {
					return usagef("for example --install postgresql,python3-venv", "--install %q is not the name of a package", name)
				}
			}
			if c.canAsk && !c.json && !cmd.Flags().Changed("containers") {
				o.Offer = func(nodes []string) (bool, error) { return c.offerRuntime(cmd.Context(), nodes) }
			}
			if o.Options, err = f.options(cmd.Context(), c, args); err != nil {
				return err
			}
			if o.Client == nil && o.Context != "" {
				c.sayf("Context %s is new, so the machines form a new cluster.", o.Context)
			}
			report, err := provision.Add(cmd.Context(), o)
			return f.conclude(c, report, err, "ready.")
		},
	}
	f.register(cmd)
	flags := cmd.Flags()
	flags.StringVar(&o.Role, "role", "manager", "`ROLE` of the nodes that join: manager or worker")
	flags.StringToStringVar(&f.advertise, "advertise", nil, "`HOST=ADDRESS` at which others reach that machine (repeatable; default: that of its default route)")
	flags.Lookup("advertise").DefValue = "" // not "[]"
	flags.StringSliceVar(&o.Ignore, "ignore", nil, "go on although the doctor's check `CODE` fails, such as peer_udp behind a NAT (repeatable)")
	flags.StringSliceVar(&o.Packages, "install", nil, "also install this `PACKAGE` of the distribution, with apt-get or dnf (repeatable)")
	flags.BoolVar(&o.Runtime, "containers", false, "install runc where there is no container runtime; =false: do not ask")
	flags.StringVar(&o.Person, "as", "", "your `NAME` in a new cluster (default: your user name)")
	flags.StringVar(&o.KeyFile, "recovery-key-file", "", "new `FILE` for the recovery key of a new cluster (default: beside the login)")
	_ = cmd.MarkFlagFilename("recovery-key-file")
	return cmd
}

func (c *console) offerRuntime(ctx context.Context, nodes []string) (accepted bool, err error) {
	err = c.confirm(ctx, fmt.Sprintf("Compose files need a container runtime. Install the package %s on %s?", ospackage.Runtime, strings.Join(nodes, ", ")))
	if api.CodeOf(err) == api.CodeAborted {
		return false, ctx.Err()
	}
	return err == nil, err
}

func personName(getenv func(string) string) string {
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
		Short: "Upgrade Isonomia on one node after the other",
		Long: "Replace the program over ssh and restart the agent, on the given nodes or on all, the leader last. Services keep running.\n" +
			"Give USER@HOST once for a node that was not added from this computer.\n\n" +
			"The next node waits until this one is well, and the command stops at the first problem. A node on which the new\n" +
			"agent does not start gets its former program back.",
		Example: "  isonomia node upgrade\n  isonomia node upgrade --from dist n3",
		Args:    between(0, -1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if o.Timeout <= 0 {
				return usagef("for example --timeout 5m", "--timeout must be positive")
			}
			if o.Options, err = f.options(cmd.Context(), c, args); err != nil {
				return err
			}
			if o.SSHOptions = f.ssh; o.Client == nil {
				return usagef("see isonomia login --help", "you are not logged in to a cluster")
			}
			report, err := provision.Upgrade(cmd.Context(), o)
			return f.conclude(c, report, err, "up to date.")
		},
	}
	f.register(cmd)
	cmd.Flags().BoolVar(&o.AllowDowngrade, "allow-downgrade", false, "install a version that is older than a node's, or may be")
	cmd.Flags().DurationVar(&o.Timeout, "timeout", 2*time.Minute, "`DURATION` to wait for the cluster to be well, before and after each node")
	return cmd
}

// conclude tells of a login and a key also after an error, because a repeated command will not.
func (f *sshFlags) conclude(c *console, r provision.Report, err error, success string) error {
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

// sudoPasswords asks for each machine, so that none is sent another's password unless the person says so.
func sudoPasswords(ctx context.Context, c *console) func(destination string, again bool) (string, error) {
	var last string
	return func(destination string, again bool) (string, error) {
		question := "Password for sudo at " + destination
		if again {
			question = "That was refused. " + question
		} else if last != "" {
			question += " (Enter: the same)"
		}
		fmt.Fprint(c.err, question+": ")
		defer fmt.Fprintln(c.err)
		typed, err := readPassword(ctx)
		last = cmp.Or(typed, last)
		return last, err
	}
}

// readPassword turns the terminal's echo on again also after Ctrl-C.
func readPassword(ctx context.Context) (string, error) {
	fd := int(os.Stdin.Fd())
	before, err := term.GetState(fd)
	if err != nil {
		return "", err
	}
	var typed []byte
	done := make(chan struct{})
	go func() { // as in console.confirm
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
