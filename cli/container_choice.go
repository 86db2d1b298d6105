package cli

import (
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
)

// This file has what stop, start, restart, kill, rm and wait share.

const allServices = "If you name no service, the command acts on all services of the Compose project in the current directory, or of the project\n" +
	"that --system names."

// containerChoice is what a command is about.
type containerChoice struct {
	status   api.Status
	services []string
	last     *compose.Deployed // nil for an HCL model
	files    *compose.Project  // nil without a checkout
}

// instances returns the present instances of the chosen services.
func (c containerChoice) instances() []api.Instance {
	return slices.DeleteFunc(slices.Clone(c.status.Instances), func(in api.Instance) bool { return in.Obsolete || !slices.Contains(c.services, in.Service) })
}

// chooseContainers connects, and finds the services that a command is about. As in Docker, no name means those of the local Compose files and their
// enabled profiles, and a service of these files that has no container is left out.
func (op *operation) chooseContainers(cmd *cobra.Command, named []string) (c containerChoice, err error) {
	ctx := cmd.Context()
	if err := op.connect(); err != nil {
		return c, err
	}
	if err := op.sureOfSystem(ctx, cmd, op.client, named); err != nil {
		return c, err
	}
	if len(named) == 0 && !cmd.Flags().Changed("system") { // in a wrong directory, the default system would be hit
		return c, usagef("to act on all services, run the command in the project's directory, or add --system NAME", "%s needs a service name", cmd.Name())
	}
	if c.status, err = op.client.Status(ctx, op.req.System, false); err != nil {
		return c, err
	}
	if c.last, c.files, err = op.checkoutOf(ctx, c.status); err != nil && len(named) == 0 {
		return c, op.explainUnreadableProject(err)
	}
	deployed := serviceNames(c.status)
	c.services = slices.DeleteFunc(slices.Clone(named), func(name string) bool {
		return !slices.Contains(deployed, name) && c.files != nil && c.files.DeclaresService(name)
	})
	for _, in := range c.status.Instances {
		isMeant := len(named) == 0 && (c.files == nil || c.files.Enables(in.Service))
		if isMeant && runsContainerOrProcess(in) && !in.Obsolete && !slices.Contains(c.services, in.Service) {
			c.services = append(c.services, in.Service)
		}
	}
	return c, nil
}

// checkoutOf returns the last deployment of a Compose project, and its files on this machine, as far as they exist.
func (op *operation) checkoutOf(ctx context.Context, status api.Status) (last *compose.Deployed, files *compose.Project, err error) {
	if _, isProject := op.compose.loadOptions(op.projectDir()); !isProject || !status.Compose && len(status.Instances) > 0 {
		return nil, nil, nil
	}
	history, err := op.composeHistory(ctx, false)
	if err != nil {
		return nil, nil, err
	}
	last = append(history, &compose.Deployed{})[0]
	files, err = op.localProject(ctx, nil, last)
	return last, files, err
}

// addStopTimeoutFlag adds Docker's -t to a command that has waitFlags. Docker also calls it --timeout, so that flag takes a number without a unit for it.
func (op *operation) addStopTimeoutFlag(cmd *cobra.Command) {
	seconds := stopTimeout{&op.req.StopTimeout}
	cmd.Flags().VarP(seconds, "stop-timeout", "t", "kill a program that has not exited after this many `SECONDS` (default: its stop_grace_period); --timeout without a unit is the same")
	timeout := cmd.Flags().Lookup("timeout")
	timeout.Value = eitherTimeout{timeout.Value, seconds}
}

// stopTimeout is the value of -t.
type stopTimeout struct{ seconds **uint32 }

func (t stopTimeout) Set(text string) error {
	const forEver = 365 * 24 * time.Hour
	n, err := strconv.ParseInt(text, 10, 32)
	if err != nil {
		return errors.New("write a whole number of seconds, or -1 for no limit")
	}
	if n < 0 {
		n = int64(forEver.Seconds())
	}
	*t.seconds = new(uint32(n))
	return nil
}

func (stopTimeout) String() string { return "" }
func (stopTimeout) Type() string   { return "seconds" }

// eitherTimeout is a duration, unless it is given a bare number.
type eitherTimeout struct {
	pflag.Value
	bare pflag.Value
}

func (t eitherTimeout) Set(text string) error {
	if strings.Trim(text, "-0123456789") == "" {
		return t.bare.Set(text)
	}
	return t.Value.Set(text)
}
