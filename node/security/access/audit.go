package access

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Result is how the work of a request ended.
type Result struct {
	Outcome api.AuditOutcome
	Detail  string // the cause of a failure, or what else was done
	// Later, if it is set, waits for work that goes on after the answer. It reports each newer result, and returns after the last.
	Later func(ctx context.Context, report func(Result))
}

// Judge reads the result from an answer with a status of success. The answer is the last line of a stream, or the api.ExecEnd of a session. Without a
// result in the answer, Judge returns the zero value.
type Judge func(request, answer []byte) Result

func (r Result) String() string {
	if r.Detail == "" {
		return string(r.Outcome)
	}
	return string(r.Outcome) + ": " + r.Detail
}

func resultOfError(e *api.Error) Result {
	if e.Code == api.CodeDenied {
		return Result{Outcome: api.AuditRefused, Detail: strings.TrimPrefix(e.Message, "refused: ")}
	}
	return Result{Outcome: api.AuditFailed, Detail: e.Message}
}

func isAudited(req *http.Request, needs Right) bool {
	if strings.HasPrefix(req.URL.Path, tokensPath) { // readers make tokens too
		return req.Method != http.MethodGet
	}
	isPreparation := strings.HasPrefix(req.URL.Path, "/v1/objects") || req.URL.Path == "/v1/deploy/turn" || req.URL.Path == "/v1/mounts" // the deployment itself is recorded
	return needs >= Deploy && !isPreparation
}

// ownerOf returns who answers for an API token: the user who made it, or else the first token in its chain of makers. It is "" for other callers.
func ownerOf(s *state.State, id string) string {
	t, isToken := s.APITokens.Get(id)
	if !isToken || t.Owner != "" {
		return t.Owner
	}
	for range s.APITokens.Len() {
		if maker, ok := s.APITokens.Get(t.Maker); ok {
			t = maker
		}
	}
	return "token:" + t.Name
}

// request is a request as the audit log describes it.
type request struct {
	entry           api.Event // without its result
	changesNothing  bool
	body            []byte
	record          func(api.Event)
	isFollowedLater bool
}

func (g Guard) describe(req *http.Request, rule Rule, s *state.State, a subject) *request {
	by := callerOf(req.Context())
	what := strings.TrimSpace(strings.TrimPrefix(req.URL.Path, "/v1/") + " " + a.String())
	if req.Method != http.MethodPost {
		what = strings.ToLower(req.Method) + " " + what
	}
	system, service := a.auditSystemAndService(req.URL.Path)
	action, changesNothing := a.action(req, rule)
	return &request{changesNothing: changesNothing, body: a.body, record: g.Record, entry: api.Event{Kind: api.EventAudit, By: cmp.Or(by.name, "unknown"), Owner: ownerOf(s, by.person),
		From: by.from, Operation: rule.Operation, First: time.Now().UTC(), System: truncateAuditField(system), Service: truncateAuditField(service),
		Message: truncateAuditField(what), Summary: truncateAuditField(action)}}
}

// note records the request with a result. If the request was answered with an error, or changes nothing anyway, its repeats may be folded.
func (r *request) note(result Result, isError bool) {
	e := r.entry
	e.Outcome, e.Summary = result.Outcome, e.Summary+": "+truncateAuditField(result.String())
	if result.Outcome == api.AuditDone { // programs match the end of the message
		result.Detail = ""
	}
	e.Message += ": " + truncateAuditField(result.String())
	if isError || r.changesNothing {
		e.Count = 1
	} else if result.Later == nil && !r.isFollowedLater {
		e.First = time.Time{}
	}
	r.record(e)
}

