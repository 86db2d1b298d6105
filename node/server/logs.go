package server

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/keeper/logs"
	"github.com/isonomia-mesh/isonomia/internal/text/words"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/cluster"
	"github.com/isonomia-mesh/isonomia/node/security/access"
)

// logQuery is the query of GET /v1/logs.
type logQuery struct {
	system, service, node string
	tail                  int
	follow, brief         bool
	containers, gaps      bool // see api.LogQuery
	index                 int  // of the replica whose log on this node is read
	since, until          time.Time
	grep                  string
	pattern               *regexp.Regexp // of grep; nil if that is empty
}

func parseLogQuery(r *http.Request) (logQuery, error) {
	v := r.URL.Query()
	q := logQuery{system: cluster.SystemOf(v.Get("system")), service: v.Get("service"), node: v.Get("node"), follow: v.Get("follow") != "", brief: v.Get("brief") != ""}
	q.containers, q.gaps = v.Get("containers") != "", v.Get("gaps") != ""
	var err error
	if q.tail, err = intParam(r, "tail", 100); err != nil {
		return q, err
	}
	if q.since, err = timeParam(r, "since"); err != nil {
		return q, err
	}
	if q.until, err = timeParam(r, "until"); err != nil {
		return q, err
	}
	if q.follow && !q.until.IsZero() {
		return q, &api.Error{Code: api.CodeUsage, Message: "the options until and follow cannot be used together"}
	}
	if q.grep = v.Get("grep"); q.grep != "" {
		if q.pattern, err = api.CompileGrep(q.grep); err != nil {
			return q, err
		}
	}
	return q, nil
}

func timeParam(r *http.Request, name string) (at time.Time, err error) {
	if text := r.URL.Query().Get(name); text != "" {
		if at, err = time.Parse(time.RFC3339, text); err != nil {
			return at, &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("%s: %q is not an RFC 3339 time", name, text)}
		}
	}
	return at, nil
}

func durationParam(r *http.Request, name string) (time.Duration, error) {
	text := cmp.Or(r.URL.Query().Get(name), "0")
	d, err := time.ParseDuration(text)
	if err != nil || d < 0 {
		return 0, &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf("%s: %.100q is not a duration", name, text), Hint: "Write 500ms or 2h, for example."}
	}
	return d, nil
}

func (q logQuery) searches() bool { return q.pattern != nil || !q.until.IsZero() }

// matches searches the text that people see, because a colour code may be in the middle of it, and has digits and letters of its own.
func (q logQuery) matches(at time.Time, text string) bool {
	return (q.until.IsZero() || !at.After(q.until)) && (q.pattern == nil || q.pattern.MatchString(words.Clean(text)))
}

func (q logQuery) values() url.Values {
	v := url.Values{"system": {q.system}, "service": {q.service}, "tail": {fmt.Sprint(q.tail)}}
	if q.follow {
		v.Set("follow", "1")
	}
	if q.brief {
		v.Set("brief", "1")
	}
	if q.containers {
		v.Set("containers", "1")
	}
	if !q.since.IsZero() {
		v.Set("since", q.since.Format(time.RFC3339Nano))
	}
	if !q.until.IsZero() {
		v.Set("until", q.until.Format(time.RFC3339Nano))
	}
	if q.grep != "" {
		v.Set("grep", q.grep)
	}
	return v
}

// getLogs answers with the lines of services, from every node that has or had them, oldest first.
func (n *streams) getLogs(w http.ResponseWriter, r *http.Request) {
	q, err := parseLogQuery(r)
	if err != nil {
		writeError(w, explain(r.Context(), err))
		return
	}
	if access.Node(r.Context()) != "" {
		n.sendOwnLogs(w, r, q)
		return
	}
	err = n.checkServicesExist(r.Context(), q)
	if err == nil && q.node != "" {
		_, err = cluster.MemberNamed(n.cluster.State(), q.node)
	}
	if err != nil {
		writeError(w, explain(r.Context(), err))
		return
	}
	n.sendMergedLogs(r.Context(), w, q)
}

func (n *streams) sendMergedLogs(ctx context.Context, w http.ResponseWriter, q logQuery) {
	var missing []string
	seen := newStreamCursors(q.tail)
	sources := n.fetchPeerLogs(ctx, q, func(node string) { missing = append(missing, node) })
	if q.node == "" || q.node == n.cluster.Name {
		sources = append(sources, n.localLogLines(ctx, q))
	}
	all := seen.trackLines(mergeLogs(sources))
	switch {
	case q.tail >= tailAllLines:
	case q.containers:
		all = slices.Values(lastLinesOfEachContainer(n.cluster.State(), q, all))
	default:
		all = slices.Values(lastLines(all, q.tail))
	}
	unanswered := slices.Sorted(slices.Values(missing))
	if missing = nil; len(unanswered) > 0 {
		w.Header().Set(api.UnansweredHeader, strings.Join(unanswered, ","))
	}
	out := newLines(w)
	switch err := sendAllLines(out, all); {
	case err != nil: // the client has gone
	case len(missing) > 0: // too late for the header
		_ = out.send(map[string]*api.Error{"error": {Code: api.CodeFailed, Message: "the log stream from " + strings.Join(missing, ", ") + " was interrupted", Hint: "Try again."}})
	case q.follow:
		n.followLogs(ctx, out, q, seen, unanswered)
	}
}

