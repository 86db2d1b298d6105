package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/cli/internal/compose"
	"github.com/isonomia-mesh/isonomia/cli/source"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// effect is what a command does to its system.
type effect struct {
	destructive bool // it takes services, data or secrets away
	asks        bool // by itself, unless --yes is given
	onSecret    bool
	asInDocker  bool // a script may mean the Compose project of its directory, because one command undoes this
}

// effectOf takes a command that it does not know for destructive.
func effectOf(cmd *cobra.Command) effect {
	switch strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ") {
	case "status", "ps", "images", "history", "logs", "graph", "document", "infrastructure", "ids export", "ingress log",
		"secret list", "secret show", "secret history", "start", "restart", "run", "exec", "cp", "port-forward", "config show", "module shell", "drill",
		"snapshot", "snapshots", "snapshots diff", "snapshots export", "snapshots resolve", "snapshots salvage":
		return effect{}
	case "secret set", "secret import":
		return effect{onSecret: true}
	case "secret remove":
		return effect{onSecret: true, destructive: true}
	case "undeploy", "down", "rollback", "restore", "promote", "gc":
		return effect{destructive: true, asks: true}
	}
	return effect{destructive: true}
}

// systemChoice is the fate of a command without --system, in a directory whose model names a system.
type systemChoice int

const (
	takeDirectory systemChoice = iota
	askForDirectory
	keepDefault
	refuseAsAmbiguous
)

// choose keeps scripts at their target. answers means that a question would be put; defaultInUse, that the command has
// something to act on in the default system.
func (e effect) choose(terminal, answers, defaultInUse bool) systemChoice {
	switch {
	case terminal && !e.destructive, answers && e.asks:
		return takeDirectory
	case answers:
		return askForDirectory
	case e.onSecret && defaultInUse:
		return refuseAsAmbiguous
	case e.destructive && !e.asInDocker, defaultInUse:
		return keepDefault
	}
	return takeDirectory
}

func isSet(cmd *cobra.Command, flag string) bool {
	on, _ := cmd.Flags().GetBool(flag) // false if the command lacks it
	return on
}

// onOneSystem is false also for the commands whose --system only narrows what they do for all.
func onOneSystem(cmd *cobra.Command) bool {
	flag := cmd.Flags().Lookup("system")
	allSystems := isSet(cmd, "all") && cmd.Annotations[dockerVerb] == "" // Docker's --all means all containers
	return flag != nil && flag.DefValue == api.DefaultSystem && !allSystems
}

// readsModel reports whether the command takes its system from the model that it is given.
func readsModel(cmd *cobra.Command, args []string) bool {
	name := cmd.Name()
	return name == "deploy" || name == "up" || name == "pull" || name == "plan" || name == "dev" || len(args) > 0 && (name == "graph" || name == "document")
}

// chooseSystem fills in a missing --system, from the environment or the current directory.
func (c *console) chooseSystem(cmd *cobra.Command, args []string) error {
	if !onOneSystem(cmd) {
		return nil
	}
	c.chosenSystem = cmd.Flag("system").Value
	switch named := c.getenv("ISONOMIA_SYSTEM"); {
	case cmd.Flags().Changed("system"):
		return nil
	case c.compose.projectName != "":
		return cmd.Flags().Set("system", compose.SystemName(c.compose.projectName))
	case named != "" && !state.ValidSystem(named):
		return usagef(config.NameHint, "$ISONOMIA_SYSTEM: %q cannot be the name of a system", named)
	case named != "":
		return cmd.Flags().Set("system", named)
	}
	if cmd.Annotations[dockerVerb] != "" {
		c.findParentProject()
	}
	if readsModel(cmd, args) && (directory(args) == "." || cmd.Annotations[dockerVerb] != "") {
		return nil
	}
	if project := c.namedProject(cmd, args); project != "" {
		return cmd.Flags().Set("system", project)
	}
	here, known := c.systemHere(cmd.Context())
	c.otherSystemHere = !known || here != api.DefaultSystem
	switch {
	case !c.otherSystemHere || readsModel(cmd, args):
		return nil
	case known:
		return c.considerDirectory(cmd, args, here)
	case effectOf(cmd).onSecret:
		return usagef("specify the system with --system", "which system is meant? The model in this directory names a system, but the model cannot be evaluated")
	}
	c.note("using system default, because the model in this directory cannot be evaluated; to select another system, add --system")
	return nil
}

