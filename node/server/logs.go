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
	marks                 bool
	cursor                *api.LogCursor
	index                 int // of the replica whose log on this node is read
	since, until          time.Time
	grep                  string
	pattern               *regexp.Regexp // of grep; nil if that is empty
}

func parseLogQuery(r *http.Request) (logQuery, error) {
	v := r.URL.Query()
	q := logQuery{system: cluster.SystemOf(v.Get("system")), service: v.Get("service"), node: v.Get("node"), follow: v.Get("follow") != "", brief: v.Get("brief") != ""}
	q.containers, q.gaps = v.Get("containers") != "", v.Get("gaps") != ""
	q.marks = v.Get("marks") != ""
	var err error
	if q.cursor, err = api.ParseLogCursor(v); err != nil {
		return q, err
	}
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

// values returns the parameters with which another node is asked.
func (q logQuery) values(node string) url.Values {
	v := url.Values{"system": {q.system}, "service": {q.service}, "tail": {fmt.Sprint(q.tail)}}
	if q.marks || q.follow || !q.cursor.IsEmpty() {
		q.cursor.Of(node).AddTo(v)
	}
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
	err = n.checkServicesExist(q)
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
	began, earlier := time.Now(), q
	earlier.follow, earlier.marks = false, q.marks || q.follow
	sources := n.fetchPeerLogs(ctx, earlier, func(node string) { missing = append(missing, node) })
	if q.node == "" || q.node == n.cluster.Name {
		sources = append(sources, n.localLogLines(ctx, earlier))
	}
	all := q.tailOf(n.cluster.State(), mergeLogs(sources, time.Time{}))
	if q.tail < tailAllLines && q.cursor.IsEmpty() { // so the header can name a node that stops halfway
		all = slices.Values(slices.Collect(all))
	}
	unanswered := slices.Sorted(slices.Values(missing))
	if missing = nil; len(unanswered) > 0 {
		w.Header().Set(api.UnansweredHeader, strings.Join(unanswered, ","))
	}
	q.cursor = q.cursor.Clone()
	out, pass := newLines(w), q.cursor.Track()
	err := sendAllLines(out, func(yield func(api.LogLine) bool) {
		all(func(l api.LogLine) bool { return !pass(l) || l.IsMark() && !q.marks || yield(l) })
	})
	switch {
	case err != nil: // the client has gone
	case q.follow:
		n.followLogs(ctx, out, q, began, unanswered, missing)
	case q.gaps:
		for _, node := range missing {
			_ = out.send(api.LogLine{At: time.Now(), Node: node, Gap: api.GapBegins}) // it fails only when the client has gone
		}
	case len(missing) > 0: // too late for the header
		_ = out.send(map[string]*api.Error{"error": {Code: api.CodeFailed, Message: "the log stream from " + strings.Join(missing, ", ") + " was interrupted", Hint: "Try again."}})
	}
}

func (n *streams) knowsService(q logQuery) error {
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
		return n.hasOwnLog(q)
	}
	hint := config.Suggestion(q.service, serviceNames(s, q.system))
	if !s.Systems.Has(q.system) {
		hint = fmt.Sprintf("Nothing is deployed as system %s. Specify another system with --system.", q.system)
	}
	return &api.Error{Code: api.CodeNotFound, Where: q.service, Message: fmt.Sprintf("no service %q is or was deployed", q.service), Hint: hint}
}

