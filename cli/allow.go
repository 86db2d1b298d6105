package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/isonomia-mesh/isonomia/cli/provision"
	"github.com/isonomia-mesh/isonomia/model/rights"
)

// registerPermissionFlags adds the flags that say what a node allows. agent, node add and node allow have the same.
func registerPermissionFlags(cmd *cobra.Command, allowed *rights.Allowed) {
	for kind, usage := range map[rights.Kind]string{
		rights.KindPath:        "allow services to use host paths below `DIR`, in mounts and in targetDir (repeatable)",
		rights.KindOwners:      "allow containers to mount paths below `DIR` with the machine's own user ids, including root (repeatable)",
		rights.KindDevice:      "allow containers to use the device at `PATH`, or the devices in a directory such as /dev/dri (repeatable)",
		rights.KindHostNetwork: "allow containers that request it to use the machine's own network",
		rights.KindPrivileged:  "allow privileged containers, and containers without a seccomp filter; both stay in their user namespaces",
		rights.KindUpstream:    "allow ingresses to forward requests to the external server `HOST[:PORT]`, or to a network such as 192.168.1.0/24 (repeatable)",
		rights.KindCapability:  "allow services that request it to have the Linux capability `NAME`, such as NET_RAW (repeatable)",
		rights.KindRoot:        "allow services that request it to run as root on the node",
	} {
		if values := allowed.Values(kind); values != nil {
			cmd.Flags().StringSliceVar(values, kind.Flag(), nil, usage)
		} else {
			cmd.Flags().BoolVar(allowed.Switch(kind), kind.Flag(), false, usage)
		}
	}
	_ = cmd.MarkFlagDirname(rights.KindOwners.Flag())
}

// permissionsInFlags returns the permissions that the flags name, or a usage error.
func permissionsInFlags(cmd *cobra.Command, allowed rights.Allowed) ([]rights.Permission, error) {
	err := allowed.Check()
	cmd.Flags().Visit(func(flag *pflag.Flag) {
		if value := flag.Value.String(); strings.HasPrefix(flag.Name, "allow-") && (value == "[]" || value == "false") {
			err = fmt.Errorf("--%s names nothing to allow", flag.Name)
		}
	})
	if err != nil {
		return nil, usagef("see isonomia node allow --help, also for how to take a permission back", "%v", err)
	}
	return allowed.Permissions(), nil
}

func newNodeAllowCommand(c *console) *cobra.Command {
	var f sshFlags
	var allowed rights.Allowed
	var o provision.AllowOptions
	cmd := &cobra.Command{
		Use:   "allow [NODE | [NODE=]USER@HOST]...",
		Short: "Change or list the host paths and privileges that nodes allow",
		Long: "Add permissions to nodes, take them back with --remove, or list them. Only root on a node can do that, so the command\n" +
			"connects over ssh, unless it runs on that node. Without NODE, it changes the node on this machine.\n\n" +
			"The change applies at once, outlasts restarts and upgrades, and restarts no service. A service that has lost a permission\n" +
			"keeps running, but cannot start again on that node. An allowed directory that is missing is created.",
		Example: "  isonomia node allow n1 n2 --allow-owners /srv/media --allow-device /dev/dri\n" +
			"  isonomia node allow n1 --remove --allow-device /dev/dri\n" +
			"  isonomia node allow n1",
		Args: between(0, -1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if o.Permissions, err = permissionsInFlags(cmd, allowed); err != nil {
				return err
			}
			if o.Remove && len(o.Permissions) == 0 {
				return usagef("for example --remove --allow-path /srv", "--remove needs the flags of the permissions to take back")
			}
			report, err := f.allowOnNodes(cmd.Context(), c, args, o)
			if c.json {
				return f.printReport(c, report, err, "")
			}
			if err != nil {
				return err
			}
			return c.printPermissions(report)
		},
	}
	f.registerSSHOption(cmd)
	registerPermissionFlags(cmd, &allowed)
	cmd.Flags().BoolVar(&o.Remove, "remove", false, "take the given permissions back")
	return cmd
}

// allowOnNodes changes the other nodes over ssh, and then the node on this machine if it is meant.
func (f *sshFlags) allowOnNodes(ctx context.Context, c *console, nodes []string, o provision.AllowOptions) (report provision.Report, err error) {
	own := c.findOwnNode(ctx)
	others := slices.DeleteFunc(slices.Clone(nodes), func(name string) bool { return name == own.name && own.dir != "" && !own.isOfOtherCluster })
	if len(others) > 0 {
		if o.Options, err = f.provisionOptions(ctx, c, others); err != nil {
			return report, err
		}
		if report, err = provision.Allow(ctx, o); err != nil || len(others) == len(nodes) {
			return report, err
		}
	}
	if own.dir == "" {
		return report, usagef("name the nodes: isonomia node allow NODE...; isonomia node list shows them", "this machine is no node")
	}
	line, err := own.allow(ctx, o)
	for _, text := range line.Warnings {
		c.warn(text)
	}
	report.Machines = append(report.Machines, line)
	return report, err
}

// ownNode is the node on this machine. Its directory is "" if there is none.
type ownNode struct {
	dir, name        string
	isOfOtherCluster bool // the user is logged in to another cluster, whose nodes the names mean
}

func (c *console) printPermissions(report provision.Report) error {
	var text strings.Builder
	for _, m := range report.Machines {
		if len(m.Allowed) == 0 {
			fmt.Fprintf(&text, "%s allows no host paths, devices or privileges.\n", m.Node)
			continue
		}
		fmt.Fprintf(&text, "%s allows:\n", m.Node)
		for _, p := range m.Allowed {
			fmt.Fprintf(&text, "  %s%s\n", rights.Permission{Kind: rights.Kind(p.Kind), Value: p.Value}, map[bool]string{true: " (from the agent's flags or configuration file)"}[p.Configured])
		}
	}
	_, err := fmt.Fprint(c.out, text.String())
	return err
}
