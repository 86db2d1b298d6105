package cli

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
	"github.com/isonomia-mesh/isonomia/node/client/source"
)

// isDestructive reports whether a command can remove services, data or secrets. Any command that is not listed here counts as destructive.
func isDestructive(cmd *cobra.Command) bool {
	switch strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ") {
	case "status", "ps", "images", "history", "logs", "graph", "document", "infrastructure", "ids export", "ingress log",
		"secret list", "secret show", "secret history", "secret set", "secret import",
		"start", "restart", "run", "exec", "cp", "port-forward", "config show", "module shell", "drill",
		"snapshot", "snapshots", "snapshots diff", "snapshots export", "snapshots resolve", "snapshots salvage":
		return false
	case "restore": // a single path replaces nothing unasked
		return !cmd.Flags().Changed("path") || isBoolFlagSet(cmd, "yes")
	}
	return true
}

func changesSecrets(cmd *cobra.Command) bool {
	return cmd.Parent().Name() == "secret" && slices.Contains([]string{"set", "import", "remove"}, cmd.Name())
}

func isBoolFlagSet(cmd *cobra.Command, flag string) bool {
	on, _ := cmd.Flags().GetBool(flag) // false if the command has no such flag
	return on
}

// targetsOneSystem reports whether a command acts on exactly one system. It is false if --system is only an optional filter.
func targetsOneSystem(cmd *cobra.Command) bool {
	flag := cmd.Flags().Lookup("system")
	allSystems := isBoolFlagSet(cmd, "all") && cmd.Annotations[annotationDockerStyleCommand] == "" // for Docker-style commands, --all means all containers, not all systems
	return flag != nil && flag.DefValue == api.DefaultSystem && !allSystems
}

// takesSystemFromModel reports whether the command takes its system from the model that it is given.
func takesSystemFromModel(cmd *cobra.Command, args []string) bool {
	name := cmd.Name()
	return name == "deploy" || name == "up" || name == "create" || name == "pull" || name == "build" || name == "plan" || name == "dev" || len(args) > 0 && (name == "graph" || name == "document")
}

// narrowsToProject reports whether events or top, which otherwise cover the whole cluster, is asked about one project in Docker's way.
func narrowsToProject(cmd *cobra.Command, args []string) bool {
	selects := slices.ContainsFunc([]string{"project-name", "file", "project-directory"}, cmd.Flags().Changed)
	return cmd.Annotations[annotationDockerStyleCommand] != "" && cmd.Flags().Lookup("system") != nil && (selects || cmd.Name() == "events" && len(args) > 0)
}

// systemCalled returns the system of a Compose project whose name, such as my_app, cannot be that of a system. It returns other text as it is.
func systemCalled(typed string) string {
	if state.ValidSystem(typed) || !compose.IsProjectName(typed) {
		return typed
	}
	return compose.SystemName(typed)
}

// chooseSystem fills in a missing --system, from the environment, or else the current directory. Otherwise the default system stays.
func (c *console) chooseSystem(cmd *cobra.Command, args []string) error {
	if flag := cmd.Flags().Lookup("system"); flag != nil && flag.Changed && flag.Value.Type() == "string" {
		_ = flag.Value.Set(systemCalled(flag.Value.String())) // setting a string flag cannot fail
	}
	if !targetsOneSystem(cmd) && !narrowsToProject(cmd, args) {
		return nil
	}
	c.chosenSystem = cmd.Flag("system").Value
	switch named := systemCalled(c.getenv("ISONOMIA_SYSTEM")); {
	case cmd.Flags().Changed("system"):
		return nil
	case c.compose.projectName != "":
		return cmd.Flags().Set("system", compose.SystemName(c.compose.projectName))
	case named != "" && !state.ValidSystem(named):
		return usagef(config.NameHint, "$ISONOMIA_SYSTEM: %q cannot be the name of a system", named)
	case named != "":
		return cmd.Flags().Set("system", named)
	}
	if cmd.Annotations[annotationDockerStyleCommand] != "" {
		c.findParentProject()
	}
	if takesSystemFromModel(cmd, args) && (directory(args) == "." || cmd.Annotations[annotationDockerStyleCommand] != "") {
		return nil
	}
	if project := c.systemOfComposeProject(cmd, args); project != "" {
		return cmd.Flags().Set("system", project)
	}
	here, known := c.systemOfCurrentDir()
	c.otherSystemHere = !known || here != api.DefaultSystem
	switch {
	case !c.otherSystemHere || takesSystemFromModel(cmd, args):
		return nil
	case known:
		return c.useDirectorySystem(cmd, args, here)
	case changesSecrets(cmd):
		return usagef("specify the system with --system", "which system is meant? The model in this directory names a system, but the model cannot be evaluated")
	}
	c.note("using system default, because the model in this directory cannot be evaluated; to select another system, add --system")
	return nil
}

