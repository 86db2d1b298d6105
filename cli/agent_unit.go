//go:build linux

package cli

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"unicode"

	"github.com/spf13/pflag"

	"github.com/isonomia-mesh/isonomia/node"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// systemConfigFile is the agent's configuration file, which the systemd unit of an installed package reads.
const systemConfigFile = "/etc/isonomia/agent.hcl"

// singleStartAgentFlags are agent flags that apply to a single start. node.Prepare stores them, and they are never written into a systemd unit.
var singleStartAgentFlags = []string{"bootstrap", "cert-life", "token", "token-file", "rejoin"}

// prepareOrPrintUnit implements the agent's --prepare and --print-unit flags, which set up a later start by systemd.
func (f *agentFlags) prepareOrPrintUnit(c *console, flags *pflag.FlagSet) error {
	if _, err := os.Stat(systemConfigFile); err == nil && f.config == "" && !flags.Changed("data") {
		if os.Geteuid() == 0 {
			f.config = systemConfigFile
		} else if f.prepare {
			return usagef("use sudo, or specify a data directory of your own with --data", "--prepare needs root, because the agent of this machine runs as root")
		}
	}
	cfg, err := f.nodeConfig(flags.Changed)
	if err != nil {
		return err
	}
	if !filepath.IsAbs(cfg.HTTPS.CertFile) || !filepath.IsAbs(cfg.HTTPS.KeyFile) { // copy the paths so that the loop below makes them absolute, because systemd starts the agent in another directory
		f.httpsCert, f.httpsKey = cfg.HTTPS.CertFile, cfg.HTTPS.KeyFile
	}
	for _, path := range []*string{&cfg.Dir, &f.config, &f.httpsCert, &f.httpsKey} {
		if *path == "" {
			continue
		}
		if *path, err = filepath.Abs(*path); err != nil {
			return fmt.Errorf("find the working directory: %w", err)
		}
	}
	if err := cfg.Check(); err != nil {
		return usagef("", "%v", err)
	}
	if f.printUnit {
		return printSystemdUnit(c, cfg, f.systemdUnitArguments(flags))
	}
	for _, arg := range f.systemdUnitArguments(flags) {
		if name, _, _ := strings.Cut(arg, "="); name != "--config" && name != "--join" && flags.Changed(name[2:]) {
			return usagef("write the setting into "+cmp.Or(f.config, systemConfigFile)+", or use --print-unit", "--prepare does not keep %s for the agent's next start", name)
		}
	}
	does, err := node.Prepare(cfg)
	if err == nil {
		c.sayf("At its next start, the agent of %s %s. To start the agent: systemctl enable --now isonomia", cfg.Dir, does)
	}
	return err
}

// printSystemdUnit prints a systemd unit for the agent. It only warns if the agent could not start here, since the unit may be for another machine.
func printSystemdUnit(c *console, cfg node.Config, args []string) error {
	exe, err := os.Executable()
	if err != nil {
		return fmt.Errorf("find the path of this program: %w", err)
	}
	if strings.ContainsAny(exe, `"'\`) || strings.ContainsFunc(exe, unicode.IsControl) {
		return usagef("install the program as /usr/local/bin/isonomia", "systemd does not run a program with the path %q, because it contains a quote, a backslash or a control character", exe)
	}
	if strings.HasPrefix(exe, os.TempDir()+"/") {
		c.warn("the systemd unit runs " + exe + ", which may be gone after a reboot; install the program as /usr/local/bin/isonomia")
	}
	if does, err := node.Prepare(cfg); err != nil {
		reason := err.Error()
		if e, ok := errors.AsType[*api.Error](err); ok {
			reason = e.Message + ". " + e.Hint
		}
		c.warn("this systemd unit will not start as intended: " + reason)
	} else {
		fmt.Fprintf(c.err, "At its next start, the agent of %s %s.\n", cfg.Dir, does)
	}
	if node.FindAgent(cfg.Dir).Runs {
		c.warn("an agent already uses that data directory; if you started the agent by hand, stop it before you start the systemd unit")
	}
	_, err = fmt.Fprint(c.out, node.PrintUnit(exe, cfg.Dir, args...))
	return err
}

// systemdUnitArguments returns the flags that a systemd unit must pass at every start of the agent, except --data, which the unit always has.
func (f *agentFlags) systemdUnitArguments(flags *pflag.FlagSet) (args []string) {
	omitted := append([]string{"data", "print-unit", "prepare", "json", "node"}, singleStartAgentFlags...)
	flags.SortFlags = false
	flags.VisitAll(func(flag *pflag.Flag) {
		completed := flag.Value.Type() == "string" && flag.Value.String() != flag.DefValue
		if (flag.Changed || completed) && !slices.Contains(omitted, flag.Name) {
			for _, value := range f.flagValuesAsArgs(flag) {
				args = append(args, "--"+flag.Name+"="+value)
			}
		}
	})
	return args
}

// flagValuesAsArgs returns the arguments that would set a flag to its current value. They are CSV-quoted, because pflag parses lists as CSV.
func (f *agentFlags) flagValuesAsArgs(flag *pflag.Flag) (values []string) {
	if list, ok := flag.Value.(pflag.SliceValue); ok {
		for _, value := range list.GetSlice() {
			values = append(values, csvField(value))
		}
		return values
	}
	if flag.Name != "attribute" {
		return []string{flag.Value.String()}
	}
	for _, name := range slices.Sorted(maps.Keys(f.attributes)) {
		pair := name + "=" + f.attributes[name]
		if strings.Count(pair, "=") > 1 {
			pair = csvField(pair)
		} else if strings.Trim(pair, `"`) != pair { // pflag strips surrounding quotes unless the value is a list, so repeat the pair
			pair = csvField(pair) + "," + csvField(pair)
		}
		values = append(values, pair)
	}
	return values
}

func csvField(text string) string {
	if !strings.ContainsAny(text, ",\"\r\n") {
		return text
	}
	return `"` + strings.ReplaceAll(text, `"`, `""`) + `"`
}
