package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
)

type psOptions struct {
	system                        string
	all, quiet, services, orphans bool
	states, filters               []string
	format                        rowFormat
	template                      rowTemplate // of format, once check has run
}

func newPSCommand(c *console) *cobra.Command {
	var o psOptions
	cmd := &cobra.Command{
		Use:   "ps [SERVICE...]",
		Short: "List a project's containers, as docker compose ps does",
		Long: "List the containers of the Compose project in the current directory, or of the project that --system names, and the node on\n" +
			"which each container runs. Stopped and finished containers appear only with --all.\n\n" +
			"--format has the fields Node and IPAddresses, and these fields of Docker: ID, Name, Names, Image, Project, Service, State, Health,\n" +
			"Status, Ports, Publishers, CreatedAt, RunningFor and ExitCode. ExitCode is null if it is not known how a container ended.\n\n" +
			"isonomia status shows more: volumes, problems, and what would be lost if a node failed.",
		Example:           "  isonomia ps\n  isonomia ps --all --system shop\n  isonomia ps --services --status running\n  isonomia ps --format '{{.Name}} {{.Health}}'",
		ValidArgsFunction: completeServices(c),
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			if err := o.check(); err != nil {
				return err
			}
			status, err := client.Status(cmd.Context(), o.system, false)
			if err != nil {
				return err
			}
			rows, err := c.containersOfServices(status, args)
			if err == nil && !o.orphans && len(args) == 0 {
				rows, err = c.withoutOrphans(cmd.Context(), status.System, rows)
			}
			if err != nil {
				return err
			}
			return c.printContainers(slices.DeleteFunc(rows, o.hides), o)
		}),
	}
	systemFlag(cmd, &o.system)
	c.addDockerFlags(cmd)
	addRowFormatFlag(cmd, &o.format)
	flags := cmd.Flags()
	flags.BoolVarP(&o.all, "all", "a", false, "also list stopped and finished containers")
	flags.BoolVarP(&o.quiet, "quiet", "q", false, "print only the containers' names")
	flags.BoolVar(&o.services, "services", false, "print only the services' names")
	flags.BoolVar(&o.orphans, "orphans", true, "also list the services that are not in the Compose files, or not enabled")
	flags.StringArrayVar(&o.states, "status", nil, "only containers in this `STATE`: created, running, restarting, paused, exited or dead (repeatable)")
	flags.StringArrayVar(&o.filters, "filter", nil, "filter by `status=STATE`, the same as --status")
	_ = cmd.RegisterFlagCompletionFunc("status", cobra.NoFileCompletions)
	_ = cmd.RegisterFlagCompletionFunc("filter", cobra.NoFileCompletions)
	return cmd
}

func (o *psOptions) check() (err error) {
	for _, filter := range o.filters {
		value, ok := strings.CutPrefix(filter, "status=")
		if !ok {
			return usagef("write status=STATE", "--filter cannot be %q", filter)
		}
		o.states = append(o.states, value)
	}
	known := []containerState{containerCreated, containerRunning, containerRestarting, containerPaused, containerExited, containerDead, "removing"}
	for _, given := range o.states {
		if !slices.Contains(known, containerState(given)) {
			return usagef("write created, running, restarting, paused, exited or dead", "a container cannot have the state %q", given)
		}
	}
	o.template, err = parseRowFormat[containerRow](o.format, "table {{.Name}}\t{{.Image}}\t{{.Service}}\t{{.Node}}\t{{.Status}}\t{{.Ports}}")
	return err
}

func (o *psOptions) hides(row containerRow) bool {
	if len(o.states) > 0 {
		return !slices.Contains(o.states, string(row.State))
	}
	return !o.all && !row.State.isUp()
}

// withoutOrphans keeps the containers of the services that the local files enable. Without such files, no service is an orphan.
func (c *console) withoutOrphans(ctx context.Context, system string, rows []containerRow) ([]containerRow, error) {
	if len(c.namesOfSystem(system).Services) == 0 {
		return rows, nil
	}
	project, err := c.resolveProject(ctx, nil, compose.Skipped{EnvFiles: true})
	if err != nil {
		return nil, err
	}
	enabled := project.Services()
	return slices.DeleteFunc(rows, func(row containerRow) bool { return !slices.Contains(enabled, row.Service) }), nil
}

func (c *console) printContainers(rows []containerRow, o psOptions) error {
	var t table
	t.head(c.paint(), "NAME", "IMAGE", "SERVICE", "NODE", "STATUS", "PORTS")
	var instances []api.Instance
	var names []string
	for _, row := range rows {
		t.row(plain(row.Name), plain(row.Image), plain(row.Service), plain(row.Node), cell{row.Status, c.paint().byPhase(row.instance)}, plain(row.Ports))
		instances = append(instances, row.instance)
		if o.quiet {
			names = append(names, row.ID)
		} else if !slices.Contains(names, row.Service) {
			names = append(names, row.Service)
		}
	}
	switch {
	case c.json:
		return printList(c, instances)
	case o.quiet || o.services:
		return c.printNames(names)
	case o.format != rowFormat(tableFormat) || len(rows) == 0:
		return printRows(c.out, o.template, rows)
	}
	_, err := fmt.Fprint(c.out, t.render(c.wrapWidth()))
	return err
}
