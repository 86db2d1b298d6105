package rpc

import (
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

// Client is the HTTP client for requests to other nodes.
//
// Nodes speak HTTP/1.1 on mesh streams: a stream is a connection, and the host of a URL is the node's id. net/http
// provides deadlines, streaming bodies and routing. The other node is identified by its key, not by a header.
type Client struct {
	rpc     *http.Client
	blob    *http.Client // large transfers use separate streams, so that short requests do not wait behind them
	session *http.Client // for a connection that must outlast a slow machine's silence. See mesh.ProtoSession
}

// NewClient returns a Client that opens its streams with dial.
func NewClient(dial Dialer) *Client {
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

// open sends a request, and returns the answer, whose body the caller closes. A refusal is the *api.Error that the node gave.
func (c *Client) open(ctx context.Context, s Spec, node string, body io.Reader) (*http.Response, error) {
	if node == "" {
		return nil, ErrNoLeader
	}
	method, uri := s.methodAndURI()
	req, err := http.NewRequestWithContext(ctx, method, "http://"+node+uri, body)
	if err != nil {
		return nil, err
	}
	client := c.rpc
	if s.Bulk {
		client = c.blob
	}
	resp, err := client.Do(req)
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
