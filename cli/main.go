package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/signal"
	"slices"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/internal/startup"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Main runs one command line (without the program's name) and returns the exit code. SIGINT and SIGTERM end the command
// cleanly, and a second SIGINT ends it at once. A second SIGTERM is ignored: the kernel sends several when a
// multi-threaded parent dies, and an agent would leave its keeper behind.
func Main(args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	context.AfterFunc(ctx, func() { signal.Reset(os.Interrupt) })
	defer enableEscapes()()
	return run(ctx, args, newConsole(stdin, stdout, stderr, os.Getenv))
}

// run is Main with the context and the console as parameters, for tests.
func run(ctx context.Context, args []string, c *console) int {
	root := newRootCommand(c)
	args, err := insertDashesBeforeCommand(root, c.takeProjectFlags(root, args))
	if c.json = asksForJSON(args); err != nil {
		return c.fail(err)
	}
	root.SetArgs(append([]string{}, args...)) // never nil: cobra would take os.Args
	root.SetIn(c.in)
	root.SetOut(c.out)
	root.SetErr(c.err)
	err = root.ExecuteContext(ctx)
	c.warnIfStale()
	c.endUploads(ctx)
	var status exitStatus
	switch {
	case err == nil:
		return 0
	case errors.As(err, &status):
		return int(status)
	}
	return c.fail(err)
}

// asksForJSON finds --json before flags are parsed, so that a wrong flag is reported as JSON too.
func asksForJSON(args []string) bool {
	if end := slices.Index(args, "--"); end >= 0 {
		args = args[:end]
	}
	return slices.Contains(args, "--json") || slices.Contains(args, "--json=true")
}

const (
	groupDaily   = "daily"
	groupCluster = "cluster"
	groupDeploy  = "deploy"
	groupState   = "state"
	groupLook    = "look"
	groupOther   = "other"
)

func newRootCommand(c *console) *cobra.Command {
	root := withSubcommands(&cobra.Command{
		Use:   "isonomia",
		Short: "Run Docker Compose projects on several machines",
		Long: "Isonomia runs Docker Compose projects on one or several Linux machines, and adds HTTPS, failover and tested backups. " +
			"There is no central server: every machine runs this program.\n\n" +
			"In a directory with a Compose file, type isonomia in place of docker compose. A deployed project is called a system. " +
			"For programs without images, you can describe a system in HCL files, which are called a model.",
		Example: "  isonomia node add --containers root@m1 root@m2 root@m3   # set up a cluster\n" +
			"  isonomia up       # deploy the Compose project in this directory\n" +
			"  isonomia status\n" +
			"  isonomia dev .    # try the project in a cluster on this machine, as root",
		SilenceErrors: true,
		SilenceUsage:  true,
	})
	root.CompletionOptions.DisableDefaultCmd = true
	root.PersistentPreRunE = func(cmd *cobra.Command, args []string) error {
		if cmd.Annotations[annotationDockerStyleCommand] == "" {
			startup.RestoreGC()
		}
		if cmd.Flags().Changed("context") && c.context == "" { // an unset variable of a script must not mean the current one
			return usagef("see isonomia context list", "--context is empty")
		}
		if err := c.checkProjectDirectory(); err != nil {
			return err
		}
		defer c.recordFlagsForHints(cmd)
		if err := c.chooseSystem(cmd, args); err != nil {
			return err
		}
		c.resolveComposeNames(cmd, args)
		return nil
	}
	root.SetFlagErrorFunc(flagError)
	flags := root.PersistentFlags()
	flags.StringVar(&c.node, "node", "", "Unix `SOCKET` of the node to talk to (default: $ISONOMIA_NODE, else this machine's node)")
	flags.StringVar(&c.context, "context", "", "`NAME` of the login to use (default: $ISONOMIA_CONTEXT, else the current one)")
	_ = root.RegisterFlagCompletionFunc("context", c.completeContexts)
	flags.BoolVar(&c.json, "json", c.json, "print JSON to stdout, errors included")
	_ = root.MarkPersistentFlagFilename("node")
	root.AddGroup(
		&cobra.Group{ID: groupDaily, Title: "Every day:"},
		&cobra.Group{ID: groupCluster, Title: "Machines and access:"},
		&cobra.Group{ID: groupDeploy, Title: "More ways to deploy:"},
		&cobra.Group{ID: groupState, Title: "Snapshots and backups:"},
		&cobra.Group{ID: groupLook, Title: "Monitoring and troubleshooting:"},
		&cobra.Group{ID: groupOther, Title: "Other:"},
	)
	addGroup(root, groupDaily, newUpCommand(c), newDownCommand(c), newPSCommand(c), newPullCommand(c), newImagesCommand(c), newStatusCommand(c), newLogsCommand(c), newExecCommand(c), newRunCommand(c), withFileArguments(newCopyCommand(c)), newRestartCommand(c), newRollbackCommand(c))
	addGroup(root, groupCluster, newAgentCommand(c), newDevCommand(c), newNodeCommand(c), newTokenCommand(c), newLoginCommand(c), newContextCommand(c), newPeopleCommand(c), newAPITokenCommand(c), newCACommand(c), newMembersCommand(c), newClusterCommand(c), newInfrastructureCommand(c), newWhatIfCommand(c), newDrainCommand(c), newLeaveCommand(c), newRemoveCommand(c), newRecoverCommand(c), newReconstructCommand(c), withFileArguments(newRecoveryKeyCommand(c)))
	addGroup(root, groupDeploy, newDeployCommand(c), newSecretCommand(c), newInitCommand(c), newBuildCommand(c), newPushCommand(c), newPlanCommand(c), newUndeployCommand(c), newAbortCommand(c), newCreateCommand(c), newStopCommand(c), newStartCommand(c), newKillCommand(c), newRemoveContainersCommand(c), newWaitCommand(c), newScaleCommand(c), newModuleCommand(c))
	addGroup(root, groupState, newSnapshotCommand(c), newSnapshotsCommand(c), newRestoreCommand(c), newPromoteCommand(c), newDrillCommand(c), newBackupCommand(c), newCheckCommand(c), newGCCommand(c))
	addGroup(root, groupLook, newLSCommand(c), newPortCommand(c), newVolumesCommand(c), newStatsCommand(c), newPortForwardCommand(c), newTopCommand(c), newDFCommand(c), newUICommand(c), newAlertsCommand(c), newCertificatesCommand(c), newGraphCommand(c), newDocumentCommand(c), newHistoryCommand(c), newPortsCommand(c), newIngressCommand(c), newAddressesCommand(c), newIDsCommand(c), eventsCommand(c, &api.EventQuery{}), newAuditCommand(c), newDoctorCommand(c), newProfileCommand(c))
	addGroup(root, groupOther, newConfigCommand(c), newImportCommand(c), newVersionCommand(c), newCompletionCommand())
	root.AddCommand(append(agentHelpers(), withFileArguments(newManualCommand()))...)
	c.addComposeCommands(root)
	root.SetHelpCommand(newHelpCommand())
	completeNoFilesByDefault(root)
	foldHelp(root, min(c.width, 100))
	return root
}

