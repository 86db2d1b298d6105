package notify

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/json"
	"fmt"
	"mime"
	"net/http"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Message size limits in bytes. The chat services count characters, so a limit in bytes is on the safe side.
const (
	maxSlackBytes   = 3000
	maxDiscordBytes = 2000
	maxNtfyBytes    = 4000 // ntfy turns a message of 4096 bytes or more into an attachment
)

const (
	signingKeyPrefix   = "whsec_" // marks a base64-encoded signing key
	minSigningKeyBytes = 16
	maxRetryAfter      = 15 * time.Minute
)

// NewSigningKey returns a random key for signing webhook requests.
func NewSigningKey() string {
	key := make([]byte, sha256.Size)
	_, _ = rand.Read(key) // crypto/rand.Read never fails
	return signingKeyPrefix + base64.StdEncoding.EncodeToString(key)
}

func parseSigningKey(secret string) (key []byte, err error) {
	key = []byte(secret)
	if encoded, ok := strings.CutPrefix(secret, signingKeyPrefix); ok {
		key, err = base64.StdEncoding.DecodeString(encoded)
	}
	if err != nil || len(key) < minSigningKeyBytes {
		return nil, fmt.Errorf("a signing key needs at least %d bytes, as text or as %sBASE64", minSigningKeyBytes, signingKeyPrefix)
	}
	return key, nil
}

func webhookSignature(key []byte, id, timestamp string, payload []byte) string {
	mac := hmac.New(sha256.New, key)
	fmt.Fprintf(mac, "%s.%s.%s", id, timestamp, payload)
	return "v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))
}

func (t Target) sendWebhook(ctx context.Context, n api.Notification) error {
	key, err := parseSigningKey(t.Secret)
	if err != nil {
		return err
	}
	payload, err := json.Marshal(n)
	if err != nil {
		return err
	}
	now := strconv.FormatInt(time.Now().Unix(), 10)
	return t.sendHTTP(ctx, http.MethodPost, t.URLs[0], payload, http.Header{"Content-Type": {"application/json"},
		"Webhook-Id": {n.ID}, "Webhook-Timestamp": {now}, "Webhook-Signature": {webhookSignature(key, n.ID, now, payload)}})
}

// sendToSlack posts a message, and escapes the characters that would create mentions and links.
func (t Target) sendToSlack(ctx context.Context, n api.Notification) error {
	escape := strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;").Replace
	head := escape(n.Title) + "\n\n"
	return t.postJSON(ctx, t.URLs[0], map[string]any{"text": head + formatBody(n, maxSlackBytes-len(head), escape),
		"mrkdwn": false, "link_names": false, "parse": "none", "unfurl_links": false, "unfurl_media": false})
}

// sendToDiscord posts the message as a code block, because Discord has no plain text. Backticks are replaced, so that the text cannot end the block.
func (t Target) sendToDiscord(ctx context.Context, n api.Notification) error {
	const fence, suppressEmbeds = "```", 1 << 2
	u, err := url.Parse(t.URLs[0])
	if err != nil {
		return err
	}
	query := u.Query()
	query.Set("wait", "true") // without "wait", Discord reports success even if it does not save the message
	u.RawQuery = query.Encode()
	escape := strings.NewReplacer("`", "'").Replace
	head := fence + "\n" + escape(n.Title) + "\n\n"
	return t.postJSON(ctx, u.String(), map[string]any{"content": head + formatBody(n, maxDiscordBytes-len(head)-len(fence), escape) + fence,
		"allowed_mentions": map[string][]string{"parse": {}}, "flags": suppressEmbeds})
}

func (t Target) sendToNtfy(ctx context.Context, n api.Notification) error {
	priority := "default"
	if a := n.Alerts[0]; a.Status == api.AlertFiring && a.Severity == api.SeverityCritical {
		priority = "urgent"
	}
	return t.sendHTTP(ctx, http.MethodPost, t.URLs[0], []byte(formatBody(n, maxNtfyBytes, noEscape)), http.Header{"Content-Type": {"text/plain; charset=utf-8"},
		"X-Title": {mime.BEncoding.Encode("UTF-8", n.Title)}, "X-Priority": {priority}})
}

func (t Target) sendHeartbeat(ctx context.Context) error {
	return t.sendHTTP(ctx, http.MethodGet, t.URLs[0], nil, http.Header{"Cache-Control": {"no-cache"}})
}

func (t Target) postJSON(ctx context.Context, address string, v any) error {
	payload, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return t.sendHTTP(ctx, http.MethodPost, address, payload, http.Header{"Content-Type": {"application/json"}})
}

// sendHTTP follows no redirect, which would turn a POST into a GET that seems to succeed. It ignores the response body, in which servers may repeat
// the secret URL.
func (t Target) sendHTTP(ctx context.Context, method, address string, payload []byte, header http.Header) error {
	req, err := http.NewRequestWithContext(ctx, method, address, bytes.NewReader(payload))
	if err != nil {
		return err
	}
	req.Header = header
	header.Set("User-Agent", "isonomia")
	if t.Secret != "" && t.Kind != state.ReceiverWebhook {
		header.Set("Authorization", "Bearer "+t.Secret)
	}
	client := http.Client{Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, TLSClientConfig: t.tlsConfig(""), TLSHandshakeTimeout: Timeout, DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }}
	defer client.CloseIdleConnections() // also ends a dial that outlives the request
	resp, err := client.Do(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()
	if resp.StatusCode >= http.StatusOK && resp.StatusCode < http.StatusMultipleChoices {
		return nil
	}
	pause, _ := time.ParseDuration(resp.Header.Get("Retry-After") + "s")
	return &Error{Reason: fmt.Sprintf("the answer was %d %s", resp.StatusCode, http.StatusText(resp.StatusCode)), RetryAfter: min(pause, maxRetryAfter)}
}