// hasOwnLog returns an error unless this node has lines of a service. They may be newer than what it knows of the cluster.
func (n *streams) hasOwnLog(q logQuery) error {
	if filepath.Base(q.service) == q.service && filepath.IsLocal(q.service) && logs.End(n.logPath(q)) > 0 {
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

func (n *streams) logPath(q logQuery) string {
	return logs.Path(agent.LogDir(n.dir, q.system), q.logName())
}

// logSpan is the part of a log between two positions.
type logSpan struct {
	after, end logs.Position
	isResumed  bool // the reader has the lines up to after
}

// rereadBytes is how far before the position of a reader a long line may have begun that ends after it.
const rereadBytes = 2 * logs.MaxWhole

func (s logSpan) firstToRead() logs.Position {
	if s.isResumed {
		return s.after - min(s.after, rereadBytes)
	}
	return s.after
}

// spanOf returns what one log on this node has for a query now.
func (n *streams) spanOf(q logQuery) logSpan {
	span := logSpan{end: logs.End(n.logPath(q))}
	position, isKnown := q.cursor.PositionIn(n.markOf(q, 0))
	span.after, span.isResumed = logs.Position(position).In(span.end), isKnown
	if q.containers {
		start, isCurrent := n.startOfContainer(q)
		if !isCurrent {
			start = span.end
		}
		span.after = max(span.after, start.In(span.end))
	}
	return span
}

func (n *streams) markOf(q logQuery, position logs.Position) api.LogLine {
	return api.LogLine{Node: n.cluster.Name, Service: q.service, Index: q.index, Position: uint64(position)}
}

// serviceLines returns the lines of one log on this node, and then its mark.
func (n *streams) serviceLines(ctx context.Context, q logQuery) logLines {
	return func(yield func(api.LogLine) bool) {
		span := n.spanOf(q)
		for l := range n.linesOfSpan(ctx, q, span) {
			if !yield(l) {
				return
			}
		}
		if q.marks && ctx.Err() == nil {
			yield(n.markOf(q, max(span.after, span.end)))
		}
	}
}

// linesOfSpan returns the newest lines of a span. A long line takes several records, and few may match, so more are read until there
// are enough lines.
func (n *streams) linesOfSpan(ctx context.Context, q logQuery, span logSpan) logLines {
	return func(yield func(api.LogLine) bool) {
		if span.after >= span.end {
			return
		}
		if q.tail >= tailAllLines || span.isResumed {
			n.readLines(ctx, q, span, 0, yield)
			return
		}
		for records := q.tail + 1; q.tail > 0; records *= 8 {
			var lines []api.LogLine
			read := n.readLines(ctx, q, span, records, func(l api.LogLine) bool {
				lines = append(lines[max(0, len(lines)-q.tail):], l) // a search may read the whole log
				return true
			})
			if len(lines) > q.tail || read < records {
				slices.Values(lines[max(0, len(lines)-q.tail):])(yield)
				return
			}
		}
	}
}

const logIsFullText = "older lines may be missing, because the log has reached its size limit (isonomia agent --service-log-size)"

// readLines passes on the lines of a span that are among the log's newest records, or among all if records is 0. It returns how many records it has read.
func (n *streams) readLines(ctx context.Context, q logQuery, span logSpan, records int, take func(api.LogLine) bool) (read int) {
	path := n.logPath(q)
	counted := func(yield func(logs.Line, error) bool) {
		for line, err := range logs.Tail(path, records, span.firstToRead()) {
			if read++; ctx.Err() != nil || line.End > span.end && records == 0 {
				return
			}
			isWanted := line.End <= span.end && (span.isResumed || !line.Time.Before(q.since))
			if read == 1 && records == 0 && (q.containers || span.isResumed) && isWanted && logs.HasLost(path, span.after) &&
				!yield(logs.Line{Time: line.Time, Stream: 'k', Text: logIsFullText, End: span.after + 1}, nil) {
				return
			}
			if (err != nil || isWanted) && !yield(line, err) {
				return
			}
		}
	}
	style := logStyleOf(n.cluster.State(), q)
	for line, err := range logs.Whole(counted, span.isResumed) {
		if err != nil {
			n.log.Warn("cannot read the rest of a service's log", "service", q.service, "err", err)
			break
		}
		isBeingWritten := line.Cut && len(line.Text)%logs.MaxLine == 0 && len(line.Text) < logs.MaxWhole
		if line.End <= span.after || isBeingWritten && q.marks { // whoever goes on from the mark gets that line whole
			continue
		}
		if line, shown := style.formatLine(line); shown && q.matches(line.Time, line.Text) && !take(n.apiLine(q, line)) {
			break
		}
	}
	return read
}

var streamNames = [256]string{'o': "stdout", 'e': "stderr", 'k': "keeper"}

func (n *streams) apiLine(q logQuery, l logs.Line) api.LogLine {
	line := n.markOf(q, l.End)
	line.At, line.Stream, line.Text, line.Cut = l.Time, streamNames[l.Stream], l.Text, l.Cut
	return line
}

func (n *streams) sendOwnLogs(w http.ResponseWriter, r *http.Request, q logQuery) {
	out := newLines(w)
	if !q.follow {
		_ = sendAllLines(out, n.localLogLines(r.Context(), q)) // the asking node notices a broken answer
	} else if out.rc.Flush() == nil {
		n.followLocalLogs(r.Context(), q, streamCursorOfRequest(r), func(l api.LogLine) error {
			if l.IsMark() && !q.marks {
				return nil
			}
			return out.send(l)
		})
	}
}

// startOfFollowing returns the position after which a log is followed. If the reader has none, because this node did not answer at the time
// began, only the clock can tell which lines are newer than the request.
func (n *streams) startOfFollowing(q logQuery, began time.Time) logs.Position {
	if _, isKnown := q.cursor.PositionIn(n.markOf(q, 0)); isKnown {
		q.containers = false // it shows the lines of a container that is replaced meanwhile too
	}
	span := n.spanOf(q)
	if q.tail >= tailAllLines {
		began = q.since
	}
	if span.isResumed || began.IsZero() && q.tail >= tailAllLines {
		return span.after
	}
	return max(span.after, logs.Since(n.logPath(q), cmp.Or(began, time.Now()).Add(time.Millisecond)))
}

// followService passes on the lines of one log after a position.
func (n *streams) followService(ctx context.Context, q logQuery, after logs.Position, send func(api.LogLine) error) {
	for line, err := range logs.Whole(logs.Follow(ctx, n.logPath(q), logSpan{after: after, isResumed: true}.firstToRead()), true) {
		if err != nil {
			return
		}
		shown := true
		if line.Stream == 'k' { // a deployment may have changed the style since the last such line
			line, shown = logStyleOf(n.cluster.State(), q).formatLine(line)
		}
		if shown && line.End > after && q.matches(line.Time, line.Text) && send(n.apiLine(q, line)) != nil {
			return
		}
	}
}
