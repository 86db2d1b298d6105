package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/internal/text/shellword"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/api/message/label"
)

func newHistoryCommand(c *console) *cobra.Command {
	var query api.HistoryQuery
	cmd := &cobra.Command{
		Use:   "history [GENERATION]",
		Short: "List a project's deployments, and the result of each",
		Long: "List the generations of a system. A system is one deployed Compose project or HCL model, and each deployment creates a new\n" +
			"numbered generation. The list shows who made each generation and why, how many instances it changed, and whether it\n" +
			"succeeded.\n\n" +
			"With GENERATION, the command shows each change of that generation, and the lines that changed in its Compose files and\n" +
			"variables. If the generation was rolled back, the command also shows the last output of the service that failed.",
		Example:           "  isonomia history\n  isonomia history 12\n  isonomia history --json | jq '.[0].outcome'",
		Args:              oneOrNone,
		ValidArgsFunction: oneArgument(completeGenerations(c)),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if len(args) == 1 {
				if query.Generation, err = strconv.ParseUint(args[0], 10, 63); err != nil || query.Generation == 0 {
					return usagef("isonomia history lists the numbers of the generations", "%q is not a generation number", args[0])
				}
			}
			return c.showHistory(cmd.Context(), query)
		},
	}
	systemFlag(cmd, &query.System)
	return cmd
}

func (c *console) showHistory(ctx context.Context, query api.HistoryQuery) error {
	entries, err := c.readHistory(ctx, query)
	switch {
	case err != nil:
		return err
	case c.json:
		return printList(c, entries)
	case len(entries) == 0:
		fmt.Fprint(c.out, c.emptyListMessage("System "+query.System+" has no history: nothing was deployed yet.\n"))
		return nil
	}
	text := renderHistory(entries, c.now(), c.paint(), c.wrapWidth())
	if i := slices.IndexFunc(entries, func(e api.HistoryEntry) bool { return e.Generation == query.Generation }); i >= 0 {
		if client, err := c.client(); err == nil && len(entries[i].Snapshots) > 0 {
			status, _ := client.Status(ctx, query.System, false) // without it, volumes are shown under the names of their services
			c.learnLabels(status)
		}
		text += renderGeneration(query.System, entries[i], c.labels, c.paint(), c.wrapWidth())
		text += c.projectDiff(ctx, query.System, entries[i])
	}
	_, err = fmt.Fprint(c.out, text)
	return err
}

func (c *console) readHistory(ctx context.Context, query api.HistoryQuery) ([]api.HistoryEntry, error) {
	client, err := c.client()
	if err != nil {
		return nil, err
	}
	query.Consistent = true
	entries, err := client.HistoryWithChanges(ctx, query)
	if api.CodeOf(err) == api.CodeNoQuorum {
		query.Consistent = false
		entries, err = client.HistoryWithChanges(ctx, query)
		if _, told := client.Stale(); err == nil && !told {
			fmt.Fprintf(c.err, "%s no leader answers; this is the history as this node knows it, which may be out of date\n", painter{c.colorErr}.yellow("warning:"))
		}
	}
	newestFirst(entries)
	return entries, err
}

func renderGeneration(system string, e api.HistoryEntry, labels label.Set, p painter, width int) string {
	var text string
	switch {
	case e.Diff == nil:
		text = "\nThis node does not know what generation " + number(e.Generation) + " changed.\n"
	case len(e.Diff.Changes) == 0:
		text = "\nNo instance was added, replaced, moved or removed.\n"
	default:
		text = "\n" + changeTable(e.Diff.Changes, p).render(width)
	}
	if e.Diff != nil {
		text += renderIngressChanges(e.Diff.Ingress, p, width)
	}
	var saved []string
	for _, service := range state.SortedKeys(e.Snapshots) {
		if n := e.Snapshots[service]; n == 0 {
			saved = append(saved, "none of "+labels.Of(service))
		} else {
			saved = append(saved, labels.Of(service)+"@"+number(n))
		}
	}
	if len(saved) > 0 {
		text += "\nSnapshots of the data from before this generation: " + oneLine(strings.Join(saved, ", ")) + "\n"
	}
	f := e.Failure
	if f == nil {
		return text
	}
	service := oneLine(cmp.Or(f.Label, f.Service))
	if f.Output != "" {
		text += fmt.Sprintf("\nLast output of %s on %s:\n%s", service, oneLine(f.Node), indent(cleanText(f.Output), "  | "))
	}
	return text + fmt.Sprintf("\nTo see the service's log: isonomia logs %s --system %s --on %s --until %s\n", shellword.Quote(service), system, oneLine(f.Node), f.At.UTC().Format(time.RFC3339Nano))
}

func newestFirst(entries []api.HistoryEntry) {
	slices.SortStableFunc(entries, func(a, b api.HistoryEntry) int { return cmp.Compare(b.Generation, a.Generation) })
}

func renderHistory(entries []api.HistoryEntry, now time.Time, p painter, width int) string {
	var t table
	t.head(p, "GENERATION", "CHANGE", "AGO", "OUTCOME", "BY", "WHAT AND WHY")
	for _, e := range entries {
		if e.Continued {
			e.Outcome = api.OutcomeSettled
		}
		e.Why = cmp.Or(e.ShownWhy, e.Why)
		note := e.Why
		if e.Diff != nil && e.Diff.Summary != "" {
			note = strings.TrimSuffix(e.Diff.Summary+imageChanges(e.Diff.Changes)+"; "+e.Why, "; ")
		}
		t.row(plain(number(e.Generation)), plain(e.Kind), plain(ago(now, e.At)),
			cell{outcomeText(e.Outcome), p.byOutcome(e.Outcome)}, plain(e.By), plain(note))
	}
	return t.render(width)
}

// imageChanges returns the new images of a generation to follow its summary, or "".
func imageChanges(changes []api.Change) string {
	var images []string
	for _, c := range changes {
		if c.Image != "" {
			images = append(images, cmp.Or(c.Label, c.Service)+" "+c.Image)
		}
	}
	if len(images) == 0 {
		return ""
	}
	return ": " + strings.Join(slices.Compact(images), ", ")
}

func number(n uint64) string { return strconv.FormatUint(n, 10) }

// outcomeText returns how a deployment has ended, for people. JSON has the outcome itself.
func outcomeText(outcome string) string {
	switch outcome {
	case api.OutcomeSettled:
		return "succeeded"
	case api.OutcomeRunning:
		return "in progress"
	}
	return strings.ReplaceAll(oneLine(outcome), "_", " ")
}

func (p painter) byOutcome(outcome string) func(string) string {
	switch outcome {
	case "settled":
		return p.green
	case "running":
		return p.yellow
	case "rolled_back", "stuck", api.OutcomeFailed:
		return p.red
	}
	return p.dim
}
