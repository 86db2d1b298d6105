package notify

import (
	"crypto/x509"
	"errors"
	"fmt"
	"net/mail"
	"net/url"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/isonomia-mesh/isonomia/model/health"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	maxAlertmanagerInstances = 16
	maxLabelBytes            = 60
)

// Check validates the receiver's settings. Its error contains no secret.
func (t Target) Check() error {
	switch {
	case t.Kind != state.ReceiverMail && (t.From != "" || len(t.To) > 0):
		return errors.New("--from and --to apply only to mail receivers")
	case t.Kind != state.ReceiverCommand && (t.User != "" || len(t.Command) > 0):
		return errors.New("--user applies only to command receivers; put a login name in the URL")
	case t.CA != "" && !x509.NewCertPool().AppendCertsFromPEM([]byte(t.CA)):
		return errors.New("--ca-file has no certificate in PEM form")
	case strings.ContainsFunc(t.Secret, unicode.IsControl):
		return errors.New("--secret-file must have one line, without control characters")
	case health.PlainText(t.Label, maxLabelBytes) != t.Label:
		return fmt.Errorf("--label must be plain text of at most %d bytes", maxLabelBytes)
	}
	switch t.Kind {
	case state.ReceiverCommand:
		return t.checkCommandSettings()
	case state.ReceiverMail:
		return t.checkMailSettings()
	case state.ReceiverAlertmanager:
		return t.checkURLs(maxAlertmanagerInstances, "https", "http")
	case state.ReceiverWebhook:
		_, err := parseSigningKey(t.Secret)
		return errors.Join(t.checkURLs(1, "https", "http"), err)
	case state.ReceiverSlack, state.ReceiverDiscord, state.ReceiverNtfy, state.ReceiverHeartbeat:
		return t.checkURLs(1, "https", "http")
	}
	return errors.New("the kind of receiver must be webhook, slack, discord, ntfy, mail, alertmanager, command or heartbeat")
}

func (t Target) checkURLs(most int, schemes ...string) error {
	switch {
	case len(t.URLs) == 0:
		return errors.New("the URL is missing: give it on standard input, or with --url-file")
	case len(t.URLs) > most:
		return fmt.Errorf("there are %d URLs, and a receiver of the kind %s accepts at most %d", len(t.URLs), t.Kind, most)
	}
	for i, raw := range t.URLs {
		u, err := url.Parse(raw)
		switch {
		case err != nil || strings.ContainsFunc(raw, unicode.IsSpace) || !validPort(u.Port()):
			return fmt.Errorf("URL %d is malformed: check its port, and write special characters as %%XX", i+1)
		case !slices.Contains(schemes, u.Scheme) || u.Hostname() == "":
			return fmt.Errorf("URL %d must begin with %s://, and name a host", i+1, strings.Join(schemes, ":// or "))
		case t.Kind == state.ReceiverNtfy && strings.Trim(u.Path, "/") == "":
			return errors.New("the URL must end with the ntfy topic")
		}
	}
	return nil
}

func validPort(port string) bool {
	number, err := strconv.ParseUint(port, 10, 16)
	return port == "" || err == nil && number > 0
}

func (t Target) checkMailSettings() error {
	if err := t.checkURLs(1, schemeSTARTTLS, schemeTLS, schemePlain); err != nil {
		return err
	}
	switch u, password := t.mailServer(); {
	case t.From == "" || len(t.To) == 0:
		return errors.New("mail needs --from and --to")
	case (u.User.Username() == "") != (password == ""):
		return errors.New("a login needs both a name, as in smtp://NAME@HOST, and a password in --secret-file")
	case u.Scheme == schemePlain && password != "":
		return errors.New("a password is sent only over TLS: use smtp:// or smtps://")
	}
	for _, address := range append([]string{t.From}, t.To...) {
		if _, err := mail.ParseAddress(address); err != nil {
			return fmt.Errorf("%.80q is not a single valid mail address", address)
		}
	}
	return nil
}

func (t Target) checkCommandSettings() error {
	switch {
	case len(t.URLs) > 0 || t.CA != "":
		return errors.New("a command receiver accepts no URL and no --ca-file")
	case len(t.Command) == 0 || !filepath.IsAbs(t.Command[0]):
		return errors.New("a command must begin with the absolute path of a program that is installed on all managers")
	}
	_, err := CommandUser(t.User, t.AllowRoot)
	return err
}
