package rpc

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptrace"
	"net/url"
	"sync/atomic"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const askRetryPause = 200 * time.Millisecond

// Ask sends a call to a node once, and returns its response. If the node refuses, the error is the node's *api.Error.
func Ask[Q, A any](ctx context.Context, c Call[Q, A], peers *Client, node string, q Q) (answer A, err error) {
	err = Spec(c).sendAndDecode(ctx, peers, node, q, &answer)
	return answer, err
}

func (s Spec) sendAndDecode(ctx context.Context, peers *Client, node string, q, answer any) error {
	resp, err := s.openResponseStream(ctx, peers, node, q) //nolint:bodyclose // Read closes it
	if err != nil {
		return err
	}
	body, err := Read(resp, node, MaxBody)
	if err != nil {
		return err
	}
	if err := s.decodeBody(body, answer); err != nil {
		return fmt.Errorf("decode the answer of node %.8s: %w", node, err)
	}
	return nil
}

// Open is like Ask, for a call whose response is a Stream. The caller must close the response body.
func Open[Q, A any](ctx context.Context, c Call[Q, A], peers *Client, node string, q Q) (*http.Response, error) {
	return Spec(c).openResponseStream(ctx, peers, node, q)
}

func (s Spec) openResponseStream(ctx context.Context, peers *Client, node string, q any) (*http.Response, error) {
	body, err := s.encodeBody(q)
	if err != nil {
		return nil, fmt.Errorf("encode %s: %w", s.Pattern, err)
	}
	return peers.open(ctx, s, node, bytes.NewReader(body))
}

// Send is like Ask, for a Bulk POST call whose request is a Stream.
func Send[Q, A any](ctx context.Context, c Call[Q, A], peers *Client, node string, body io.Reader) error {
	resp, err := peers.open(ctx, Spec(c), node, body) //nolint:bodyclose // Read closes it
	if err == nil {
		_, err = Read(resp, node, MaxBody)
	}
	return err
}

// AskPatiently is like Ask, for a node that may be restarting. Until the timeout, it retries while the node does not answer and is not marked down.
func AskPatiently[Q, A any](ctx context.Context, c Call[Q, A], peers *Client, node string, q Q, patience time.Duration, isDown func(node string) bool) (answer A, err error) {
	wait.Retry(ctx, patience, askRetryPause, func() bool {
		var again bool
		answer, again, err = askOnce(ctx, c, peers, node, q)
		return !again || !errors.As(err, new(*url.Error)) || isDown(node)
	})
	return answer, err
}

// askOnce is like Ask, but also reports whether the call may be sent again. A call that got a connection may have arrived, so it is repeatable only
// if it is idempotent.
func askOnce[Q, A any](ctx context.Context, c Call[Q, A], peers *Client, node string, q Q) (answer A, repeatable bool, err error) {
	var connected atomic.Bool
	ctx = httptrace.WithClientTrace(ctx, &httptrace.ClientTrace{GotConn: func(httptrace.GotConnInfo) { connected.Store(true) }})
	answer, err = Ask(ctx, c, peers, node, q)
	return answer, c.Idempotent || !connected.Load(), err
}
