package notify

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// markup is what a service might print.
const markup = "<!channel> @everyone ``` *bold* [a](b) $(echo expanded) & é"

func sample(alerts int, message string) api.Notification {
	n := api.Notification{ID: "message", Cluster: "cluster", Status: api.AlertFiring}
	for i := range alerts {
		n.Alerts = append(n.Alerts, api.Alert{ID: fmt.Sprint("alert", i), Status: api.AlertFiring, Code: "service_unavailable",
			Severity: api.SeverityCritical, System: "shop", Service: "web", Since: time.Now().Add(-time.Minute), Message: message, Hint: "isonomia logs web"})
		if i > 0 { // no two alerts are about the same
			n.Alerts[i].Service += fmt.Sprint(i)
		}
	}
	return n
}

func target(kind state.ReceiverKind, urls ...string) Target {
	return Target{Kind: kind, URLs: urls}
}

// posted returns the request that a notification becomes.
func posted(t *testing.T, kind state.ReceiverKind, secret string, n api.Notification) (req *http.Request, payload []byte) {
	t.Helper()
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		req = r
		payload, _ = io.ReadAll(r.Body)
	}))
	to := target(kind, server.URL+"/topic?thread_id=1")
	to.Secret = secret
	err := errors.Join(to.Check(), to.Send(t.Context(), n))
	if server.Close(); err != nil {
		t.Fatal(err)
	}
	return req, payload
}

func TestWebhookIsSigned(t *testing.T) {
	t.Parallel()
	const secret = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw" // the test vector of Standard Webhooks
	key, _ := parseSigningKey(secret)
	if got := webhookSignature(key, "msg_p5jXN8AQM9LWM0D4loKWxJek", "1614265330", []byte(`{"test": 2432232314}`)); got != "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=" {
		t.Error(got)
	}
	req, payload := posted(t, state.ReceiverWebhook, secret, sample(1, markup))
	if h := req.Header; h.Get("Webhook-Signature") != webhookSignature(key, h.Get("Webhook-Id"), h.Get("Webhook-Timestamp"), payload) || strings.Contains(fmt.Sprint(h), secret) {
		t.Error(h)
	}
}

func TestChatsGetTextThatFits(t *testing.T) {
	t.Parallel()
	for want, n := range map[string]api.Notification{"*bold* [a](b)": sample(1, markup), "more: isonomia alerts": sample(200, markup), "id alert0": sample(3, strings.Repeat("&", 800))} {
		var got struct{ Text, Content string }
		_, payload := posted(t, state.ReceiverSlack, "", n)
		json.Unmarshal(payload, &got)
		if len(got.Text) > 3000 || !strings.Contains(got.Text, want) || strings.ContainsAny(got.Text, "<>") || !strings.Contains(string(payload), `"mrkdwn":false`) {
			t.Errorf("Slack: %s", payload)
		}
		req, payload := posted(t, state.ReceiverDiscord, "", n)
		json.Unmarshal(payload, &got)
		if len(got.Content) > 2000 || !strings.Contains(got.Content, want) || strings.Count(got.Content, "`") != 6 ||
			!strings.Contains(string(payload), `"allowed_mentions":{"parse":[]}`) || req.URL.RawQuery != "thread_id=1&wait=true" {
			t.Errorf("Discord: %s %s", req.URL, payload)
		}
		req, payload = posted(t, state.ReceiverNtfy, "token", n)
		if h := req.Header; len(payload) >= 4096 || !strings.Contains(string(payload), want) || h.Get("Authorization") != "Bearer token" || h.Get("X-Priority") != "urgent" ||
			!strings.HasPrefix(h.Get("X-Title"), "[isonomia cluster] CRITICAL: service_unavailable shop/web") {
			t.Errorf("ntfy: %v %s", h, payload)
		}
	}
}

