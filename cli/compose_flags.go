package cli

import (
	"errors"
	"os"
	"slices"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/isonomia-mesh/isonomia/node/client/source"
)

// globalComposeFlags returns the flags that docker compose takes before its subcommand, except --dry-run, which each command defines for itself.
// They are hidden, because they would fill the help of every command.
func (c *console) globalComposeFlags() *pflag.FlagSet {
	if c.compose.global != nil {
		return c.compose.global
	}
	flags, opts := pflag.NewFlagSet("", pflag.ContinueOnError), &c.compose.flags
	flags.StringArrayVarP(&opts.Files, "file", "f", nil, "")
	flags.StringArrayVar(&opts.EnvFiles, "env-file", nil, "")
	flags.StringSliceVar(&opts.Profiles, "profile", nil, "")
	flags.StringVarP(&c.compose.projectName, "project-name", "p", "", "")
	flags.StringVar(&opts.ProjectDir, "project-directory", "", "")
	flags.BoolVar(&c.compose.allResources, "all-resources", false, "")
	flags.Func("ansi", "", c.setANSI)
	for _, written := range []string{"progress=", "parallel=", "compatibility"} {
		addUnlessDefined(flags, ignoredFlag(written))
	}
	flags.VisitAll(func(f *pflag.Flag) { f.Hidden = true })
	c.compose.global = flags
	return flags
}

func (c *console) setANSI(when string) error {
	switch when {
	case "never":
		c.live, c.colorOut, c.colorErr = false, false, false
	case "always":
		c.colorOut, c.colorErr = true, true
	case "auto":
	default:
		return errors.New("write never, always or auto")
	}
	return nil
}

// takeProjectFlags handles docker compose's flags before the subcommand, as in "isonomia -f production.yaml logs -f", and returns the arguments for
// cobra. It spells them out as --name=value, because the subcommand may use the letter for another flag. A command that lacks such a flag
// but works on a system, such as status, gets its effect too.
func (c *console) takeProjectFlags(root *cobra.Command, args []string) []string {
	type givenFlag struct{ name, value string }
	known := pflag.NewFlagSet("", pflag.ContinueOnError)
	known.AddFlagSet(c.globalComposeFlags())
	known.Bool("dry-run", false, "")
	var given []givenFlag
	var rest []string
	for len(args) > 0 && isFlag(args[0]) {
		own, length := parseLeadingFlags(known, args)
		if len(own) > 0 {
			_ = known.ParseAll(args[:length], func(f *pflag.Flag, value string) error { // they have just been parsed
				given = append(given, givenFlag{f.Name, value})
				return nil
			})
		} else {
			_, length = parseLeadingFlags(root.PersistentFlags(), args)
			rest = append(rest, args[:length]...)
		}
		args = args[length:]
	}
	cmd, _, _ := root.Find(slices.Concat(rest, args)) // cobra reports an unknown command later
	for _, f := range given {
		onlySelects := cmd.Flags().Lookup(f.name) == nil && cmd.Flags().Lookup("system") != nil
		if !onlySelects || c.globalComposeFlags().Set(f.name, f.value) != nil {
			rest = append(rest, "--"+f.name+"="+f.value)
		}
	}
	return append(rest, args...)
}

// checkProjectDirectory refuses a --project-directory that leads to no project, so that the command does not act on another one instead.
func (c *console) checkProjectDirectory() error {
	dir := c.compose.flags.ProjectDir
	if dir == "" {
		return nil
	}
	if info, err := os.Stat(dir); err != nil || !info.IsDir() {
		return source.Invalid(dir, "--project-directory: %q is not a directory", dir)
	}
	if _, isProject := c.compose.loadOptions("."); !isProject {
		return source.Invalid(dir, "--project-directory: there is no Compose file in %q; name one with -f", dir)
	}
	return nil
}
