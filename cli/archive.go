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
		Use:   "export SERVICE[@GENERATION]",
		Short: "Write a snapshot to a tar archive",
		Long: "Write a snapshot as a plain tar archive, to use the data elsewhere: the newest snapshot, or the one with that number.\n" +
			"If the service had another type before, SERVICE/TYPE names the snapshots of that time.",
		Example: "  isonomia snapshots export staff -o staff.tar\n" +
			"  isonomia snapshots export staff@12 | tar -tv",
		Args:              between(1, 1),
		ValidArgsFunction: cobra.NoFileCompletions,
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
	cmd.Flags().StringVar(part, "path", "", "only the file or directory at this `PATH` of the service's data")
}

func newSnapshotImportCommand(c *console) *cobra.Command {
	var system string
	cmd := &cobra.Command{
		Use:   "import SERVICE [FILE]",
		Short: "Keep a tar archive or a dump as a new snapshot of a service",
		Long: "Read a plain tar archive, from FILE or standard input, and keep it as the newest snapshot of a deployed service.\n" +
			"A database on a server also takes what pg_dump (plain or custom) or mysqldump has written, with or without gzip.\n" +
			"The service itself does not change. isonomia restore gives it the data of the snapshot.",
		Example:           "  isonomia snapshots import staff staff.tar && isonomia restore staff\n  tar -C /old/data -c . | isonomia snapshots import staff\n  pg_dump --format=custom shop | isonomia snapshots import db",
		Args:              between(1, 2),
		ValidArgsFunction: cobra.NoFileCompletions,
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
		Use:               "diff SERVICE@GENERATION [GENERATION]",
		Short:             "Show which files differ between two snapshots",
		Long:              "Show which files differ between two snapshots of a service: the first GENERATION and the second, or the newest.",
		Example:           "  isonomia snapshots diff staff@11\n  isonomia snapshots diff staff@11 12 --json",
		Args:              between(1, 2),
		ValidArgsFunction: cobra.NoFileCompletions,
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
			if c.json {
				return c.printJSON(diff)
			}
			_, err = io.WriteString(c.out, renderDiff(diff, c.paint()))
			return err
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
		b.WriteString("They are the same.\n")
	case d.More:
		b.WriteString("There are more.\n")
	}
	return b.String()
}

func newCheckCommand(c *console) *cobra.Command {
	var req api.CheckRequest
	cmd := &cobra.Command{
		Use:   "check",
		Short: "Check stored packages and snapshots, and repair damaged ones",
		Long: "Every node reads all packages and snapshots in its store and compares them with their checksums. Damaged ones are\n" +
			"set aside and fetched again from other nodes.\n\n" +
			"With --restore the newest snapshot of each service is also verified: restored into a scratch instance, and compared with\n" +
			"the fingerprint of its source. Snapshots of Dysnomia modules and of undeployed services are only named as not verified.\n\n" +
			"The exit code is 1 if anything was damaged, even if it was repaired: replace a disk that damages files. It is also 1\n" +
			"if a node could not be asked, or a test restore failed or lacked space or programs.",
		Example:           "  isonomia check\n  isonomia check --restore\n  isonomia check --json | jq '.[].problems'",
		Args:              noArguments,
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, _ []string) error {
			began := time.Now()
			stop := showProgress(cmd.Context(), progress.Lines(c.talk(), 0), func(context.Context) string {
				return fmt.Sprintf("the nodes have been checking for %v", time.Since(began).Round(time.Second))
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
			tally := tallyRestores(nodes)
			if req.Restore && !c.json {
				c.sayf("%s", tally)
			}
			if bad > 0 {
				hint := "What was damaged is repaired, or is not needed any more. Check the disk that damaged it."
				if lost > 0 {
					hint = "No node has a good copy of the lost objects. Services keep running; take new snapshots: isonomia snapshot --system SYSTEM SERVICE."
				} else if unusable > 0 {
					hint = "A snapshot that cannot be restored is no backup. Remove the cause, then take a new one: isonomia snapshot --system SYSTEM SERVICE."
				} else if len(unread) > 0 {
					hint = "The check did not finish on " + strings.Join(unread, ", ") + ", so damage may remain. Run it again."
				}
				return &api.Error{Code: api.CodeFailed, Message: fmt.Sprintf("%s found, %d lost", count(bad, "problem"), lost), Hint: hint}
			}
			if len(unread) > 0 {
				return &api.Error{Code: api.CodeFailed, Message: "no problem found, but some nodes were not checked: " + strings.Join(unread, ", "), Hint: "See isonomia members, and check again when they are up."}
			}
			if tally.untried > 0 {
				return &api.Error{Code: api.CodeFailed, Message: "no problem found, but " + count(tally.untried, "snapshot") + " could not be tried", Hint: "Give the node what it lacks, and check again."}
			}
			return nil
		}),
	}
	cmd.Flags().BoolVar(&req.Restore, "restore", false, "also restore the newest snapshot of each service into a scratch instance")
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