// systemOfCurrentDir returns the system of the model or Compose project in the current directory, or else the default system.
func (c *console) systemOfCurrentDir() (name string, known bool) {
	dir := cmp.Or(c.dir, ".")
	if opts, ok := new(composeState).loadOptions(dir); ok {
		return compose.SystemOf(opts)
	}
	name, known = source.System(dir, c.getenv)
	return cmp.Or(name, api.DefaultSystem), known
}

// useDirectorySystem selects the directory's system, unless the command could as well be meant for the default system. Nobody reads the note
// that a script gets, so only a harmless command at a terminal is spared that check.
func (c *console) useDirectorySystem(cmd *cobra.Command, args []string, here string) error {
	hint := "add --system " + here + " or --system default"
	if isDestructive(cmd) && (c.cannotAsk() || isBoolFlagSet(cmd, "yes")) {
		return usagef(hint, "which system is meant? In a script or with --yes, this command does not take the system %s from the current directory", here)
	}
	if isDestructive(cmd) || !c.canAsk {
		if inUse, err := c.isDefaultSystemInUse(cmd, args, here); err != nil {
			return err
		} else if inUse {
			return usagef(hint, "which system is meant? The project or model in this directory is %s, but the system named default is also in use", here)
		}
	}
	c.note("using system " + here + ", the system of this directory")
	return cmd.Flags().Set("system", here)
}

// isDefaultSystemInUse reports whether the command has something to act on in the default system.
func (c *console) isDefaultSystemInUse(cmd *cobra.Command, args []string, here string) (bool, error) {
	if err := c.connect(); err != nil {
		return false, err
	}
	ctx, client := cmd.Context(), c.connected.API
	status, err := client.Status(ctx, api.DefaultSystem, false)
	if api.CodeOf(err) == api.CodeDenied { // the user has access only to other systems
		return false, nil
	} else if err != nil {
		return false, err
	}
	deployed := len(status.Instances)+len(status.Services) > 0
	switch {
	case changesSecrets(cmd) && !deployed:
		all, err := client.Secrets(ctx, api.DefaultSystem)
		return slices.ContainsFunc(all, func(s api.Secret) bool { return cmd.Name() == "import" || s.Name == args[0] }), err
	case !deployed || len(args) == 0 || cmd.Parent().Name() == "secret":
		return deployed, nil
	}
	service := firstServiceArg(cmd, args)
	if slices.Contains(serviceNames(status), service) {
		return true, nil
	}
	status, _ = client.Status(ctx, here, false) // on an error the status lists no services, so the command is refused
	return !slices.Contains(serviceNames(status), service), nil
}

func firstServiceArg(cmd *cobra.Command, args []string) string {
	if req := new(api.CopyRequest); cmd.Name() == "cp" {
		_, _ = parseCopyArgs(req, args[0], args[1]) // the command itself reports invalid arguments
		return req.Service
	}
	service, _, _ := strings.Cut(args[0], "@")
	return service
}

// setSystemForCompletion sets --system to the system that the command would use in a terminal, so that shell completion lists its services.
func (c *console) setSystemForCompletion(cmd *cobra.Command) {
	if targetsOneSystem(cmd) && !cmd.Flags().Changed("system") {
		here, _ := c.systemOfCurrentDir()
		_ = cmd.Flags().Set("system", cmp.Or(c.getenv("ISONOMIA_SYSTEM"), here)) // setting a string flag cannot fail
	}
}
