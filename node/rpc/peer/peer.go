// Package peer is the HTTP client for requests to other nodes.
//
// Nodes speak HTTP/1.1 on mesh streams: a stream is a connection, and the host of a URL is the node's id. net/http
// provides deadlines, streaming bodies and routing. The other node is identified by its key, not by a header.
//
// The agent makes its calls through the declarations of node/rpc.
package peer

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"strings"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/mesh"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// MaxBody bounds the bodies of requests and of answers that are read as a whole, in bytes.
const MaxBody = 4 << 20

var (
	// ErrNoLeader is the answer to a request for the leader while there is none.
	ErrNoLeader = &api.Error{Code: api.CodeNoQuorum, Message: "the cluster has no leader at the moment"}
	// ErrNoRoute is the answer of a node whose version does not know the request.
	ErrNoRoute = errors.New("the node's release does not support this request")
)

// Client asks other nodes.
type Client struct {
	rpc     *http.Client
	blob    *http.Client // large transfers use separate streams, so that short requests do not wait behind them
	session *http.Client
}

// New returns a Client that opens its streams with dial.
func New(dial func(ctx context.Context, node string, p mesh.Proto) (net.Conn, error)) *Client {
	client := func(p mesh.Proto) *http.Client {
		return &http.Client{Transport: &http.Transport{
			DialContext: func(ctx context.Context, _, addr string) (net.Conn, error) {
				id, _, err := net.SplitHostPort(addr)
				if err != nil {
					return nil, err
				}
				return dial(ctx, id, p)
			},
			MaxIdleConnsPerHost: 4, MaxConnsPerHost: 64, IdleConnTimeout: 30 * time.Second, DisableCompression: true,
		}}
	}
	return &Client{rpc: client(mesh.ProtoRPC), blob: client(mesh.ProtoBlob), session: client(mesh.ProtoSession)}
}

// Close closes the idle connections.
func (c *Client) Close() {
	c.rpc.CloseIdleConnections()
	c.blob.CloseIdleConnections()
	c.session.CloseIdleConnections()
}

// Transport is for requests that are passed on as they are.
func (c *Client) Transport() http.RoundTripper { return c.rpc.Transport }

// SessionTransport is Transport for a connection that must outlast a slow machine's silence. See mesh.ProtoSession.
func (c *Client) SessionTransport() http.RoundTripper { return c.session.Transport }

// Call makes one request and returns the body of its answer. A refusal is the *api.Error that the node gave.
func (c *Client) Call(ctx context.Context, node, method, path string, body []byte) ([]byte, error) {
	r, err := c.Stream(ctx, node, method, path, body)
	if err != nil {
		return nil, err
	}
	return Read(r, node, MaxBody)
}

// Read returns the body of a node's answer if it has at most so many bytes.
func Read(r *http.Response, node string, limit int64) ([]byte, error) {
	defer r.Body.Close()
	b, err := io.ReadAll(io.LimitReader(r.Body, limit+1))
	if err != nil {
		return nil, fmt.Errorf("read the answer of node %.8s: %w", node, err)
	}
	if int64(len(b)) > limit {
		return nil, fmt.Errorf("the answer of node %.8s is too large", node)
	}
	return b, nil
}

// Stream is Call for an answer of any length, whose body the caller closes.
func (c *Client) Stream(ctx context.Context, node, method, path string, body []byte) (*http.Response, error) {
	return open(ctx, c.rpc, node, method, path, bytes.NewReader(body))
}

// Blob is Stream for large answers.
func (c *Client) Blob(ctx context.Context, node, method, path string, body []byte) (*http.Response, error) {
	return open(ctx, c.blob, node, method, path, bytes.NewReader(body))
}

// Send posts a body of any length, and returns when the node has answered that it took it.
func (c *Client) Send(ctx context.Context, node, path string, body io.Reader) error {
	r, err := open(ctx, c.blob, node, http.MethodPost, path, body)
	if err != nil {
		return err
	}
	_, err = Read(r, node, MaxBody)
	return err
}

func open(ctx context.Context, c *http.Client, node, method, path string, body io.Reader) (*http.Response, error) {
	if node == "" {
		return nil, ErrNoLeader
	}
	req, err := http.NewRequestWithContext(ctx, method, "http://"+node+path, body)
	if err != nil {
		return nil, err
	}
	resp, err := c.Do(req)
	if err != nil {
		return nil, fmt.Errorf("ask node %.8s: %w", node, err)
	}
	if resp.StatusCode == http.StatusOK {
		return resp, nil
	}
	defer resp.Body.Close()
	b, _ := io.ReadAll(io.LimitReader(resp.Body, 4<<10))
	var e api.Error
	if json.Unmarshal(b, &e) == nil && e.Code != "" {
		return nil, &e
	}
	if resp.StatusCode == http.StatusNotFound {
		return nil, fmt.Errorf("node %.8s: %w", node, ErrNoRoute)
	}
	return nil, fmt.Errorf("node %.8s: %s", node, strings.TrimSpace(string(b)))
}

// Answer is the result from one node.
type Answer[T any] struct {
	Node  string
	Value T
	Err   error
}

// Each asks all nodes at once, and returns their answers in the order of nodes.
func Each[T any](nodes []string, ask func(node string) (T, error)) []Answer[T] {
	all := make([]Answer[T], len(nodes))
	var wg sync.WaitGroup
	for i, node := range nodes {
		wg.Go(func() {
			v, err := ask(node)
			all[i] = Answer[T]{node, v, err}
		})
	}
	wg.Wait()
	return all
}

// Sign asks the leader for a certificate for a member's key.
func (c *Client) Sign(ctx context.Context, leader string, key []byte) ([]byte, error) {
	return c.Call(ctx, leader, http.MethodPost, "/sign", key)
}
