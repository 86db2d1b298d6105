package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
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

// defaultTail is how many events are shown by default, and how many log lines of an HCL model.
const defaultTail = 100

type logsOptions struct {
	query                         api.LogQuery
	since, until                  string
	index                         int
	verbose, timestamps, noPrefix bool
	tailIsGiven                   bool
}

func newLogsCommand(c *console) *cobra.Command {
	var o logsOptions
	var noColor bool
	cmd := &cobra.Command{
		Use:   "logs [SERVICE...]",
		Short: "Show the logs of all or some services, merged by time",
		Long: "Show the standard output and standard error of services, from all nodes, merged in order of time. If you name no service,\n" +
			"the command shows the logs of all services of the project.\n\n" +
			"For a Compose project, the output is that of docker compose logs: all lines of the present containers, also of stopped and\n" +
			"finished ones. --verbose, --grep and --on also read the lines of the containers that a deployment has replaced, and show\n" +
			"each line's time and node. For an HCL model, the command starts with the newest 100 lines.",
		Example: "  isonomia logs\n  isonomia logs -f --tail 10 web db\n  isonomia logs --since 15m --on n2 web\n" +
			"  isonomia logs --grep 'error|panic' web\n  isonomia logs --json web | jq -r .text",
		Args:              cobra.ArbitraryArgs,
		ValidArgsFunction: completeServices(c),
		RunE: func(cmd *cobra.Command, args []string) error {
			var err error
			if o.query.Since, o.query.Until, err = parsePeriod(o.since, o.until, c.now()); err != nil {
				return err
			}
			if slices.Contains(args, "") { // an unset variable of a script
				return usagef("to see the logs of all services, omit the argument", "the name of a service is empty")
			}
			if o.index < 0 || o.index > 0 && len(args) != 1 {
				return usagef("for example isonomia logs --index 2 web", "--index needs a number from 1, and exactly one service")
			}
			c.colorOut, o.tailIsGiven = c.colorOut && !noColor, cmd.Flags().Changed("tail")
			ctx, cancel := c.followUntil(cmd.Context(), &o.query.Follow, o.query.Until)
			defer cancel()
			if o.query.Gaps = o.query.Follow; o.query.Follow {
				o.query.Until = time.Time{} // a node cannot do both
			}
			return c.showLogs(ctx, o, args)
		},
	}
	flags := cmd.Flags()
	systemFlag(cmd, &o.query.System)
	flags.BoolVarP(&o.query.Follow, "follow", "f", false, "keep showing new lines until Ctrl-C, or until the containers of a Compose project have exited")
	flags.IntVarP(&o.query.Tail, "tail", "n", -1, "start with the newest `N` lines of each container, or all")
	flags.Lookup("tail").Value, flags.Lookup("tail").DefValue = countOrAll{flags.Lookup("tail").Value}, "all"
	flags.BoolVarP(&o.timestamps, "timestamps", "t", false, "show the time of each line")
	flags.BoolVar(&o.noPrefix, "no-log-prefix", false, "do not show which container a line is from")
	flags.BoolVar(&noColor, "no-color", false, "do not colour the prefix")
	flags.IntVar(&o.index, "index", 0, "only lines from the replica with this `NUMBER`, from 1")
	flags.StringVar(&o.since, "since", "", "only lines since this `TIME`: an RFC 3339 time, or a duration such as 15m")
	flags.StringVar(&o.until, "until", "", "only lines up to this `TIME`")
	flags.StringVar(&o.query.Grep, "grep", "", "only lines that match this regular `EXPRESSION`; the match is case-sensitive if the expression has a capital letter")
	flags.BoolVar(&o.verbose, "verbose", false, "also show replaced containers, and every process start and exit with its ids")
	flags.StringVar(&o.query.Node, "on", "", "only lines from this `NODE`")
	_ = cmd.RegisterFlagCompletionFunc("on", completeNodes(c))
	return cmd
}

func parsePeriod(since, until string, now time.Time) (from, to time.Time, err error) {
	if from, err = parseTimeFlag("--since", since, now); err != nil {
		return from, to, err
	}
	to, err = parseTimeFlag("--until", until, now)
	return from, to, err
}

// followUntil returns a context that ends a followed stream at until, unless that is zero. If until has passed, there is nothing to follow.
func (c *console) followUntil(ctx context.Context, follow *bool, until time.Time) (context.Context, context.CancelFunc) {
	if *follow = *follow && (until.IsZero() || until.After(c.now())); !*follow || until.IsZero() {
		return context.WithCancel(ctx)
	}
	return context.WithDeadline(ctx, until)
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

const maxUnixSeconds = 1e11 // a later time has a year of five digits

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
	if seconds, err := strconv.ParseFloat(text, 64); err == nil && seconds >= 0 && seconds < maxUnixSeconds { // as from date +%s
		return time.UnixMicro(int64(seconds * 1e6)), nil
	}
	for _, layout := range []string{time.RFC3339Nano, "2006-01-02T15:04Z07:00", "2006-01-02Z07:00", "2006-01-02T15:04:05", "2006-01-02T15:04", "2006-01-02T15",
		"2006-01-02 15:04:05", "2006-01-02 15:04", time.DateOnly} {
		if t, err := time.ParseInLocation(layout, text, now.Location()); err == nil {
			return t, nil
		}
	}
	return time.Time{}, usagef("for example "+flag+" 15m or "+flag+" 2030-01-31T08:00:00Z", "%s %q is neither a duration nor a time", flag, text)
}