// withSubcommands makes cmd a command that takes no arguments of its own. Unless it has a RunE, it shows its help.
func withSubcommands(cmd *cobra.Command, subcommands ...*cobra.Command) *cobra.Command {
	cmd.Args = subcommandOnly
	if cmd.RunE == nil {
		cmd.RunE = func(cmd *cobra.Command, _ []string) error { return cmd.Help() }
	}
	cmd.AddCommand(subcommands...)
	return cmd
}

func addGroup(root *cobra.Command, id string, commands ...*cobra.Command) {
	for _, cmd := range commands {
		cmd.GroupID = id
		root.AddCommand(cmd)
	}
}

// foldHelp has all help broken into lines at width. That happens only when help is shown: agent and keeper would keep the garbage.
func foldHelp(root *cobra.Command, width int) {
	help, usage := root.HelpFunc(), root.UsageFunc()
	root.SetHelpFunc(func(c *cobra.Command, args []string) {
		var paragraphs []string
		for text := range strings.SplitSeq(c.Long, "\n\n") {
			paragraphs = append(paragraphs, strings.Join(fold(oneLine(text), width), "\n"))
		}
		c.Long = strings.Join(paragraphs, "\n\n")
		help(c, args)
	})
	root.SetUsageFunc(func(c *cobra.Command) error { // a template would keep the linker from dropping unused methods
		out, text := c.OutOrStderr(), &strings.Builder{}
		c.SetOut(text)
		defer c.SetOut(out)
		err := usage(c)
		own, above := c.LocalFlags(), c.InheritedFlags()
		fmt.Fprint(out, strings.NewReplacer(own.FlagUsages(), own.FlagUsagesWrapped(width), above.FlagUsages(), above.FlagUsagesWrapped(width),
			"for more information about a command.", "for more information.").Replace(text.String()))
		return err
	})
}

func newHelpCommand() *cobra.Command {
	return &cobra.Command{
		Use:     "help [COMMAND]",
		Short:   "Show help for a command",
		Example: "  isonomia help deploy",
		GroupID: groupOther,
		ValidArgsFunction: func(cmd *cobra.Command, _ []string, _ string) ([]string, cobra.ShellCompDirective) {
			return commandNames(cmd.Root()), cobra.ShellCompDirectiveNoFileComp
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			found, rest, err := cmd.Root().Find(args)
			if err != nil {
				return err
			}
			if len(rest) > 0 {
				return unknownCommand(found, rest[0])
			}
			found.InitDefaultHelpFlag()
			return found.Help()
		},
	}
}
