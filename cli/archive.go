package cli

import (
	"context"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/cli/progress"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func newSnapshotExportCommand(c *console) *cobra.Command {
	var system, output, part string
	cmd := &cobra.Command{
		Use:   "export SERVICE[@NUMBER]",
		Short: "Write a snapshot to a tar archive",
		Long: "Write a snapshot of a volume or database as a plain tar archive, so that you can use the data elsewhere. The command exports\n" +
			"the newest snapshot, unless NUMBER names another snapshot.\n\n" +
			"If the type of the service has changed, write SERVICE/TYPE to export a snapshot that was taken under the earlier type.",
		Example: "  isonomia snapshots export uploads -o uploads.tar\n  isonomia snapshots export uploads@12 | tar -tv",
		Args:    between(1, 1),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			service, generation, err := parseGeneration(args[0])
			if err != nil {
				return err
			}
			client, err := c.client()
			if err != nil {
				return err
			}
			if output == "" {
				return client.ExportSnapshotPart(cmd.Context(), system, service, generation, part, c.out)
			}
			return writeOutput(output, 0o600, func(w *os.File) error {
				return client.ExportSnapshotPart(cmd.Context(), system, service, generation, part, w)
			})
		},
	}
	systemFlag(cmd, &system)
	cmd.Flags().StringVarP(&output, "output", "o", "", "`FILE` to write (default: standard output)")
	partFlag(cmd, &part)
	return cmd
}

func partFlag(cmd *cobra.Command, part *string) {
	cmd.Flags().StringVar(part, "path", "", "include only the file or directory at this `PATH` within the service's data")
}

func newSnapshotImportCommand(c *console) *cobra.Command {
	var system string
	cmd := &cobra.Command{
		Use:   "import SERVICE [FILE]",
		Short: "Import a tar archive or a database dump as a new snapshot",
		Long: "Read a plain tar archive from FILE or standard input, and store it as the newest snapshot of a deployed volume or service.\n" +
			"For a database that Isonomia manages on a PostgreSQL or MySQL server, the input can also be the output of pg_dump (plain or\n" +
			"custom format) or mysqldump, with or without gzip.\n\n" +
			"The import does not change the running service. To load the imported data, run isonomia restore.",
		Example: "  isonomia snapshots import uploads uploads.tar && isonomia restore uploads\n" +
			"  tar --acls --xattrs -C /old/data -c . | isonomia snapshots import uploads\n" +
			"  pg_dump --format=custom shop | isonomia snapshots import db",
		Args: between(1, 2),
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			var in io.Reader = c.in
			if len(args) == 2 {
				f, err := os.Open(args[1])
				if err != nil {
					return err
				}
				defer f.Close()
				in = f
			}
			taken, err := client.ImportSnapshot(cmd.Context(), system, args[0], in)
			if err != nil {
				return err
			}
			if c.json {
				return c.printJSON(taken)
			}
			for _, warning := range taken.Warnings {
				c.warn(warning)
			}
			c.sayf("%s", snapshotText(taken))
			return nil
		}),
	}
	systemFlag(cmd, &system)
	return cmd
}

func newSnapshotDiffCommand(c *console) *cobra.Command {
	var system string
	cmd := &cobra.Command{
		Use:   "diff SERVICE@NUMBER [NUMBER]",
		Short: "Show which files differ between two snapshots",
		Long: "Show which files differ between two snapshots of a volume or service. Each NUMBER is that of a snapshot. Without a\n" +
			"second number, the first snapshot is compared with the newest snapshot.",
		Example: "  isonomia snapshots diff uploads@11\n  isonomia snapshots diff uploads@11 12 --json",
		Args:    between(1, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			service, from, err := parseGeneration(args[0])
			var to uint64
			if err == nil && len(args) == 2 {
				_, to, err = parseGeneration(service + "@" + args[1])
			}
			if err != nil {
				return err
			}
			client, err := c.client()
			if err != nil {
				return err
			}
			diff, err := client.DiffSnapshots(cmd.Context(), system, service, from, to)
			if err != nil {
				return err
			}
			return c.printJSONOrText(diff, renderDiff(diff, c.paint()))
		},
	}
	systemFlag(cmd, &system)
	return cmd
}

func renderDiff(d api.SnapshotDiff, p painter) string {
	var b strings.Builder
	for _, ch := range d.Changes {
		switch ch.What {
		case "added":
			fmt.Fprintf(&b, "%s %s  %s\n", p.green("+"), oneLine(ch.Path), byteSize(ch.New))
		case "removed":
			fmt.Fprintf(&b, "%s %s  %s\n", p.red("-"), oneLine(ch.Path), byteSize(ch.Old))
		default:
			fmt.Fprintf(&b, "%s %s  %s, was %s\n", p.yellow("~"), oneLine(ch.Path), byteSize(ch.New), byteSize(ch.Old))
		}
	}
	switch {
	case len(d.Changes) == 0:
		b.WriteString("The two snapshots are the same.\n")
	case d.More:
		b.WriteString("More files differ than are listed here.\n")
	}
	return b.String()
}

