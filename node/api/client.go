package api

import (
	"bytes"
	"cmp"
	"context"
	"crypto/rand"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/url"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"
)

// DeadNodePatience is how long a command that is under way waits for a node that is down. It covers the restart of an agent, the silence of a slow
// machine, and the move of services without data.
const DeadNodePatience = 15 * time.Second

// Deadlines of a request, from its start to the end of its answer. They are longer than a node's own wait for a leader,
// so that the node's error, which says more, normally comes first.
const (
	dialTimeout   = 3 * time.Second
	queryTimeout  = 15 * time.Second
	changeTimeout = 60 * time.Second // plan, abort, tokens
	noTimeout     = 0                // for requests that move data: they last as long as the node lives
	maxReply      = 256 << 20        // bytes of one answer that is not a stream
	maxMissing    = 10_000           // ids in one MissingRequest
	maxSocketPath = 107              // bytes: what sun_path holds on Linux, less its zero
)

// Client speaks to one node, over its Unix socket or as a person who has logged in. It is safe for concurrent use.
//
// Every method returns the *Error that the node sent, or one with CodeUnreachable if the node cannot be reached. When
// the caller's own context has ended, the error wraps that context's error instead.
type Client struct {
	socket string
	hint   string // for a node that does not answer
	http   *http.Client
	quiet  time.Duration // silence on a stream after which the node is asked whether it lives
	probe  time.Duration // how long it has to answer then

	name      string        // for UploadHeader
	uploading *atomic.Bool  // the node keeps packages for this client
	stale     *atomic.Value // the StaleHeader of the latest answer
}

// NewClient returns a client for the node that listens on socket. It connects with the first request.
func NewClient(socket string) *Client {
	dialer := &net.Dialer{Timeout: dialTimeout}
	c := NewClientOver(socket, func(ctx context.Context) (net.Conn, error) { return dialer.DialContext(ctx, "unix", socket) })
	c.hint = startHint
	return c
}

// NewClientOver returns a client that connects with dial. Errors use socket as the node's name.
func NewClientOver(socket string, dial func(context.Context) (net.Conn, error)) *Client {
	transport := &http.Transport{
		DialContext:         func(ctx context.Context, _, _ string) (net.Conn, error) { return dial(ctx) },
		MaxIdleConnsPerHost: 8,
		IdleConnTimeout:     30 * time.Second,
		DisableCompression:  true, // of little use: packages are compressed already
	}
	return &Client{socket: socket, hint: remoteHint, http: &http.Client{Transport: transport}, quiet: quietTime, probe: probeTimeout, name: rand.Text(), uploading: new(atomic.Bool), stale: new(atomic.Value)}
}

// Socket is the path that the client was made with.
func (c *Client) Socket() string { return c.socket }

// Close drops idle connections. The client can still be used.
func (c *Client) Close() { c.http.CloseIdleConnections() }

// CodeOf is the code of the *Error that err holds: "" for nil, CodeFailed when it holds none.
func CodeOf(err error) string {
	var e *Error
	switch {
	case err == nil:
		return ""
	case errors.As(err, &e) && e.Code != "":
		return e.Code
	}
	return CodeFailed
}

// Version asks which binary the node runs.
func (c *Client) Version(ctx context.Context) (Version, error) {
	return call[Version](ctx, c, queryTimeout, http.MethodGet, "/v1/version", nil)
}

// Members lists the members of the cluster.
func (c *Client) Members(ctx context.Context) (Members, error) {
	return call[Members](ctx, c, queryTimeout, http.MethodGet, "/v1/members", nil)
}

// Status shows a system. A consistent read asks the leader first; the other kind answers without a quorum.
func (c *Client) Status(ctx context.Context, system string, consistent bool) (Status, error) {
	q := encodeQuery(url.Values{"system": {system}}, map[string]any{"consistent": consistent})
	return call[Status](ctx, c, queryTimeout, http.MethodGet, "/v1/status?"+q, nil)
}

// StatusWithTraffic is Status with what went through the addresses of each instance.
func (c *Client) StatusWithTraffic(ctx context.Context, system string, consistent bool) (Status, error) {
	q := encodeQuery(url.Values{"system": {system}, "traffic": {"1"}}, map[string]any{"consistent": consistent})
	return call[Status](ctx, c, queryTimeout, http.MethodGet, "/v1/status?"+q, nil)
}

// Ports lists the numbers that services hold.
func (c *Client) Ports(ctx context.Context) ([]Reservation, error) {
	return call[[]Reservation](ctx, c, queryTimeout, http.MethodGet, "/v1/ports", nil)
}

// History lists the generations of a system as the node sends them. A consistent read asks the leader first; the other
// kind answers without a quorum.
func (c *Client) History(ctx context.Context, system string, consistent bool) ([]HistoryEntry, error) {
	q := encodeQuery(url.Values{"system": {system}}, map[string]any{"consistent": consistent})
	return call[[]HistoryEntry](ctx, c, queryTimeout, http.MethodGet, "/v1/history?"+q, nil)
}

