// Package notify delivers one notification to one receiver, in that receiver's form. It decides nothing and never
// retries. Its errors name no part of an endpoint, so everybody may read them.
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

// Timeout bounds one delivery.
const Timeout = 20 * time.Second

// Target is a receiver with its secrets.
type Target struct {
	Kind state.ReceiverKind
	api.Endpoint
	AllowRoot bool // this node lets a command run as root
}

// Error says why a delivery failed.
type Error struct {
	Reason     string
	Stderr     string        // of a command; only for those who may set the command
	RetryAfter time.Duration // that the receiver asked for
	Partial    bool          // all got the message who ever will, so it is not repeated
}

func (e *Error) Error() string { return e.Reason }

// Send delivers a notification, and fills in its title. t must have passed Check. The error is an *Error.
func (t Target) Send(ctx context.Context, n api.Notification) error {
	ctx, cancel := context.WithTimeout(ctx, Timeout)
	defer cancel()
	n.Title = title(t.Label, n)
	err := t.send(ctx, n)
	if err == nil {
		return nil
	}
	return t.explain(ctx, err)
}

func (t Target) send(ctx context.Context, n api.Notification) error {
	switch t.Kind {
	case state.ReceiverWebhook:
		return t.webhook(ctx, n)
	case state.ReceiverSlack:
		return t.slack(ctx, n)
	case state.ReceiverDiscord:
		return t.discord(ctx, n)
	case state.ReceiverNtfy:
		return t.ntfy(ctx, n)
	case state.ReceiverHeartbeat:
		return t.heartbeat(ctx)
	case state.ReceiverAlertmanager:
		return t.alertmanager(ctx, n)
	case state.ReceiverMail:
		return t.mail(ctx, n)
	case state.ReceiverCommand:
		return t.command(ctx, n)
	}
	return &Error{Reason: "the release of this node does not support this kind of alert receiver"}
}

// explain takes the addresses out of an error.
func (t Target) explain(ctx context.Context, err error) *Error {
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
	return &Error{Reason: t.redact(err.Error())}
}

// redact hides the secrets that a server or a program has repeated.
func (t Target) redact(text string) string {
	const shortest = 4 // shorter parts would match ordinary words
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
