// Package notify delivers one alert notification to one receiver, in that receiver's format. It makes no decisions and never retries. Its errors
// contain no part of a receiver's URL or secrets, so they may be shown to anybody.
package notify

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Timeout is the time limit for one delivery.
const Timeout = 20 * time.Second

// Target is an alert receiver, together with its secrets.
type Target struct {
	Kind state.ReceiverKind
	api.Endpoint
	AllowRoot bool // whether this node lets a command run as root
}

// Error says why a delivery failed.
type Error struct {
	Reason     string
	Stderr     string        // a command's standard error; show it only to users who may configure the command
	RetryAfter time.Duration // the delay that the receiver asked for
	Partial    bool          // only some recipients got the message, and the others refuse it permanently, so it is not retried
}

func (e *Error) Error() string { return e.Reason }

// Send fills in a notification's title and delivers it. t must have passed Check. A non-nil error is always an *Error.
func (t Target) Send(ctx context.Context, n api.Notification) error {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	n.Title = formatTitle(t.Label, n)
	err := t.send(ctx, n)
	if err == nil {
		return nil
	}
	return t.redactedError(ctx, err)
}

func (t Target) send(ctx context.Context, n api.Notification) error {
	switch t.Kind {
	case state.ReceiverWebhook:
		return t.sendWebhook(ctx, n)
	case state.ReceiverSlack:
		return t.sendToSlack(ctx, n)
	case state.ReceiverDiscord:
		return t.sendToDiscord(ctx, n)
	case state.ReceiverNtfy:
		return t.sendToNtfy(ctx, n)
	case state.ReceiverHeartbeat:
		return t.sendHeartbeat(ctx)
	case state.ReceiverAlertmanager:
		return t.sendToAlertmanager(ctx, n)
	case state.ReceiverMail:
		return t.sendMail(ctx, n)
	case state.ReceiverCommand:
		return t.runCommand(ctx, n)
	}
	return &Error{Reason: "the release of this node does not support this kind of alert receiver"}
}

func (t Target) redactedError(ctx context.Context, err error) *Error {
	if e, ok := errors.AsType[*Error](err); ok {
		return e
	}
	if ctx.Err() != nil {
		return &Error{Reason: fmt.Sprintf("no answer within %v", Timeout)}
	}
	if e, ok := errors.AsType[*net.DNSError](err); ok {
		return &Error{Reason: "look up the host: " + e.Err}
	}
	if e, ok := errors.AsType[*net.OpError](err); ok {
		err = e.Err
	} else if e, ok := errors.AsType[*url.Error](err); ok {
		err = e.Err
	}
	return &Error{Reason: t.redactSecrets(err.Error())}
}

// redactSecrets hides the receiver's secrets in text, such as the output of a server or a program.
func (t Target) redactSecrets(text string) string {
	const shortest = 4 // shorter strings would match ordinary words
	secrets := append([]string{t.Secret}, t.Command[min(1, len(t.Command)):]...)
	for _, raw := range t.URLs {
		if u, err := url.Parse(raw); err == nil {
			password, _ := u.User.Password()
			secrets = append(secrets, raw, password, u.User.Username(), u.Hostname(), u.EscapedPath(), u.Path, u.RawQuery)
		}
	}
	slices.SortFunc(secrets, func(a, b string) int { return len(b) - len(a) })
	for _, secret := range secrets {
		if len(secret) >= shortest {
			text = strings.ReplaceAll(text, secret, "[hidden]")
		}
	}
	return text
}

func (t Target) tlsConfig(host string) *tls.Config {
	config := &tls.Config{ServerName: host, MinVersion: tls.VersionTLS12}
	if t.CA != "" {
		config.RootCAs = x509.NewCertPool()
		config.RootCAs.AppendCertsFromPEM([]byte(t.CA))
	}
	return config
}