// systemHere returns the system of the model or Compose project in the current directory, or the default one.
func (c *console) systemHere(ctx context.Context) (name string, known bool) {
	dir := cmp.Or(c.dir, ".")
	if opts, ok := new(composition).options(dir); ok {
		return compose.Load(ctx, opts).System()
	}
	name, known = source.System(dir, c.getenv)
	return cmp.Or(name, api.DefaultSystem), known
}

func (c *console) considerDirectory(cmd *cobra.Command, args []string, here string) (err error) {
	if err := c.connect(); err != nil {
		return err
	}
	e, answers := effectOf(cmd), !c.cannotAsk() && !isSet(cmd, "yes")
	_, isProject := new(composition).options(cmp.Or(c.dir, "."))
	e.asInDocker = isProject && cmd.Name() == stopKind
	choice := e.choose(c.canAsk, answers, false)
	if ifInUse := e.choose(c.canAsk, answers, true); ifInUse != choice {
		inUse, err := c.defaultInUse(cmd, args, here)
		if err != nil {
			return err
		}
		if inUse {
			choice = ifInUse
		}
	}
	switch choice {
	case refuseAsAmbiguous:
		return usagef("add --system "+here+" or --system default", "which system is meant? The project or model in this directory is %s, but the system named default is also in use", here)
	case keepDefault:
		c.note(fmt.Sprintf("using system default; for the system of this directory, add --system %s", here))
		return nil
	}
	if err := cmd.Flags().Set("system", here); err != nil {
		return err
	}
	if choice == askForDirectory && !isSet(cmd, "dry-run") {
		return c.confirm(cmd.Context(), "That is the system of this directory. Go on?")
	}
	c.note("using system " + here + ", the system of this directory")
	return nil
}

// defaultInUse reports whether the command has something to act on in the default system.
func (c *console) defaultInUse(cmd *cobra.Command, args []string, here string) (bool, error) {
	ctx, client := cmd.Context(), c.connected.API
	status, err := client.Status(ctx, api.DefaultSystem, false)
	if api.CodeOf(err) == api.CodeDenied { // the caller has only other systems
		return false, nil
	} else if err != nil {
		return false, err
	}
	deployed := len(status.Instances)+len(status.Services) > 0
	switch onSecret := effectOf(cmd).onSecret; {
	case onSecret && !deployed:
		all, err := client.Secrets(ctx, api.DefaultSystem)
		return slices.ContainsFunc(all, func(s api.Secret) bool { return cmd.Name() == "import" || s.Name == args[0] }), err
	case !deployed || len(args) == 0 || cmd.Parent().Name() == "secret":
		return deployed, nil
	}
	service := serviceOf(cmd, args)
	if slices.Contains(serviceNames(status), service) {
		return true, nil
	}
	status, _ = client.Status(ctx, here, false) // without an answer, the target stays
	return !slices.Contains(serviceNames(status), service), nil
}

// serviceOf returns the service that a command's arguments name first.
func serviceOf(cmd *cobra.Command, args []string) string {
	if req := new(api.CopyRequest); cmd.Name() == "cp" {
		_, _ = parseCopy(req, args[0], args[1]) // the command reports that
		return req.Service
	}
	service, _, _ := strings.Cut(args[0], "@")
	return service
}

// completeInSystem has a completion look at the system that the command will get at a terminal.
func (c *console) completeInSystem(ctx context.Context, cmd *cobra.Command) {
	if onOneSystem(cmd) && !cmd.Flags().Changed("system") {
		here, _ := c.systemHere(ctx)
		_ = cmd.Flags().Set("system", cmp.Or(c.getenv("ISONOMIA_SYSTEM"), here)) // any string is accepted
	}
}
