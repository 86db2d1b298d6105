package cli

import (
	"cmp"
	"path"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// newModuleCommand returns the command isonomia module.
func newModuleCommand(c *console) *cobra.Command {
	return withSubcommands(&cobra.Command{
		Use:     "module",
		Short:   "List the modules that run services, and call a module by hand",
		Long:    "A module is the code that starts, stops and snapshots the services of one type. Most modules are built into Isonomia. The others are programs that follow Dysnomia's protocol, for services of type dysnomia.",
		Example: "  isonomia module list\n  isonomia module run accounts snapshot\n  isonomia module shell accounts",
		RunE: func(*cobra.Command, []string) error {
			return &api.Error{Code: api.CodeUsage, Message: "module needs a subcommand: list, run or shell", Hint: "see isonomia module --help"}
		},
	}, newModuleListCommand(c), newModuleRunCommand(c), newModuleShellCommand(c))
}

// foundModule is a module, its origin, and the nodes that have it from that origin.
type foundModule struct {
	Module string   `json:"module"`
	From   string   `json:"from"` // a directory; "isonomia" for a built-in module
	Nodes  []string `json:"nodes"`
}

const builtInOrigin = "isonomia"

func newModuleListCommand(c *console) *cobra.Command {
	return &cobra.Command{
		Use: "list", Short: "List the modules of all nodes, and where they come from", Example: "  isonomia module list",
		Long: "List the modules of all nodes, and where they come from. A built-in module is listed for the nodes that have the programs it needs. A module that was\n" +
			"installed a moment ago is shown within a minute. Modules in packages are not listed.",
		Args: noArguments,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, _ []string) error {
			members, err := client.Members(cmd.Context())
			if err != nil {
				return err
			}
			found := modulesOf(members.Members)
			var rows [][]string
			for _, f := range found {
				nodes := strings.Join(f.Nodes, ", ")
				if len(f.Nodes) == len(members.Members) && len(f.Nodes) > 1 {
					nodes = "all"
				}
				rows = append(rows, []string{f.Module, f.From, nodes})
			}
			return c.printJSONOrText(found, plainTable(c.paint(), c.wrapWidth(), []string{"MODULE", "FROM", "NODES"}, rows))
		}),
	}
}

// modulesOf returns the modules that the members have, built-in ones first.
func modulesOf(members []api.Member) []foundModule {
	all := []foundModule{}
	add := func(module, from, node string) {
		i := slices.IndexFunc(all, func(f foundModule) bool { return f.Module == module && f.From == from })
		if i < 0 {
			i, all = len(all), append(all, foundModule{Module: module, From: from})
		}
		all[i].Nodes = append(all[i].Nodes, node)
	}
	for _, m := range members {
		for typ := range strings.SplitSeq(m.Attributes[state.AttrModules], ",") {
			if typ != "" {
				add(typ, builtInOrigin, m.Name)
			}
		}
		for file := range strings.SplitSeq(m.Attributes[state.AttrDysnomia], ",") {
			if path.IsAbs(file) {
				add(path.Base(file), path.Dir(file), m.Name)
			}
		}
	}
	rank := map[string]int{builtInOrigin: -1}
	slices.SortStableFunc(all, func(a, b foundModule) int {
		return cmp.Or(rank[a.From]-rank[b.From], strings.Compare(a.Module, b.Module), strings.Compare(a.From, b.From))
	})
	return all
}

// callModuleScript is the shell script that calls a service's Dysnomia module. It fails for services of other types.
const callModuleScript = `[ -n "$this_dysnomia_module" ] || { echo "this service is not of type dysnomia: it has no module to run by hand" >&2; exit 2; }
case "$this_dysnomia_module" in */bin/wrapper) exec "$this_dysnomia_module" "$0" "$this_container";; esac
exec "$this_dysnomia_module" "$0" "$this_component" "$this_container"`

func newModuleRunCommand(c *console) *cobra.Command {
	var req api.ExecRequest
	cmd := &cobra.Command{
		Use:   "run SERVICE[@NODE] OPERATION",
		Short: "Run one operation of a service's module",
		Long: "Run one operation of the module of a dysnomia service, on the service's node and with its settings, as Isonomia would. The command passes on\n" +
			"the module's output and exit code.\n\n" +
			"The operations are activate, deactivate, lock, unlock, snapshot, restore and collect-garbage. Many modules exit with 0 for an unknown operation.\n" +
			"Isonomia does not notice what you did: after deactivate, run activate yourself.",
		Example: "  isonomia module run accounts snapshot\n  isonomia module run accounts@n2 activate",
		Args: func(_ *cobra.Command, args []string) error {
			if len(args) != 2 {
				return &api.Error{Code: api.CodeUsage, Message: "module run needs a service and an operation", Hint: "for example isonomia module run accounts snapshot"}
			}
			return nil
		},
		ValidArgsFunction: func(cmd *cobra.Command, args []string, typed string) ([]string, cobra.ShellCompDirective) {
			if len(args) == 1 {
				return []string{"activate", "collect-garbage", "deactivate", "lock", "restore", "snapshot", "unlock"}, cobra.ShellCompDirectiveNoFileComp
			}
			return completeServices(c)(cmd, args, typed)
		},
		RunE: func(cmd *cobra.Command, args []string) error {
			req.Service, req.Node, _ = strings.Cut(args[0], "@")
			req.Command = []string{"/bin/sh", "-c", callModuleScript, args[1]}
			return c.execSurely(cmd, req)
		},
	}
	systemFlag(cmd, &req.System)
	return cmd
}

func newModuleShellCommand(c *console) *cobra.Command {
	var req api.ExecRequest
	cmd := &cobra.Command{
		Use:   "shell SERVICE[@NODE]",
		Short: "Open a shell on a service's node, with its module's settings",
		Long: "Open a shell on a service's node, with the environment that the service's module gets. For a database, the command opens the database client.\n" +
			"isonomia exec does the same, and can also run a single command.",
		Example: "  isonomia module shell accounts",
		Args:    exactlyOne, ValidArgsFunction: completeServices(c),
		RunE: func(cmd *cobra.Command, args []string) error {
			req.Service, req.Node, _ = strings.Cut(args[0], "@")
			return c.execSurely(cmd, req)
		},
	}
	systemFlag(cmd, &req.System)
	return cmd
}
