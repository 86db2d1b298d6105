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

	maxMailBytes = 512 << 10
)

func (t Target) mailServer() (u *url.URL, password string) {
	u, _ = url.Parse(t.URLs[0]) // cannot fail: Check has parsed the URL
	password, _ = u.User.Password()
	return u, cmp.Or(t.Secret, password)
}

// sendMail mails all recipients. If the server refuses one of them, the library sends to none, so each recipient then gets a separate message.
func (t Target) sendMail(ctx context.Context, n api.Notification) error {
	err := t.sendMailTo(ctx, n, t.To...)
	if asRecipientRefusal(err) == nil || len(t.To) == 1 {
		return err
	}
	var reasons []string
	forGood := true
	for _, to := range t.To {
		if err := t.sendMailTo(ctx, n, to); err != nil {
			refusal := asRecipientRefusal(err)
			reasons, forGood = append(reasons, t.redactedError(ctx, err).Reason), forGood && refusal != nil && !refusal.IsTemp()
		}
	}
	if len(reasons) == 0 {
		return nil
	}
	return &Error{Reason: strings.Join(reasons, "; "), Partial: forGood && len(reasons) < len(t.To)}
}

func asRecipientRefusal(err error) *mail.SendError {
	if e, ok := errors.AsType[*mail.SendError](err); ok && e.Reason == mail.ErrSMTPRcptTo {
		return e
	}
	return nil
}

func (t Target) sendMailTo(ctx context.Context, n api.Notification, mailboxes ...string) error {
	m := mail.NewMsg(mail.WithNoDefaultUserAgent())
	if err := errors.Join(m.From(t.From), m.To(mailboxes...)); err != nil {
		return err
	}
	m.Subject(n.Title)
	m.SetMessageIDWithValue(n.ID + "@isonomia.invalid")
	m.SetGenHeader("Auto-Submitted", "auto-generated")
	m.SetBodyString(mail.TypeTextPlain, formatBody(n, maxMailBytes, noEscape))

	client, err := t.mailClient(ctx)
	if err != nil {
		return err
	}
	if err := client.DialAndSendWithContext(ctx, m); !m.IsDelivered() { // an error while closing the SMTP session is no reason to send the mail again
		return err
	}
	return nil
}

// mailClient returns an SMTP client whose connection is closed when ctx ends. The library would leave it open then, and after a failed login.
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