// Tokens lists the tokens, never their secrets.
func (c *Client) Tokens(ctx context.Context) ([]Token, error) {
	return call[[]Token](ctx, c, queryTimeout, http.MethodGet, "/v1/tokens", nil)
}

// CreateToken makes a token.
func (c *Client) CreateToken(ctx context.Context, req TokenRequest) (TokenCreated, error) {
	return call[TokenCreated](ctx, c, changeTimeout, http.MethodPost, "/v1/tokens", req)
}

// CreateTokenFor is CreateToken, but if systems are given, the token's workers run and serve only those systems.
func (c *Client) CreateTokenFor(ctx context.Context, req TokenRequest, systems []string) (TokenCreated, error) {
	if len(systems) == 0 {
		return c.CreateToken(ctx, req)
	}
	return call[TokenCreated](ctx, c, changeTimeout, http.MethodPost, "/v1/tokens/dedicated", DedicatedTokenRequest{Systems: systems, Uses: req.Uses, TTL: req.TTL, By: req.By})
}

// RevokeToken makes a token useless; CodeNotFound when there is none of that id.
func (c *Client) RevokeToken(ctx context.Context, id string) error {
	_, err := call[struct{}](ctx, c, changeTimeout, http.MethodDelete, "/v1/tokens/"+url.PathEscape(id), nil)
	return err
}

// Missing returns the ids of the objects that the node's store lacks, in their given order. It asks in batches.
func (c *Client) Missing(ctx context.Context, ids []string) ([]string, error) {
	c.uploading.Store(true)
	var missing []string
	for batch := range slices.Chunk(ids, maxMissing) {
		reply, err := call[MissingReply](ctx, c, changeTimeout, http.MethodPost, "/v1/objects/missing", MissingRequest{IDs: batch})
		if err != nil {
			return nil, err
		}
		missing = append(missing, reply.IDs...)
	}
	return missing, nil
}

// PutObjects sends a stream of snapshotstore frames. The upload may be large and has no deadline; a watchdog detects a
// node that stops reading.
func (c *Client) PutObjects(ctx context.Context, frames io.Reader) error {
	c.uploading.Store(true)
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	w := newWatchdog(ctx, c, cancel)
	defer w.stop()
	resp, err := c.do(ctx, http.MethodPut, "/v1/objects", "application/octet-stream", w.reader(frames))
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	_, err = io.Copy(io.Discard, io.LimitReader(resp.Body, maxReply))
	return c.translate(ctx, err)
}

// Plan computes what a request would change.
func (c *Client) Plan(ctx context.Context, req PlanRequest) (Plan, error) {
	return call[Plan](ctx, c, changeTimeout, http.MethodPost, "/v1/plan", req)
}

// Deploy asks for a new generation. CodeStale means that it would no longer lead to the manifest of req.Digest. A
// request whose reply was lost may be sent again with the same proposal.
func (c *Client) Deploy(ctx context.Context, req DeployRequest) (DeployReply, error) {
	return call[DeployReply](ctx, c, noTimeout, http.MethodPost, "/v1/deploy", req)
}

// Abort ends the running intent of a system.
func (c *Client) Abort(ctx context.Context, req AbortRequest) error {
	_, err := call[struct{}](ctx, c, changeTimeout, http.MethodPost, "/v1/abort", req)
	return err
}

// encodeQuery encodes q with those optional parameters that do not have their type's zero value.
func encodeQuery(q url.Values, optional map[string]any) string {
	for name, value := range optional {
		if at, isTime := value.(time.Time); isTime && !at.IsZero() {
			q.Set(name, at.UTC().Format(time.RFC3339Nano))
		} else if on, isFlag := value.(bool); isFlag && on {
			q.Set(name, "1")
		} else if !isTime && !reflect.ValueOf(value).IsZero() {
			q.Set(name, fmt.Sprint(value))
		}
	}
	return q.Encode()
}

// call sends one request and decodes its answer. An empty answer leaves the zero value.
func call[T any](ctx context.Context, c *Client, timeout time.Duration, method, path string, body any) (T, error) {
	var reply T
	ctx, cancel := c.limit(ctx, timeout)
	defer cancel()
	resp, err := c.send(ctx, method, path, body)
	if err != nil {
		return reply, err
	}
	defer resp.Body.Close()
	raw, err := io.ReadAll(io.LimitReader(resp.Body, maxReply))
	if err != nil {
		return reply, c.translate(ctx, err)
	}
	if len(bytes.TrimSpace(raw)) == 0 {
		return reply, nil
	}
	if err := json.Unmarshal(raw, &reply); err != nil {
		return reply, fmt.Errorf("decode answer to %s %s: %w", method, path, err)
	}
	return reply, nil
}