func (n *streams) knowsService(ctx context.Context, q logQuery) error {
	s := n.cluster.State()
	if len(s.ServiceInstances(q.system, q.service)) > 0 {
		return nil
	}
	for _, spec := range s.Specs.All() {
		if spec.System == q.system && spec.Service == q.service {
			return nil
		}
	}
	if n.cluster.Raft.Leader() == "" {
		return n.hasOwnLog(ctx, q)
	}
	hint := config.Suggestion(q.service, serviceNames(s, q.system))
	if !s.Systems.Has(q.system) {
		hint = fmt.Sprintf("Nothing is deployed as system %s. Specify another system with --system.", q.system)
	}
	return &api.Error{Code: api.CodeNotFound, Where: q.service, Message: fmt.Sprintf("no service %q is or was deployed", q.service), Hint: hint}
}

// hasOwnLog returns an error unless this node has lines of a service. They may be newer than what it knows of the cluster.
func (n *streams) hasOwnLog(ctx context.Context, q logQuery) error {
	if filepath.Base(q.service) == q.service && filepath.IsLocal(q.service) && n.readLines(ctx, q, 1, func(api.LogLine) bool { return true }) > 0 {
		return nil
	}
	return &api.Error{Code: api.CodeNoQuorum, Message: fmt.Sprintf("this node knows no service %q, and cannot reach the cluster's leader to check", q.service), Hint: "See isonomia status --stale."}
}

func serviceNames(s *state.State, system string) []string {
	var names []string
	for _, r := range s.SystemInstances(system) {
		names = append(names, r.Service)
	}
	return slices.Compact(slices.Sorted(slices.Values(names)))
}

// serviceLines returns the newest lines of one log on this node. A long line takes several records, and few may match, so more are
// read until there are enough lines.
func (n *streams) serviceLines(ctx context.Context, q logQuery) logLines {
	q.follow = false
	return func(yield func(api.LogLine) bool) {
		if q.containers {
			start, isCurrent := n.startOfContainer(q)
			if !isCurrent {
				return
			}
			if start.After(q.since) {
				q.since = start
			}
		}
		if q.tail >= tailAllLines {
			n.readLines(ctx, q, 0, yield)
			return
		}
		tail := max(q.tail, 1)
		for records := tail + 1; ; records *= 8 {
			var lines []api.LogLine
			read := n.readLines(ctx, q, records, func(l api.LogLine) bool {
				lines = append(lines[max(0, len(lines)-tail):], l) // a search may read the whole log
				return true
			})
			if len(lines) > tail || read < records {
				slices.Values(lines[max(0, len(lines)-q.tail):])(yield)
				return
			}
		}
	}
}

const logIsFullText = "older lines may be missing, because the log has reached its size limit (isonomia agent --service-log-size)"

// readLines passes on the lines of the newest records, or of all if records is 0. It returns how many records there were.
func (n *streams) readLines(ctx context.Context, q logQuery, records int, take func(api.LogLine) bool) (read int) {
	dir := agent.LogDir(n.dir, q.system)
	log := logs.Read(ctx, dir, q.logName(), records)
	counted := func(yield func(logs.Line, error) bool) {
		for line, err := range log {
			read++
			if read == 1 && records == 0 && q.containers && line.Time.After(q.since) && logs.IsFull(dir, q.logName()) &&
				!yield(logs.Line{Time: line.Time, Stream: 'k', Text: logIsFullText}, nil) {
				return
			}
			if (err != nil || !line.Time.Before(q.since)) && !yield(line, err) {
				return
			}
		}
	}
	style := logStyleOf(n.cluster.State(), q)
	for line, err := range logs.Whole(counted, false) {
		if err != nil {
			n.log.Warn("cannot read the rest of a service's log", "service", q.service, "err", err)
			break
		}
		if line, shown := style.formatLine(line); shown && q.matches(line.Time, line.Text) && !take(n.apiLine(q, line)) {
			break
		}
	}
	return read
}

func (n *streams) apiLine(q logQuery, l logs.Line) api.LogLine {
	stream := map[byte]string{'o': "stdout", 'e': "stderr", 'k': "keeper"}[l.Stream]
	return api.LogLine{At: l.Time, Node: n.cluster.Name, Service: q.service, Index: q.index, Stream: stream, Text: l.Text, Cut: l.Cut}
}

func (n *streams) sendOwnLogs(w http.ResponseWriter, r *http.Request, q logQuery) {
	out := newLines(w)
	if !q.follow {
		_ = sendAllLines(out, n.localLogLines(r.Context(), q)) // the asking node notices a broken answer
		return
	}
	start := logStartOfRequest(r)
	if w.Header().Set(followsAfterHeader, start.after.Format(time.RFC3339Nano)); out.rc.Flush() == nil {
		n.followLocalLogs(r.Context(), q, start, func(l api.LogLine) error { return out.send(l) })
	}
}

// followService passes on the lines of one log after a time.
func (n *streams) followService(ctx context.Context, q logQuery, after time.Time, send func(api.LogLine) error) {
	log := logs.Follow(ctx, logs.Path(agent.LogDir(n.dir, q.system), q.logName()), after.Add(-maxLogDisorder)) // a long line may begin before after, and end later
	for line, err := range logs.Whole(log, true) {
		if err != nil {
			return
		}
		shown := true
		if line.Stream == 'k' { // a deployment may have changed the style since the last such line
			line, shown = logStyleOf(n.cluster.State(), q).formatLine(line)
		}
		if shown && line.Time.After(after) && q.matches(line.Time, line.Text) && send(n.apiLine(q, line)) != nil {
			return
		}
	}
}
