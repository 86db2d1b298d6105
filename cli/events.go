package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
)

func newAuditCommand(c *console) *cobra.Command {
	query := &api.EventQuery{Audit: true}
	cmd := eventsCommand(c, query)
	cmd.Flags().StringVar(&query.Search, "search", "", "show only the entries that contain all these `WORDS`")
	cmd.Flags().StringVar(&query.Outcomes, "outcome", "", "show only the requests with these `OUTCOMES`, separated by commas: done, failed, refused, accepted, unknown")
	cmd.PreRunE = func(*cobra.Command, []string) error {
		_, err := api.ParseAuditOutcomes(query.Outcomes)
		return err
	}
	cmd.Args = noArguments
	cmd.Use, cmd.Short = "audit", "Show the audit log: who changed what, or tried to"
	cmd.Example = "  isonomia audit\n  isonomia audit --search 'ann secret' --outcome done,failed\n  isonomia audit -f --json >> audit.log"
	return cmd
}

// eventFilter selects events by what a node cannot be asked for.
type eventFilter struct {
	services     []string
	since, until time.Time
}

func (f eventFilter) matches(ev api.Event) bool {
	return (len(f.services) == 0 || slices.ContainsFunc(f.services, ev.IsAbout)) && !ev.At.Before(f.since) && (f.until.IsZero() || !ev.At.After(f.until))
}

func eventsCommand(c *console, query *api.EventQuery) *cobra.Command {
	var since, until string
	cmd := &cobra.Command{
		Use:   "events [SERVICE...]",
		Short: "Show cluster events, such as crashes, restarts and new nodes",
		Example: "  isonomia events\n  isonomia events -f --tail 0\n  isonomia events --since 2h web   # in the project's directory\n" +
			"  isonomia events --json | jq -r .kind",
		ValidArgsFunction: completeServices(c),
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			filter := eventFilter{services: compose.ServiceNames(args)}
			if filter.since, filter.until, err = parsePeriod(since, until, c.now()); err != nil {
				return err
			}
			if cmd.Flags().Changed("tail") && query.Tail > 0 && (len(args) > 0 || until != "") { // the node would count the entries that are left out here
				return usagef("limit the output with --since, or select one service with --service", "--tail cannot be combined with --until or with SERVICE")
			}
			if !cmd.Flags().Changed("tail") && (len(args) > 0 || since+until != "") {
				query.Tail = -1
			}
			query.Follow = query.Follow || !filter.until.IsZero() // as in Docker, a time in the future is waited for
			ctx, cancel := c.followUntil(cmd.Context(), &query.Follow, filter.until)
			defer cancel()
			return c.showEvents(ctx, *query, filter)
		},
	}
	cmd.Flags().StringVar(&since, "since", "", "show all entries since this `TIME`: an RFC 3339 time, or a duration such as 15m")
	cmd.Flags().StringVar(&until, "until", "", "show all entries up to this `TIME`")
	cmd.Flags().BoolVarP(&query.Follow, "follow", "f", false, "keep showing new events until Ctrl-C")
	cmd.Flags().IntVarP(&query.Tail, "tail", "n", defaultTail, "start with the newest `N` events; -1 for all")
	cmd.Flags().StringVar(&query.System, "system", "", "show only the entries about the system (deployed project) with this `NAME`")
	cmd.Flags().StringVar(&query.Service, "service", "", "show only the entries about the service with this `NAME`")
	_ = cmd.RegisterFlagCompletionFunc("service", completeServices(c))
	return cmd
}

func (c *console) showEvents(ctx context.Context, query api.EventQuery, filter eventFilter) error {
	if err := c.connect(); err != nil {
		return err
	}
	query.Unanswered = c.missing
	for ev, err := range c.connected.Events(ctx, query) {
		if err != nil {
			return endOfStream(ctx, err)
		}
		if !filter.matches(ev) {
			continue
		}
		if err := c.showEvent(c.out, ev); err != nil {
			return err
		}
	}
	return nil
}

func (c *console) showEvent(w io.Writer, ev api.Event) error {
	if c.json {
		return c.printLine(ev)
	}
	p, about := c.paint(), ""
	if ev.Service != "" {
		about = p.bold(oneLine(cmp.Or(ev.Label, ev.Service))) + ": "
	}
	if ev.By != "" {
		about = p.bold(oneLine(ev.By)) + ": "
	}
	if ev.System != "" && ev.System != api.DefaultSystem {
		about = oneLine(ev.System) + ": " + about
	}
	text := cmp.Or(ev.Summary, ev.Message)
	if ev.Count > 1 {
		text += fmt.Sprintf(" (%d times since %s)", ev.Count, c.clock(ev.First))
	}
	_, err := fmt.Fprintf(w, "%s %s %s %s%s\n", p.dim(c.clock(ev.At)), p.cyan(oneLine(ev.Node)), oneLine(ev.Kind), about, oneLine(text))
	return err
}
