package api

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"
)

const (
	// quietTime is how long a stream may be silent before the client asks the node, on another connection, whether it
	// still answers. Silence may mean that nothing changed, or that the process is stopped, which keeps its sockets
	// open.
	quietTime = 10 * time.Second
	// probeTimeout is how long the node has to answer that.
	probeTimeout = 5 * time.Second
	// maxLine bounds one line of a stream in bytes: a status of 10,000 services fits.
	maxLine = 64 << 20
)

// LogQuery says which log lines to send. Empty fields do not restrict. Service may name several, with commas.
type LogQuery struct {
	System, Service, Node string
	Tail                  int // newest lines; negative means all that are kept
	Follow                bool
	Since                 time.Time
	// Unanswered is called before the first line if some nodes could not be asked. It may be nil.
	Unanswered func(nodes []string)
	// Gaps adds the lines that have LogLine.Gap set.
	Gaps  bool
	Until time.Time
	// Grep is a regular expression: see CompileGrep. Tail counts the lines that match.
	Grep string
	// Brief shortens the keeper's lines about starts and ends, and leaves out those of jobs that succeed.
	Brief bool
	// Containers shows a Compose project as Docker does. Tail counts for each container, and the lines of replaced containers are left out.
	// So are the keeper's lines about starts, and unless they arrive while following, those about ends.
	Containers bool
	// Cursor, unless nil, is moved past the answer. Of the logs that it knows, the answer has all later lines, whatever Tail and Since say.
	Cursor *LogCursor
}

// The values of LogLine.Gap.
const (
	GapBegins = "begins"
	GapEnds   = "ends"
)

// MaxGrep bounds LogQuery.Grep, in bytes.
const MaxGrep = 512

// CompileGrep returns the pattern of a search in logs. It ignores case, unless it has a capital letter.
func CompileGrep(pattern string) (*regexp.Regexp, error) {
	if len(pattern) > MaxGrep {
		return nil, &Error{Code: CodeUsage, Message: fmt.Sprintf("grep: the pattern is longer than %d bytes", MaxGrep)}
	}
	re, err := regexp.Compile(pattern)
	if err == nil && pattern == strings.ToLower(pattern) {
		re, err = regexp.Compile("(?i)" + pattern)
	}
	if err != nil {
		return nil, &Error{Code: CodeUsage, Message: "grep: " + err.Error(), Hint: `Write \ before a character such as ( [ * + to search for it.`}
	}
	return re, nil
}

// EventQuery says which events to send.
type EventQuery struct {
	Tail   int // newest events; negative means all that are kept
	Follow bool
	Audit  bool // the requests and their senders, instead of the events
	// Unanswered is called before the first event if some nodes could not be asked. It may be nil.
	Unanswered func(nodes []string)
	// System and Service restrict the events, unless they are empty. Tail counts those that match.
	System, Service string
	// Search and Outcomes restrict the audit log likewise. All words of Search must occur. Outcomes has values of AuditOutcome, with commas between them.
	Search, Outcomes string
}

// Matches reports whether an event is one that the query selects.
func (q EventQuery) Matches(e Event) bool {
	hasService := q.Service == "" || e.IsAbout(q.Service)
	hasOutcome := q.Outcomes == "" || slices.Contains(strings.Split(q.Outcomes, ","), string(e.WithOutcome().Outcome))
	return (q.System == "" || q.System == e.System) && hasService && hasOutcome && e.hasWords(q.Search)
}

// IsAbout reports whether an event concerns a service, alone or among others.
func (e Event) IsAbout(service string) bool {
	return e.Service == service || slices.Contains(e.Services, service)
}

// UnansweredHeader is the header that names the nodes that could not be asked, with commas between them.
const UnansweredHeader = "Isonomia-Unanswered"

// Build runs a build and streams its log. The last event carries Output; an event with Error ends the stream with that
// error. Only the build's own deadline bounds it.
func (c *Client) Build(ctx context.Context, req BuildRequest) iter.Seq2[BuildEvent, error] {
	c.uploading.Store(true)
	return stream(ctx, c, http.MethodPost, "/v1/builds", req, func(ev BuildEvent) bool { return ev.Output != "" }, nil)
}

// Watch streams the status of an intent until its outcome is final (Done). A stream that ends before is an error
// with CodeUnreachable.
func (c *Client) Watch(ctx context.Context, system string, intent uint64) iter.Seq2[WatchEvent, error] {
	q := url.Values{"system": {system}, "intent": {strconv.FormatUint(intent, 10)}}
	return stream(ctx, c, http.MethodGet, "/v1/watch?"+q.Encode(), nil, func(ev WatchEvent) bool { return ev.Done }, nil)
}

// Logs streams log lines; with Follow until ctx ends.
func (c *Client) Logs(ctx context.Context, query LogQuery) iter.Seq2[LogLine, error] {
	return func(yield func(LogLine, error) bool) {
		params, isNew := url.Values{"tail": {tailText(query.Tail)}}, func(LogLine) bool { return true }
		if query.Cursor != nil {
			query.Cursor.AddTo(params)
			pass := query.Cursor.Track()
			isNew = func(l LogLine) bool { return pass(l) && !l.IsMark() }
		}
		q := encodeQuery(params, map[string]any{"system": query.System, "service": query.Service, "node": query.Node,
			"grep": query.Grep, "follow": query.Follow, "brief": query.Brief, "containers": query.Containers, "gaps": query.Gaps, "since": query.Since, "until": query.Until})
		for l, err := range stream(ctx, c, http.MethodGet, "/v1/logs?"+q, nil, unless[LogLine](query.Follow), query.Unanswered) {
			if (err != nil || isNew(l)) && !yield(l, err) {
				return
			}
		}
	}
}