func newCheckCommand(c *console) *cobra.Command {
	var req api.CheckRequest
	cmd := &cobra.Command{
		Use:   "check",
		Short: "Check stored packages and snapshots, and repair damaged ones",
		Long: "Make every node read all the packages (images and program files) and snapshots that it stores, and compare them with their\n" +
			"checksums. Damaged items are set aside and fetched again from other nodes.\n\n" +
			"With --restore, the newest snapshot of each service is also verified. The snapshot is restored into a temporary instance,\n" +
			"and the result is compared with a fingerprint of the original data. Snapshots of Dysnomia modules and of undeployed services\n" +
			"are not tested, and are listed as not verified.\n\n" +
			"The exit code is 1 if anything was damaged, even if the damage was repaired, because you should replace a disk that damages\n" +
			"files. The exit code is also 1 if a node could not be reached, or if a test restore failed or lacked the disk space or\n" +
			"programs that it needs.",
		Example: "  isonomia check\n  isonomia check --restore\n  isonomia check --json | jq '.[].problems'",
		Args:    noArguments,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, _ []string) error {
			began := time.Now()
			stop := showProgress(cmd.Context(), progress.Lines(c.talk(), 0), func(context.Context) string {
				return fmt.Sprintf("the nodes have been checking their stored data for %v", time.Since(began).Round(time.Second))
			})
			nodes, err := client.Check(cmd.Context(), req)
			stop()
			if err != nil {
				return err
			}
			slices.SortFunc(nodes, func(a, b api.NodeCheck) int { return strings.Compare(a.Node, b.Node) })
			bad, lost, unusable := 0, 0, 0
			var unread []string
			for _, n := range nodes {
				bad, lost, unusable = bad+len(n.Problems)+len(n.Lost), lost+len(n.Lost), unusable+n.Unusable
				if n.Error != "" {
					unread = append(unread, n.Node)
				}
				if !c.json {
					c.sayf("%s", checkText(n))
				}
			}
			if c.json {
				if err := printList(c, nodes); err != nil {
					return err
				}
			}
			tally := countTestRestores(nodes)
			if req.Restore && !c.json {
				c.sayf("%s", tally)
			}
			if bad > 0 {
				hint := "The damaged data is repaired, or is no longer needed. Check the disk on which the damage occurred."
				if lost > 0 {
					hint = "No node has an intact copy of the lost packages or snapshots. Services keep running. Take new snapshots: isonomia snapshot --system SYSTEM SERVICE."
				} else if unusable > 0 {
					hint = "A snapshot that cannot be restored does not protect your data. Fix the cause, then take a new snapshot: isonomia snapshot --system SYSTEM SERVICE."
				} else if len(unread) > 0 {
					hint = "The check did not finish on " + strings.Join(unread, ", ") + ", so damage may remain. Run the check again."
				}
				return &api.Error{Code: api.CodeFailed, Message: fmt.Sprintf("%s found, %d lost", count(bad, "problem"), lost), Hint: hint}
			}
			if len(unread) > 0 {
				return &api.Error{Code: api.CodeFailed, Message: "no problem found, but some nodes were not checked: " + strings.Join(unread, ", "), Hint: "See isonomia members, and check again when those nodes are up."}
			}
			if tally.untried > 0 {
				return &api.Error{Code: api.CodeFailed, Message: "no problem found, but " + count(tally.untried, "snapshot") + " could not be tested with a restore", Hint: "Give the node the disk space or programs that the test restore needs, and check again."}
			}
			return nil
		}),
	}
	cmd.Flags().BoolVar(&req.Restore, "restore", false, "also test the newest snapshot of each service, by restoring it into a temporary instance")
	return cmd
}

func checkText(n api.NodeCheck) string {
	lines := []string{fmt.Sprintf("%s: %s, %s, read in %v", oneLine(n.Node), count(int(n.Objects), "object"), byteSize(n.Bytes), n.Took.Round(time.Millisecond))}
	if n.Error != "" {
		lines[0] = oneLine(n.Node) + ": " + oneLine(n.Error)
	}
	for _, r := range n.Restored {
		lines = append(lines, "  "+oneLine(r))
	}
	for _, r := range n.TestRestores {
		if r.Verdict == api.VerdictUntried {
			lines = append(lines, "  "+oneLine(r.String()))
		}
	}
	for _, p := range n.Problems {
		lines = append(lines, "  "+oneLine(p))
	}
	if n.Healed > 0 {
		lines = append(lines, "  healed from other nodes: "+count(n.Healed, "tree"))
	}
	for _, l := range n.Lost {
		lines = append(lines, "  lost: "+oneLine(l))
	}
	return strings.Join(lines, "\n")
}
