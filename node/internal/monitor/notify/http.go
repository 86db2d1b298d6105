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

// Sizes of a message, in bytes, which are never fewer than the characters that the services count.
const (
	slackLimit   = 3000
	discordLimit = 2000
	ntfyLimit    = 4000 // from 4096 on it becomes an attachment
)

const (
	keyPrefix     = "whsec_" // of a signing key in base64
	minKey        = 16       // bytes
	maxRetryAfter = 15 * time.Minute
)

// NewSigningKey returns a key for a webhook.
func NewSigningKey() string {
	key := make([]byte, sha256.Size)
	_, _ = rand.Read(key) // never fails
	return keyPrefix + base64.StdEncoding.EncodeToString(key)
}

func signingKey(secret string) (key []byte, err error) {
	key = []byte(secret)
	if encoded, ok := strings.CutPrefix(secret, keyPrefix); ok {
		key, err = base64.StdEncoding.DecodeString(encoded)
	}
	if err != nil || len(key) < minKey {
		return nil, fmt.Errorf("a signing key needs at least %d bytes, as text or as %sBASE64", minKey, keyPrefix)
	}
	return key, nil
}

// signature follows the specification Standard Webhooks.
func signature(key []byte, id, timestamp string, payload []byte) string {
	mac := hmac.New(sha256.New, key)
	fmt.Fprintf(mac, "%s.%s.%s", id, timestamp, payload)
	return "v1," + base64.StdEncoding.EncodeToString(mac.Sum(nil))
}

func (t Target) webhook(ctx context.Context, n api.Notification) error {
	key, err := signingKey(t.Secret)
	if err != nil {
		return err
	}
	payload, err := json.Marshal(n)
	if err != nil {
		return err
	}
	now := strconv.FormatInt(time.Now().Unix(), 10)
	return t.request(ctx, http.MethodPost, t.URLs[0], payload, http.Header{"Content-Type": {"application/json"},
		"Webhook-Id": {n.ID}, "Webhook-Timestamp": {now}, "Webhook-Signature": {signature(key, n.ID, now, payload)}})
}

// slack escapes the characters that make mentions and links.
func (t Target) slack(ctx context.Context, n api.Notification) error {
	escape := strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;").Replace
	head := escape(n.Title) + "\n\n"
	return t.postJSON(ctx, t.URLs[0], map[string]any{"text": head + body(n, slackLimit-len(head), escape),
		"mrkdwn": false, "link_names": false, "parse": "none", "unfurl_links": false, "unfurl_media": false})
}

// discord has no plain text, so the message is a code block that its text cannot end.
func (t Target) discord(ctx context.Context, n api.Notification) error {
	const fence, suppressEmbeds = "```", 1 << 2
	u, err := url.Parse(t.URLs[0])
	if err != nil {
		return err
	}
	query := u.Query()
	query.Set("wait", "true") // otherwise a message that is not saved counts as a success
	u.RawQuery = query.Encode()
	escape := strings.NewReplacer("`", "'").Replace
	head := fence + "\n" + escape(n.Title) + "\n\n"
	return t.postJSON(ctx, u.String(), map[string]any{"content": head + body(n, discordLimit-len(head)-len(fence), escape) + fence,
		"allowed_mentions": map[string][]string{"parse": {}}, "flags": suppressEmbeds})
}

func (t Target) ntfy(ctx context.Context, n api.Notification) error {
	priority := "default"
	if a := n.Alerts[0]; a.Status == api.AlertFiring && a.Severity == api.SeverityCritical {
		priority = "urgent"
	}
	return t.request(ctx, http.MethodPost, t.URLs[0], []byte(body(n, ntfyLimit, verbatim)), http.Header{"Content-Type": {"text/plain; charset=utf-8"},
		"X-Title": {mime.BEncoding.Encode("UTF-8", n.Title)}, "X-Priority": {priority}})
}

func (t Target) heartbeat(ctx context.Context) error {
	return t.request(ctx, http.MethodGet, t.URLs[0], nil, http.Header{"Cache-Control": {"no-cache"}})
}

func (t Target) postJSON(ctx context.Context, address string, v any) error {
	payload, err := json.Marshal(v)
	if err != nil {
		return err
	}
	return t.request(ctx, http.MethodPost, address, payload, http.Header{"Content-Type": {"application/json"}})
}

// request follows no redirect: that would turn a POST into a GET that succeeds. It ignores the body of the answer, in
// which servers repeat the URL.
func (t Target) request(ctx context.Context, method, address string, payload []byte, header http.Header) error {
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