// limit ends ctx after timeout or, with noTimeout, when the node no longer answers other requests.
func (c *Client) limit(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	if timeout != noTimeout {
		return context.WithTimeoutCause(ctx, timeout, c.slowError(timeout))
	}
	ctx, cancel := context.WithCancelCause(ctx)
	newWatchdog(ctx, c.patient(), cancel) // it ends with ctx
	return ctx, func() { cancel(nil) }
}

// patient returns a client whose watchdog outlasts a pause of the node.
func (c *Client) patient() *Client {
	patient := *c
	patient.quiet, patient.probe = changeTimeout-queryTimeout, queryTimeout
	return &patient
}

// send encodes body as JSON (nil sends none) and returns an answer that succeeded.
func (c *Client) send(ctx context.Context, method, path string, body any) (*http.Response, error) {
	if body == nil {
		return c.do(ctx, method, path, "", nil)
	}
	raw, err := json.Marshal(body)
	if err != nil {
		return nil, fmt.Errorf("encode request %s %s: %w", method, path, err)
	}
	return c.do(ctx, method, path, "application/json", bytes.NewReader(raw))
}

// do sends one request. The caller closes the body of an answer that it gets; every error is translated already.
func (c *Client) do(ctx context.Context, method, path, contentType string, body io.Reader) (*http.Response, error) {
	// The host is never resolved; it only has to be there.
	req, err := http.NewRequestWithContext(ctx, method, "http://isonomia"+path, body)
	if err != nil {
		return nil, fmt.Errorf("make request %s %q: %w", method, path, err)
	}
	if contentType != "" {
		req.Header.Set("Content-Type", contentType)
	}
	req.Header.Set(UploadHeader, c.name)
	resp, err := c.http.Do(req)
	if err != nil {
		return nil, c.translate(ctx, err)
	}
	c.stale.Store(resp.Header.Get(StaleHeader))
	if resp.StatusCode >= 400 {
		defer resp.Body.Close()
		raw, _ := io.ReadAll(io.LimitReader(resp.Body, 1<<20)) // a part is better than nothing
		return nil, decodeError(resp.StatusCode, raw)
	}
	return resp, nil
}

// decodeError restores the Error that a node sent, or makes one for an answer that is not ours.
func decodeError(status int, raw []byte) *Error {
	e := &Error{}
	if json.Unmarshal(raw, e) == nil && e.Message != "" {
		e.Code = cmp.Or(e.Code, CodeFailed)
		return e
	}
	text := strings.TrimSpace(string(raw[:min(len(raw), 200)]))
	return &Error{Code: CodeFailed, Message: strings.TrimSpace("the node answered " + strconv.Itoa(status) + " " + http.StatusText(status) + ": " + text)}
}

// translate turns an error of the transport into one that an operator can act on. An error from the node stays as it
// is, and so does the end of the caller's own context.
func (c *Client) translate(ctx context.Context, err error) error {
	var known *Error
	switch {
	case err == nil:
		return nil
	case errors.As(err, &known):
		return known
	case errors.As(context.Cause(ctx), &known): // our own deadline or watchdog
		return known
	case ctx.Err() != nil:
		return fmt.Errorf("ask node at %s: %w", c.socket, ctx.Err())
	}
	return c.unreachable(err)
}

const (
	startHint  = "start the agent (isonomia agent), or specify another node's socket with --node or $ISONOMIA_NODE"
	remoteHint = "the node that you are connected to, or the network, has failed. If you asked for a change, it may still take effect: see isonomia status before you try again"
)

func (c *Client) unreachable(err error) *Error {
	e := &Error{Code: CodeUnreachable, Hint: c.hint, Where: c.socket}
	switch {
	case len(c.socket) > maxSocketPath:
		e.Message = fmt.Sprintf("the socket path %s is longer than %d bytes", c.socket, maxSocketPath)
		e.Hint = "use a data directory with a shorter path"
	case errors.Is(err, fs.ErrNotExist):
		e.Message = "no node listens on " + c.socket
	case errors.Is(err, syscall.ECONNREFUSED):
		e.Message = "the node at " + c.socket + " is not running"
	case errors.Is(err, fs.ErrPermission):
		e.Code, e.Message = CodeDenied, "no permission to open "+c.socket
		e.Hint = "run the command as root or as a member of the group that owns the socket"
	case errors.Is(err, syscall.ENOTSOCK), errors.Is(err, syscall.ENOTDIR):
		e.Message = c.socket + " is not the socket of a node"
	default:
		e.Message = "the connection to the node at " + c.socket + " broke"
	}
	return e
}

// slowError is the cause of a deadline that the client set itself.
func (c *Client) slowError(d time.Duration) *Error {
	return &Error{Code: CodeUnreachable, Where: c.socket, Hint: c.hint,
		Message: fmt.Sprintf("the node at %s did not answer within %s", c.socket, d)}
}
