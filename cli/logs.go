package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	timeLayout = "15:04:05.000"
	dateLayout = "2006-01-02 " + timeLayout
)

// clock returns a time of day, with the date unless that is today's.
func (c *console) clock(at time.Time) string {
	at, now := at.Local(), c.now().Local()
	if at.YearDay() == now.YearDay() && at.Year() == now.Year() {
		return at.Format(timeLayout)
	}
	return at.Format(dateLayout)
}

func newLogsCommand(c *console) *cobra.Command {
	query := api.LogQuery{}
	var since, until string
	var verbose bool
	cmd := &cobra.Command{
		Use:   "logs [SERVICE...]",
		Short: "Show the logs of all or some services, merged by time",
		Long: "Show the standard output and standard error of services, from all nodes, merged in order of time. If you name no service,\n" +
			"the command shows the logs of all services of the project.",
		Example: "  isonomia logs\n  isonomia logs -f --tail 10 web db\n  isonomia logs --since 15m --on n2 web\n" +
			"  isonomia logs --grep 'error|panic' web\n  isonomia logs --json web | jq -r .text",
		Args:              cobra.ArbitraryArgs,
		ValidArgsFunction: completeServices(c),
		RunE: func(cmd *cobra.Command, args []string) error {
			var err error
			if query.Since, err = parseTimeFlag("--since", since, c.now()); err != nil {
				return err
			}
			if query.Until, err = parseTimeFlag("--until", until, c.now()); err != nil {
				return err
			}
			if slices.Contains(args, "") { // an unset variable of a script
				return usagef("to see the logs of all services, omit the argument", "the name of a service is empty")
			}
			query.Service = strings.Join(args, ",")
			query.Brief = !verbose && !c.json
			return showLogs(cmd.Context(), c, query)
		},
	}
	flags := cmd.Flags()
	systemFlag(cmd, &query.System)
	flags.BoolVarP(&query.Follow, "follow", "f", false, "keep showing new lines until Ctrl-C")
	flags.IntVarP(&query.Tail, "tail", "n", 100, "start with the newest `N` lines; -1 for all")
	flags.Lookup("tail").Value = countOrAll{flags.Lookup("tail").Value}
	flags.BoolP("timestamps", "t", true, "has no effect: every line has a timestamp")
	flags.StringVar(&since, "since", "", "only lines since this `TIME`: an RFC 3339 time, or a duration such as 15m")
	flags.StringVar(&until, "until", "", "only lines up to this `TIME`")
	flags.StringVar(&query.Grep, "grep", "", "only lines that match this regular `EXPRESSION`; the match is case-sensitive if the expression has a capital letter")
	flags.BoolVar(&verbose, "verbose", false, "show every process start and exit with its ids, even for jobs that succeed")
	flags.StringVar(&query.Node, "on", "", "only lines from this `NODE`")
	_ = cmd.RegisterFlagCompletionFunc("on", completeNodes(c))
	return cmd
}

// countOrAll takes Docker's word for -1.
type countOrAll struct{ pflag.Value }

func (v countOrAll) Set(text string) error {
	if text == "all" {
		text = "-1"
	}
	return v.Value.Set(text)
}

// oneArgument completes the first argument only.
func oneArgument(complete cobra.CompletionFunc) cobra.CompletionFunc {
	return func(cmd *cobra.Command, args []string, typed string) ([]cobra.Completion, cobra.ShellCompDirective) {
		if len(args) > 0 {
			return nil, cobra.ShellCompDirectiveNoFileComp
		}
		return complete(cmd, args, typed)
	}
}

// parseTimeFlag reads a time or a length of time before now; "" is the zero time.
func parseTimeFlag(flag, text string, now time.Time) (time.Time, error) {
	if text == "" {
		return time.Time{}, nil
	}
	if d, err := time.ParseDuration(text); err == nil && d >= 0 {
		return now.Add(-d), nil
	}
	if days, err := strconv.ParseUint(strings.TrimSuffix(text, "d"), 10, 16); err == nil && strings.HasSuffix(text, "d") {
		return now.AddDate(0, 0, -int(days)), nil
	}
	if clock, err := time.Parse("15:04", text); err == nil { // when the clock last showed it
		at := time.Date(now.Year(), now.Month(), now.Day(), clock.Hour(), clock.Minute(), 0, 0, now.Location())
		if at.After(now) {
			at = at.AddDate(0, 0, -1)
		}
		return at, nil
	}
	for _, layout := range []string{time.RFC3339Nano, "2006-01-02T15:04:05", "2006-01-02 15:04:05", "2006-01-02 15:04", time.DateOnly} {
		if t, err := time.ParseInLocation(layout, text, now.Location()); err == nil {
			return t, nil
		}
	}
	return time.Time{}, usagef("for example "+flag+" 15m or "+flag+" 2030-01-31T08:00:00Z", "%s %q is neither a duration nor a time", flag, text)
}

