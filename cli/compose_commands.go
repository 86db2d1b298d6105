package cli

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// composeCommand says what becomes of one command of docker compose, and of its flags, where this program does not define them.
//
// A flag is written as "name" or "n,name". A "=" at the end means that an accepted flag takes a value.
type composeCommand struct {
	name      string
	instead   string            // the command line to use, if this program lacks the command
	because   string            // why it lacks the command
	onlyReads bool              // --dry-run makes no difference
	accepted  []string          // flags that only shape Docker's output, or ask for what happens anyway
	refused   map[string]string // flags that would change the meaning, each with the alternative
}

const useBuilder = "build the image with docker build, and name it in the service's image, with pull_policy: never"

func composeCommands() []composeCommand {
	return []composeCommand{
		{name: "attach", because: "a container's main process has no input", instead: "logs -f SERVICE"},
		{name: "bridge", because: "Isonomia deploys Compose files themselves", instead: "config convert"},
		{name: "build", accepted: []string{"m,memory="}, // BuildKit ignores the memory limit too
			refused: map[string]string{
				"check": "run docker build --check", "print": "the command config prints the build settings", "provenance": useBuilder, "sbom": useBuilder,
			}},
		{name: "commit", because: "images come only from registries, archives and Dockerfiles", instead: "cp SERVICE:PATH DIRECTORY"},
		{name: "config", onlyReads: true},
		{name: "cp"},
		{name: "create", accepted: []string{"quiet-pull"}},
		{name: "down", refused: map[string]string{"rmi": "omit the flag, and then use the command gc, which deletes the images that no rollback needs"}},
		{name: "events", onlyReads: true},
		{name: "exec", refused: map[string]string{"privileged": "add --user root, or give the service the capability with cap_add"}},
		{name: "export", because: "a container's files are not kept as one archive", instead: "cp SERVICE:PATH - > files.tar"},
		{name: "images", onlyReads: true},
		{name: "kill"},
		{name: "logs", onlyReads: true},
		{name: "ls", onlyReads: true},
		{name: "pause", because: "a frozen container would fail its health checks and be replaced", instead: "stop SERVICE"},
		{name: "port", onlyReads: true},
		{name: "ps", onlyReads: true, accepted: []string{"no-trunc"}},
		{name: "publish", because: "the cluster stores the Compose files itself, and needs no registry", instead: "config show"},
		{name: "pull", accepted: []string{"ignore-buildable"}},
		{name: "push"},
		{name: "restart"},
		{name: "rm"},
		{name: "run", accepted: []string{"q,quiet", "quiet-build", "quiet-pull", "name=", "l,label="}, refused: map[string]string{
			"p,publish": "start the service with the command up, and use port-forward", "P,service-ports": "start the service with the command up",
			"use-aliases": "start the service with the command up",
		}},
		{name: "scale"},
		{name: "start"},
		{name: "stats", onlyReads: true, accepted: []string{"no-trunc"}},
		{name: "stop"},
		{name: "top", onlyReads: true},
		{name: "unpause", because: "containers are never paused", instead: "start SERVICE"},
		{name: "up", accepted: []string{"quiet-pull", "quiet-build", "no-color", "menu", "attach=", "no-attach=", "attach-dependencies"},
			refused: map[string]string{"w,watch": "use up --build after each change"}},
		{name: "version", onlyReads: true},
		{name: "volumes", onlyReads: true},
		{name: "wait"},
		{name: "watch", because: "containers get copies of the project's files, and only from a deployment", instead: "up --build"},
	}
}

// addComposeCommands completes root so that it knows every command and flag of docker compose. What root defines itself stays as it is.
func (c *console) addComposeCommands(root *cobra.Command) {
	own := map[string]*cobra.Command{}
	for _, cmd := range root.Commands() {
		own[cmd.Name()] = cmd
	}
	for _, docker := range composeCommands() {
		cmd := own[docker.name]
		if cmd == nil {
			root.AddCommand(docker.refusal())
			continue
		}
		if cmd.Annotations == nil {
			cmd.Annotations = map[string]string{}
		}
		cmd.Annotations[annotationDockerStyleCommand] = "true"
		docker.addFlags(cmd.Flags())
		c.globalComposeFlags().VisitAll(func(f *pflag.Flag) { addUnlessDefined(cmd.Flags(), *f) })
	}
}

func (d composeCommand) addFlags(flags *pflag.FlagSet) {
	for _, written := range d.accepted {
		addUnlessDefined(flags, ignoredFlag(written))
	}
	for written, instead := range d.refused {
		addUnlessDefined(flags, hiddenFlag(written, refusedValue(instead)))
	}
	if d.onlyReads {
		addUnlessDefined(flags, ignoredFlag("dry-run"))
	} else {
		addUnlessDefined(flags, hiddenFlag("dry-run", refusedValue("nothing was done; up --dry-run shows what a deployment would change")))
	}
}

// refusal returns a hidden command that takes any flags and arguments, and fails with the alternative.
func (d composeCommand) refusal() *cobra.Command {
	return &cobra.Command{
		Use:                d.name,
		Short:              "Not supported",
		Long:               fmt.Sprintf("This command of docker compose is not supported, because %s. The example shows the closest alternative.", d.because),
		Example:            "  isonomia " + d.instead,
		Hidden:             true,
		FParseErrWhitelist: cobra.FParseErrWhitelist{UnknownFlags: true},
		RunE: func(*cobra.Command, []string) error {
			return usagef("the closest alternative is: isonomia "+d.instead, "%s is not supported, because %s", d.name, d.because)
		},
	}
}

func hiddenFlag(written string, value pflag.Value) pflag.Flag {
	flag := pflag.Flag{Value: value, Hidden: true}
	name, takesValue := strings.CutSuffix(written, "=")
	if !takesValue {
		flag.NoOptDefVal = "true"
	}
	if flag.Name = name; strings.Contains(name, ",") {
		flag.Shorthand, flag.Name, _ = strings.Cut(name, ",")
	}
	return flag
}

// addUnlessDefined adds a flag whose name is free. If only its letter is taken, as -f is in logs, the flag is added without the letter.
func addUnlessDefined(flags *pflag.FlagSet, flag pflag.Flag) {
	if flags.Lookup(flag.Name) != nil {
		return
	}
	if flags.ShorthandLookup(flag.Shorthand) != nil {
		flag.Shorthand = ""
	}
	flags.AddFlag(&flag)
}

// ignoredValue is the value of a flag that has no effect. Its text is the flag's type.
type ignoredValue string

func (ignoredValue) Set(string) error { return nil }
func (ignoredValue) String() string   { return "" }
func (v ignoredValue) Type() string   { return string(v) }

// ignoredFlag returns a hidden flag that has no effect.
func ignoredFlag(written string) pflag.Flag {
	if strings.HasSuffix(written, "=") {
		return hiddenFlag(written, ignoredValue("string"))
	}
	flag := hiddenFlag(written, ignoredValue("bool"))
	flag.DefValue = "false"
	return flag
}

// refusedValue is the value of a flag that can only be switched off. Its text is the alternative, and it is the error of Set.
type refusedValue string

func (v refusedValue) Set(text string) error {
	if text == "false" {
		return nil
	}
	return v
}

func (v refusedValue) Error() string { return string(v) }
func (refusedValue) String() string  { return "" }
func (refusedValue) Type() string    { return "refused" }

// supportsFlag reports whether cmd has a flag that it does not refuse.
func supportsFlag(cmd *cobra.Command, name string) bool {
	flag := cmd.Flags().Lookup(name)
	return flag != nil && flag.Value.Type() != refusedValue("").Type()
}
