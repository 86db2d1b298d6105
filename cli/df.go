package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// maxServicesPerNodeInDF limits the services that df lists for each node, unless it shows only one node.
const maxServicesPerNodeInDF = 5

func newDFCommand(c *console) *cobra.Command {
	return &cobra.Command{
		Use:   "df [NODE]",
		Short: "Show what uses the disk space on each node",
		Long: "Show the disk usage of the file system that contains each node's data directory. The command examines every file, so it may\n" +
			"take a while.\n\n" +
			"DATA is the volumes and databases of services, and the files that containers have written outside their volumes.\n" +
			"STORE is snapshots, images and packages. TEMP is temporary files of database\n" +
			"dumps, builds and test restores. OTHER is everything else on that file system. RESERVE is the space that snapshots leave\n" +
			"free for the services.",
		Example: "  isonomia df\n  isonomia df n2 --json",
		Args:    between(0, 1),
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			disks, err := client.Disks(cmd.Context(), strings.Join(args, ""))
			if err != nil {
				return err
			}
			return c.showDisks(disks)
		}),
	}
}

func (c *console) showDisks(disks []api.NodeDisk) error {
	var nodes, services table
	nodes.head(c.paint(), "NODE", "SIZE", "FREE", "RESERVE", "DATA", "STORE", "UNPACKED", "LOGS", "TEMP", "OTHER")
	services.head(c.paint(), "NODE", "SYSTEM", "SERVICE", "DATA")
	hasServices := false
	for _, d := range disks {
		if d.Error != "" {
			c.warn(d.Node + " is left out of the table: " + d.Error)
			continue
		}
		row := []cell{plain(d.Node)}
		for _, bytes := range []int64{d.Size, d.Free, d.Reserve, d.Data, d.Store, d.Unpacked, d.Logs, d.Temporary, d.Other} {
			row = append(row, plain(byteSize(bytes)))
		}
		nodes.row(row...)
		lacksInodes := d.InodesFree < d.Inodes/10
		if lacksInodes {
			c.warn(fmt.Sprintf("the disk of %s has only %d of its %d inodes free, and each file needs one", d.Node, d.InodesFree, d.Inodes))
			d.Services = slices.SortedStableFunc(slices.Values(d.Services), func(a, b api.ServiceDisk) int { return cmp.Compare(b.Inodes, a.Inodes) })
		}
		if len(disks) > 1 {
			d.Services = d.Services[:min(len(d.Services), maxServicesPerNodeInDF)]
		}
		for _, s := range d.Services {
			hasServices = true
			size := byteSize(s.Bytes)
			if lacksInodes {
				size += fmt.Sprintf(" in %d inodes", s.Inodes)
			}
			if s.LeftByMove > 0 {
				size += " (" + byteSize(s.LeftByMove) + " outside volumes, left by a move)"
			}
			services.row(plain(d.Node), plain(s.System), plain(cmp.Or(s.Label, s.Service)), plain(size))
		}
	}
	text := nodes.render(c.wrapWidth())
	if hasServices {
		text += "\n" + services.render(c.wrapWidth())
	}
	return printListOrText(c, disks, text+c.renderMirrorUsage(disks))
}

// renderMirrorUsage returns a table of the disk usage inside each mirror (replicated disk), or "" if there are no mirrors.
func (c *console) renderMirrorUsage(disks []api.NodeDisk) string {
	if !slices.ContainsFunc(disks, func(d api.NodeDisk) bool { return len(d.Mirrors) > 0 }) {
		return ""
	}
	var mirrors table
	mirrors.head(c.paint(), "NODE", "MIRROR OF", "ROLE", "SIZE", "USED", "BY")
	for _, d := range disks {
		for _, m := range d.Mirrors {
			role := "copy"
			if m.Primary {
				role = "primary"
			}
			used := "-"
			if m.Used > 0 {
				used = byteSize(m.Used)
			}
			var by []string
			for _, s := range m.Services[:min(len(m.Services), maxServicesPerNodeInDF)] {
				by = append(by, cmp.Or(s.Label, s.Service)+" "+byteSize(s.Bytes))
			}
			mirrors.row(plain(d.Node), plain(m.System), plain(role), plain(byteSize(m.Size)), plain(used), plain(strings.Join(by, ", ")))
		}
	}
	return "\n" + mirrors.render(c.wrapWidth())
}