// Events streams what nodes noticed; with Follow until ctx ends.
func (c *Client) Events(ctx context.Context, query EventQuery) iter.Seq2[Event, error] {
	q := encodeQuery(url.Values{"tail": {tailText(query.Tail)}}, map[string]any{"system": query.System, "service": query.Service, "follow": query.Follow,
		"search": query.Search, "outcome": query.Outcomes})
	path := "/v1/events?"
	if query.Audit {
		path = "/v1/audit?"
	}
	return stream(ctx, c, http.MethodGet, path+q, nil, unless[Event](query.Follow), query.Unanswered)
}

// tailText returns a number of lines as text; "all" is a number that no ring can have.
func tailText(n int) string {
	if n < 0 {
		n = math.MaxInt32
	}
	return strconv.Itoa(n)
}

// unless returns the isLast of a stream: nil if the stream may end anywhere, never true if it is followed.
func unless[T any](follow bool) func(T) bool {
	if !follow {
		return nil
	}
	return func(T) bool { return false }
}

// stream sends a request and yields the lines of its answer. A line with an "error" member yields that error and ends
// the stream, whatever T is; empty lines are skipped. isLast recognises the last item: an answer that ends earlier was
// cut off, which is CodeUnreachable. If isLast is nil, the answer may end anywhere. The request ends when the loop over
// it does.
func stream[T any](ctx context.Context, c *Client, method, path string, body any, isLast func(T) bool, unanswered func([]string)) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		ctx, cancel := context.WithCancelCause(ctx)
		defer cancel(nil)
		dog := newWatchdog(ctx, c, cancel)
		defer dog.stop()
		var zero T
		resp, err := c.send(ctx, method, path, body)
		if err != nil {
			yield(zero, err)
			return
		}
		defer resp.Body.Close()
		if names := resp.Header.Get(UnansweredHeader); names != "" && unanswered != nil {
			unanswered(strings.Split(names, ","))
		}
		err = eachLine(bufio.NewReader(dog.reader(resp.Body)), isLast, func(item T) bool { return yield(item, nil) })
		if err != nil {
			yield(zero, c.translate(ctx, err))
		}
	}
}

// eachLine decodes lines until the last one or until yield returns false. Neither is an error.
func eachLine[T any](lines *bufio.Reader, isLast func(T) bool, yield func(T) bool) error {
	for {
		raw, err := readLine(lines, maxLine)
		if errors.Is(err, io.EOF) && isLast == nil {
			return nil
		}
		if err != nil {
			return err
		}
		item, err := decodeLine[T](raw)
		if err != nil {
			return err
		}
		if !yield(item) || isLast != nil && isLast(item) {
			return nil
		}
	}
}

// readLine returns the next line that is not empty, without its end. A last line without an end was cut off by a
// node that died and counts as io.ErrUnexpectedEOF.
func readLine(r *bufio.Reader, limit int) ([]byte, error) {
	var line []byte
	for {
		part, err := r.ReadSlice('\n')
		if len(line)+len(part) > limit {
			return nil, &Error{Code: CodeFailed, Message: fmt.Sprintf("a line of the node's answer is longer than %d bytes", limit)}
		}
		line = append(line, part...)
		switch {
		case errors.Is(err, bufio.ErrBufferFull):
		case errors.Is(err, io.EOF) && len(line) > 0:
			return nil, io.ErrUnexpectedEOF
		case err != nil:
			return nil, err
		case len(bytes.TrimRight(line, "\r\n")) == 0:
			line = line[:0]
		default:
			return bytes.TrimRight(line, "\r\n"), nil
		}
	}
}

func decodeLine[T any](raw []byte) (T, error) {
	var item T
	if err := json.Unmarshal(raw, &item); err != nil {
		return item, &Error{Code: CodeFailed, Message: "decode a line of the node's answer: " + err.Error()}
	}
	var failure struct {
		Error *Error `json:"error"`
	}
	if bytes.Contains(raw, []byte(`"error"`)) && json.Unmarshal(raw, &failure) == nil && failure.Error != nil {
		failure.Error.Code = cmp.Or(failure.Error.Code, CodeFailed)
		return item, failure.Error
	}
	return item, nil
}

// watchdog ends a request whose node no longer answers. It asks only after a silence, so an active stream costs
// nothing.
type watchdog struct {
	moved atomic.Bool // bytes went either way since the last look
	done  chan struct{}
}

func newWatchdog(ctx context.Context, c *Client, cancel context.CancelCauseFunc) *watchdog {
	w := &watchdog{done: make(chan struct{})}
	go w.run(ctx, c, cancel)
	return w
}

func (w *watchdog) run(ctx context.Context, c *Client, cancel context.CancelCauseFunc) {
	tick := time.NewTicker(c.quiet)
	defer tick.Stop()
	for {
		select {
		case <-w.done:
			return
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		if w.moved.Swap(false) {
			continue
		}
		probe, stop := context.WithTimeoutCause(ctx, c.probe, c.slowError(c.probe))
		_, err := c.Version(probe)
		stop()
		if CodeOf(err) == CodeUnreachable {
			cancel(err)
			return
		}
	}
}

func (w *watchdog) stop() { close(w.done) }

// reader passes bytes through and notes that there were some.
func (w *watchdog) reader(r io.Reader) io.Reader { return movedReader{r, &w.moved} }

type movedReader struct {
	r     io.Reader
	moved *atomic.Bool
}

func (m movedReader) Read(p []byte) (int, error) {
	n, err := m.r.Read(p)
	if n > 0 {
		m.moved.Store(true)
	}
	return n, err
}