func showLogs(ctx context.Context, c *console, query api.LogQuery) error {
	client, err := c.client()
	if err != nil {
		return err
	}
	// A misspelt name would otherwise look like a silent service. A service that is gone may still have logs, so only a
	// name that looks like another one is refused.
	if status, err := client.Status(ctx, query.System, false); err == nil && !(status.Stale && status.Leader == "") {
		suspects := slices.DeleteFunc(strings.Split(query.Service, ","), func(name string) bool { return name == "" || nearest(name, serviceNames(status)) == "" })
		if err := knownServices(status, suspects); err != nil {
			return err
		}
	}
	query.Unanswered = c.missing
	for line, err := range c.connected.Logs(ctx, query) {
		if err != nil {
			return endOfStream(ctx, err)
		}
		if err := c.showLine(line); err != nil {
			return err
		}
	}
	return nil
}

// missing warns that the output lacks the lines of these nodes. It writes to stderr, also under --json.
func (c *console) missing(nodes []string) {
	fmt.Fprintf(c.err, "%s lines from %s are missing: the node is down, or does not answer\n", painter{c.colorErr}.yellow("warning:"), oneLine(strings.Join(nodes, ", ")))
}

// endOfStream returns err, or nil after Ctrl-C, which is the normal way to end --follow.
func endOfStream(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}

func (c *console) showLine(line api.LogLine) error {
	if c.json {
		return c.printLine(line)
	}
	p, text := c.paint(), line.Text
	if _, shown := c.out.(tamed); shown {
		text = cleanText(text) // also removes the service's colours; a file gets the text unchanged
	}
	switch line.Stream {
	case "stderr":
		text = p.yellow(text)
	case "keeper":
		text = p.dim(text)
	}
	_, err := fmt.Fprintf(c.out, "%s %s %s\n", p.dim(c.clock(line.At)), p.cyan(line.Service+"@"+line.Node), text)
	return err
}

func newAuditCommand(c *console) *cobra.Command {
	cmd := eventsCommand(c, api.EventQuery{Audit: true})
	cmd.Use, cmd.Short = "audit", "Show the audit log: who changed what, or tried to"
	cmd.Example = "  isonomia audit\n  isonomia audit -f --json >> audit.log"
	return cmd
}

func eventsCommand(c *console, query api.EventQuery) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "events",
		Short:   "Show cluster events, such as crashes, restarts and new nodes",
		Example: "  isonomia events\n  isonomia events -f --tail 0\n  isonomia events --service web\n  isonomia events --json | jq -r .kind",
		Args:    noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if err := c.connect(); err != nil {
				return err
			}
			query.Unanswered = c.missing
			for ev, err := range c.connected.Events(cmd.Context(), query) {
				if err != nil {
					return endOfStream(cmd.Context(), err)
				}
				if err := c.showEvent(c.out, ev); err != nil {
					return err
				}
			}
			return nil
		},
	}
	cmd.Flags().BoolVarP(&query.Follow, "follow", "f", false, "keep showing new events until Ctrl-C")
	cmd.Flags().IntVarP(&query.Tail, "tail", "n", 100, "start with the newest `N` events; -1 for all")
	cmd.Flags().StringVar(&query.System, "system", "", "show only the entries about the system (deployed project) with this `NAME`")
	cmd.Flags().StringVar(&query.Service, "service", "", "show only the entries about the service with this `NAME`")
	_ = cmd.RegisterFlagCompletionFunc("service", completeServices(c))
	return cmd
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
	_, err := fmt.Fprintf(w, "%s %s %s %s%s\n", p.dim(c.clock(ev.At)), p.cyan(oneLine(ev.Node)), oneLine(ev.Kind), about, oneLine(cmp.Or(ev.Summary, ev.Message)))
	return err
}
