package notify

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"net/url"
	"strings"

	"github.com/wneessen/go-mail"

	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	schemeSTARTTLS = "smtp"
	schemeTLS      = "smtps"
	schemePlain    = "smtp+plain"

	mailLimit = 512 << 10 // bytes of text
)

func (t Target) mailServer() (u *url.URL, password string) {
	u, _ = url.Parse(t.URLs[0]) // Check has parsed it
	password, _ = u.User.Password()
	return u, cmp.Or(t.Secret, password)
}

// mail sends a message to each mailbox alone if the server refuses one of them, because the library then sends it to none.
func (t Target) mail(ctx context.Context, n api.Notification) error {
	err := t.mailTo(ctx, n, t.To...)
	if refusalOfMailbox(err) == nil || len(t.To) == 1 {
		return err
	}
	var reasons []string
	forGood := true
	for _, to := range t.To {
		if err := t.mailTo(ctx, n, to); err != nil {
			refusal := refusalOfMailbox(err)
			reasons, forGood = append(reasons, t.explain(ctx, err).Reason), forGood && refusal != nil && !refusal.IsTemp()
		}
	}
	if len(reasons) == 0 {
		return nil
	}
	return &Error{Reason: strings.Join(reasons, "; "), Partial: forGood && len(reasons) < len(t.To)}
}

func refusalOfMailbox(err error) *mail.SendError {
	if e, ok := errors.AsType[*mail.SendError](err); ok && e.Reason == mail.ErrSMTPRcptTo {
		return e
	}
	return nil
}

func (t Target) mailTo(ctx context.Context, n api.Notification, mailboxes ...string) error {
	m := mail.NewMsg(mail.WithNoDefaultUserAgent())
	if err := errors.Join(m.From(t.From), m.To(mailboxes...)); err != nil {
		return err
	}
	m.Subject(n.Title)
	m.SetMessageIDWithValue(n.ID + "@isonomia.invalid")
	m.SetGenHeader("Auto-Submitted", "auto-generated")
	m.SetBodyString(mail.TypeTextPlain, body(n, mailLimit, verbatim))

	client, err := t.mailClient(ctx)
	if err != nil {
		return err
	}
	if err := client.DialAndSendWithContext(ctx, m); !m.IsDelivered() { // a failure to say goodbye is no reason to send it again
		return err
	}
	return nil
}

// mailClient returns a client whose connection ends with ctx. The library's own outlives it, and also a failed login.
func (t Target) mailClient(ctx context.Context) (*mail.Client, error) {
	u, password := t.mailServer()
	config := t.tlsConfig(u.Hostname())
	port, policy, dial := "587", mail.TLSMandatory, new(net.Dialer).DialContext
	switch u.Scheme {
	case schemeTLS:
		port, policy, dial = "465", mail.NoTLS, (&tls.Dialer{Config: config}).DialContext
	case schemePlain:
		port, policy = "25", mail.NoTLS
	}
	options := []mail.Option{mail.WithTLSPolicy(policy), mail.WithTLSConfig(config), mail.WithTimeout(Timeout),
		mail.WithDialContextFunc(func(context.Context, string, string) (net.Conn, error) {
			conn, err := dial(ctx, "tcp", net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), port)))
			if err == nil {
				context.AfterFunc(ctx, func() { _ = conn.Close() })
			}
			return conn, err
		})}
	if password != "" {
		options = append(options, mail.WithUsername(u.User.Username()), mail.WithPassword(password),
			mail.WithOpportunisticSMTPAuth(mail.SMTPAuthPlain, mail.SMTPAuthLogin))
	}
	return mail.NewClient(u.Hostname(), options...)
}