// serveAndNote passes a request to its handler, and records how its work ended.
func (g Guard) serveAndNote(w http.ResponseWriter, req *http.Request, r *request, judge Judge, handler http.HandlerFunc) {
	answer := &watched{ResponseWriter: w, status: http.StatusOK, isJudged: judge != nil}
	var result Result
	defer func() { // also if the handler panics, which is how it cuts off an answer
		isError := answer.status >= http.StatusBadRequest
		switch hasLeft := req.Context().Err() != nil; {
		case hasLeft && (result.Outcome == "" || isError && strings.Contains(result.Detail, context.Canceled.Error())):
			result, isError = Result{Outcome: api.AuditUnknown, Detail: "the client left before the result was known"}, false
		case result.Outcome == "":
			result = Result{Outcome: api.AuditFailed, Detail: "the answer was cut off"}
		}
		if r.note(result, isError); result.Later != nil {
			r.isFollowedLater = true
			ctx, cancel := g.Outlive(req.Context())
			go func() {
				defer cancel()
				result.Later(ctx, func(later Result) { r.note(later, false) })
			}()
		}
	}()
	handler(answer, req)
	switch {
	case answer.status >= http.StatusBadRequest:
		result = resultOfError(answer.failure())
	case judge != nil:
		result = judge(r.body, answer.last())
	default:
		result = Result{Outcome: api.AuditDone}
	}
}

// maxJudged bounds the line of an answer from which a result is read, in bytes.
const maxJudged = 64 << 20

// watched remembers how a request was answered.
type watched struct {
	http.ResponseWriter
	status   int
	isJudged bool
	line     []byte       // the last line, if the answer is an error or isJudged
	session  *sessionConn // set once the connection is upgraded, if isJudged
}

func (w *watched) WriteHeader(status int) {
	w.status = status
	w.ResponseWriter.WriteHeader(status)
}

func (w *watched) Write(b []byte) (int, error) {
	if w.isJudged || w.status >= http.StatusBadRequest {
		for part := range bytes.Lines(b) {
			if bytes.HasSuffix(w.line, []byte("\n")) {
				w.line = w.line[:0]
			}
			if len(w.line) < maxJudged {
				w.line = append(w.line, part...)
			}
		}
	}
	return w.ResponseWriter.Write(b)
}

// Unwrap returns the underlying writer, for http.ResponseController.
func (w *watched) Unwrap() http.ResponseWriter { return w.ResponseWriter }

// Hijack takes over the connection. The header of the answer must be written to the buffer, and the session's frames to the connection.
func (w *watched) Hijack() (net.Conn, *bufio.ReadWriter, error) {
	conn, buffered, err := http.NewResponseController(w.ResponseWriter).Hijack()
	if err != nil || !w.isJudged {
		return conn, buffered, err
	}
	w.session = &sessionConn{Conn: conn}
	return w.session, buffered, nil
}

func (w *watched) last() []byte {
	if w.session == nil {
		return w.line
	}
	w.session.mu.Lock()
	defer w.session.mu.Unlock()
	return bytes.Clone(w.session.end)
}

func (w *watched) failure() *api.Error {
	e := &api.Error{Message: http.StatusText(w.status)}
	_ = json.Unmarshal(w.line, e) // if the body is not an api.Error, the status stays the message
	return e
}

// sessionConn finds the end of a session among the frames that are written to it, be they this node's or those that it passes on from another.
type sessionConn struct {
	net.Conn

	mu   sync.Mutex // guards what follows; a proxy may still be writing when its handler returns
	head []byte     // of the current frame, as far as it has been written
	left int        // bytes of the current frame that follow its head
	end  []byte     // the content of the api.FrameEnd
}

const frameHeadSize = 5

func (c *sessionConn) Write(b []byte) (int, error) {
	c.scan(b)
	return c.Conn.Write(b)
}

func (c *sessionConn) scan(b []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for len(b) > 0 {
		if len(c.head) == frameHeadSize && c.left == 0 {
			c.head = c.head[:0]
		}
		if len(c.head) < frameHeadSize {
			if c.head, b = append(c.head, b[0]), b[1:]; len(c.head) == frameHeadSize {
				c.left = int(min(binary.BigEndian.Uint32(c.head[1:]), api.MaxFrame))
			}
			continue
		}
		n := min(c.left, len(b))
		if c.head[0] == api.FrameEnd && len(c.end) < api.MaxFrame {
			c.end = append(c.end, b[:n]...)
		}
		c.left, b = c.left-n, b[n:]
	}
}

// CloseWrite lets a proxy pass on that the other node has sent everything.
func (c *sessionConn) CloseWrite() error {
	if half, ok := c.Conn.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return errors.ErrUnsupported
}