func TestFailuresNameNoSecret(t *testing.T) {
	t.Parallel()
	answer := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Query().Get("do") {
		case "redirect":
			http.Redirect(w, r, "/canary", http.StatusFound)
		case "limit":
			w.Header().Set("Retry-After", "1.5")
			http.Error(w, r.URL.String(), http.StatusTooManyRequests)
		case "abort":
			panic(http.ErrAbortHandler)
		}
	})
	plain, untrusted := httptest.NewServer(answer), httptest.NewTLSServer(answer)
	defer plain.Close()
	defer untrusted.Close()
	for want, address := range map[string]string{"302": plain.URL + "/canary?do=redirect", "429": plain.URL + "/canary?do=limit",
		"": plain.URL + "/canary?do=abort", "certificate": untrusted.URL + "/canary"} {
		e, _ := errors.AsType[*Error](target(state.ReceiverSlack, address).Send(t.Context(), sample(1, "")))
		if e == nil || !strings.Contains(e.Reason, want) || strings.Contains(e.Reason, "canary") || strings.Contains(e.Reason, "127.") ||
			(want == "429") != (e.RetryAfter == 1500*time.Millisecond) {
			t.Errorf("%s: %#v", address, e)
		}
	}
}

func TestSilentServersAreLeft(t *testing.T) {
	t.Parallel()
	for kind, scheme := range map[state.ReceiverKind]string{state.ReceiverMail: "smtp://", state.ReceiverHeartbeat: "http://"} {
		l, err := net.Listen("tcp", "127.0.0.1:0")
		testkit.Check(t, err)
		defer l.Close()
		to := target(kind, scheme+l.Addr().String())
		to.From, to.To = "a@example.org", []string{"b@example.org"}
		ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
		defer cancel()
		if err := to.Send(ctx, sample(1, "")); err == nil || !strings.Contains(err.Error(), "no answer") && !strings.Contains(err.Error(), "timeout") {
			t.Errorf("%s: %v", kind, err)
		}
	}
}

func TestCommand(t *testing.T) {
	t.Parallel()
	to := Target{Kind: state.ReceiverCommand, Secret: "canary",
		Command: []string{"/bin/sh", "-c", `exec >&2; echo "uid $(id -u), $# arguments, $ISONOMIA_ALERT_SECRET, $(env | grep -c expanded)"; cat; exit 3`}}
	uid := os.Geteuid()
	if uid == 0 {
		uid = 65534
	}
	e, _ := errors.AsType[*Error](to.Send(t.Context(), sample(1, markup)))
	if e == nil || e.Reason != "the command failed: exit status 3" || !strings.HasPrefix(e.Stderr, fmt.Sprintf("uid %d, 0 arguments, [hidden], 0", uid)) ||
		!strings.Contains(e.Stderr, "$(echo expanded)") {
		t.Errorf("%#v", e)
	}
	to.Command, to.User = []string{"/bin/true"}, "root"
	if to.Check() == nil || to.Send(t.Context(), sample(1, "")) == nil {
		t.Error("root was given away")
	}
	to.AllowRoot = true
	if err := to.Send(t.Context(), sample(200, markup)); (err == nil) != (os.Geteuid() == 0) {
		t.Errorf("with --allow-root: %v", err)
	}
}

func TestCheck(t *testing.T) {
	t.Parallel()
	mail := func(url, to string) Target {
		return Target{Kind: state.ReceiverMail, URLs: []string{url}, From: "a@example.org", To: []string{to}}
	}
	for want, to := range map[string]Target{
		"kind of receiver must":       target("canary"),
		"is missing":                  target(state.ReceiverSlack),
		"must begin":                  target(state.ReceiverSlack, "example.org/canary"),
		"malformed":                   target(state.ReceiverSlack, "https://example.org:99999/canary"),
		"at most 1":                   target(state.ReceiverHeartbeat, "https://example.org/canary", "https://example.org"),
		"topic":                       target(state.ReceiverNtfy, "https://example.org/"),
		"signing key":                 target(state.ReceiverWebhook, "https://example.org/canary"),
		"absolute path":               {Kind: state.ReceiverCommand, Endpoint: api.Endpoint{Command: []string{"page canary"}}},
		"only over TLS":               mail("smtp+plain://me:canary@example.org", "b@example.org"),
		"needs both":                  mail("smtp://me@example.org", "b@example.org"),
		"a single valid mail address": mail("smtp://example.org", "b@example.org\r\nBcc: c@example.org"),
	} {
		if err := to.Check(); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "canary") {
			t.Errorf("%v, want %q", err, want)
		}
	}
}