func (c *console) showLogs(ctx context.Context, o logsOptions, services []string) error {
	client, err := c.client()
	if err != nil {
		return err
	}
	status, err := client.Status(ctx, o.query.System, false)
	isKnown := err == nil && !(status.Stale && status.Leader == "") // logs are still wanted if the cluster cannot give its status
	declared := c.namesOfSystem(o.query.System).Services
	if isKnown && !status.Compose && len(status.Instances) == 0 && (len(declared) > 0 || c.compose.projectName != "") {
		c.note("the project has not been deployed yet") // as in Docker, this is no error
		return nil
	}
	for i, typed := range services {
		if inModel := compose.ServiceName(typed); declared[inModel].Service == typed {
			services[i] = inModel
		}
	}
	// A misspelt name would otherwise look like a silent service. A service that is gone may still have logs, so only a
	// name that looks like another one is refused.
	suspects := slices.DeleteFunc(slices.Clone(services), func(name string) bool {
		return declared[name].Service != "" || nearest(name, serviceNames(status)) == ""
	})
	if err := knownServices(status, suspects); isKnown && err != nil {
		return err
	}
	o.query.Service, o.query.Brief, o.query.Unanswered = strings.Join(services, ","), !o.verbose && !c.json, c.missing
	isProject := status.Compose || err != nil && len(declared) > 0
	if isProject && o.query.Brief && o.query.Grep == "" && o.query.Node == "" {
		return c.showContainerLogs(ctx, o, status, services)
	}
	if o.index > 0 {
		return usagef("omit --index", "--index works only for a Compose project, and without --verbose, --grep, --on and --json")
	}
	isCutByDefault := !isProject && !o.tailIsGiven
	if isCutByDefault {
		o.query.Tail = defaultTail
	}
	shown := 0
	err = c.eachLogLine(ctx, o.query, func(line api.LogLine) error {
		shown++
		return c.showLine(line, o)
	})
	if err == nil && isCutByDefault && shown == defaultTail && !o.query.Follow {
		c.note(fmt.Sprintf("these are the newest %d lines; for the older ones, add --tail all", defaultTail))
	}
	return err
}

// showContainerLogs shows the logs of a Compose project as Docker does.
func (c *console) showContainerLogs(ctx context.Context, o logsOptions, status api.Status, services []string) error {
	containers := slices.DeleteFunc(c.containersOf(status), func(row containerRow) bool {
		return len(services) > 0 && !slices.Contains(services, row.instance.Service)
	})
	if o.index > 0 {
		if _, err := containerNumbered(containers, services[0], o.index); err != nil {
			return err
		}
	}
	o.query.Containers = true
	printer := c.newContainerLogPrinter(containers, o)
	err := c.showLogsWhileContainersRun(ctx, o, status, services, printer.add)
	if e, ok := errors.AsType[*api.Error](err); ok && e.Code == api.CodeNotFound && c.namesOfSystem(status.System).Services[e.Where].Service != "" {
		others := slices.DeleteFunc(services, func(name string) bool { return name == e.Where }) // that service has never had a container
		if len(others) == 0 {
			return nil
		}
		o.query.Service = strings.Join(others, ",")
		return c.showContainerLogs(ctx, o, status, others)
	}
	return cmp.Or(err, printer.close())
}

func (c *console) eachLogLine(ctx context.Context, query api.LogQuery, show func(api.LogLine) error) error {
	for line, err := range c.connected.Logs(ctx, query) {
		if err != nil {
			return endOfStream(ctx, err)
		}
		if line.Gap != "" {
			c.showGap(line)
		} else if err := show(line); err != nil {
			return err
		}
	}
	return nil
}

// missing warns that the output lacks the lines of these nodes. It writes to stderr, also under --json.
func (c *console) missing(nodes []string) {
	fmt.Fprintf(c.err, "%s lines from %s are missing: the node is down, or does not answer\n", painter{c.colorErr}.yellow("warning:"), oneLine(strings.Join(nodes, ", ")))
}

func (c *console) showGap(line api.LogLine) {
	if line.Gap == api.GapBegins {
		c.missing([]string{line.Node})
		return
	}
	fmt.Fprintf(c.err, "%s answers again; the lines that it has written meanwhile follow\n", oneLine(line.Node))
}

// endOfStream returns err, or nil after Ctrl-C, which is the normal way to end --follow.
func endOfStream(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return nil
	}
	return err
}

func (c *console) showLine(line api.LogLine, o logsOptions) error {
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
	if !o.noPrefix {
		writer := line.Service
		if line.Index > 0 {
			writer = api.InstanceLabel(writer, &line.Index)
		}
		text = p.cyan(writer+"@"+line.Node) + " " + text
	}
	if !o.noPrefix || o.timestamps {
		text = p.dim(c.clock(line.At)) + " " + text
	}
	_, err := fmt.Fprintln(c.out, text)
	return err
}
