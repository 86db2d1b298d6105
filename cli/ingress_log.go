package cli

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const accessLogPollInterval = 500 * time.Millisecond

func newAccessLogCommand(c *console) *cobra.Command {
	var query api.AccessLogQuery
	var since string
	var follow bool
	cmd := &cobra.Command{
		Use:   "log",
		Short: "Show the access log of the ingress, merged from all nodes",
		Long: "Show the HTTP requests to a project's published hosts. Each line has the time, the node, the client, the status, the\n" +
			"request, the body sizes of the request and the response in bytes, the duration, and the service that answered.",
		Example: "  isonomia ingress log -f --system shop\n  isonomia ingress log --all --status 500 --since 1h\n" +
			"  isonomia ingress log --slower-than 2s --since 12h\n  isonomia ingress log --json | jq .response_bytes",
		Args: noArguments,
		RunE: c.withClient(func(cmd *cobra.Command, _ *api.Client, _ []string) (err error) {
			if query.Since, err = parseTimeFlag("--since", since, c.now()); err != nil {
				return err
			}
			if query.SlowerThan < 0 {
				return usagef("for example --slower-than 500ms", "--slower-than %v is negative", query.SlowerThan)
			}
			return endOfStream(cmd.Context(), c.showAccessLog(cmd.Context(), query, follow))
		}),
	}
	flags := cmd.Flags()
	systemFlag(cmd, &query.System)
	flags.BoolVar(&query.All, "all", false, "show the requests to all systems (deployed projects), and to unknown hosts")
	flags.BoolVarP(&follow, "follow", "f", false, "keep showing new requests until Ctrl-C")
	flags.IntVarP(&query.Tail, "tail", "n", 100, "start with the newest `N` requests, at most 10000")
	flags.StringVar(&since, "since", "", "only requests since this `TIME`: an RFC 3339 time, or a duration such as 15m")
	flags.StringVar(&query.Host, "host", "", "only requests for this `HOST`")
	flags.StringVar(&query.Service, "service", "", "only requests for this `SERVICE`")
	flags.IntVar(&query.MinStatus, "status", 0, "only responses with this HTTP `STATUS` or higher")
	flags.DurationVar(&query.SlowerThan, "slower-than", 0, "only requests whose service took longer than this `DURATION` to begin its response")
	flags.StringVar(&query.Node, "on", "", "only requests that arrived at this `NODE`")
	_ = cmd.RegisterFlagCompletionFunc("on", completeNodes(c))
	_ = cmd.RegisterFlagCompletionFunc("service", completeServices(c))
	return cmd
}

func (c *console) showAccessLog(ctx context.Context, query api.AccessLogQuery, follow bool) error {
	warn := func(text string) { fmt.Fprint(c.err, renderWarnings([]string{text}, painter{c.colorErr}, 0)) }
	var told map[string]string
	for {
		log, err := c.connected.AccessLog(ctx, query)
		if err != nil {
			return err
		}
		for _, node := range slices.Sorted(maps.Keys(log.Missing)) {
			if told[node] == "" {
				warn("the requests of " + node + " are missing from the access log: " + log.Missing[node])
			}
		}
		if log.Truncated && len(log.Entries) != query.Tail {
			warn("there are too many requests, and some are left out; use filters such as --since or --host to select fewer")
		}
		for _, e := range log.Entries {
			if err := c.showAccessEntry(e); err != nil {
				return err
			}
		}
		if !follow {
			return nil
		}
		told, query.After, query.Tail = log.Missing, log.Cursor, -1
		wait.For(ctx, accessLogPollInterval)
	}
}

func (c *console) showAccessEntry(e api.AccessEntry) error {
	if c.json {
		return c.printLine(e)
	}
	_, err := fmt.Fprintln(c.out, c.paint().dim(c.clock(e.At)), formatAccessLogLine(e, c.paint()))
	return err
}

func formatAccessLogLine(e api.AccessEntry, p painter) string {
	paint := p.green
	if e.Status >= http.StatusInternalServerError {
		paint = p.red
	} else if e.Status >= http.StatusBadRequest {
		paint = p.yellow
	}
	line := fmt.Sprintf("%s %s %s %s %s in=%d out=%d %.1fms", p.cyan(escapeLogField(e.Node)), escapeLogField(e.Client), paint(strconv.Itoa(e.Status)),
		escapeLogField(e.Method), escapeLogField(e.Host+e.Path), e.RequestBytes, e.ResponseBytes, 1000*e.Seconds)
	if e.Upstream != "" {
		line += " " + escapeLogField(e.Service+"@"+e.Upstream)
	}
	if e.Failure != "" {
		line += " " + p.yellow(escapeLogField(e.Failure))
	}
	return line
}

// escapeLogField escapes text from an HTTP client, so that it cannot control the terminal, or forge a field or line of the access log.
func escapeLogField(text string) string {
	quoted := strconv.QuoteToASCII(text)
	return strings.ReplaceAll(quoted[1:len(quoted)-1], " ", `\x20`)
}
