package certificates

import (
	"crypto/x509"
	"encoding/base64"
	"errors"
	"fmt"
	"net/mail"
	"net/netip"
	"net/url"
	"path/filepath"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/certs"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/monitor/notify"
)

const maxSettingBytes = 2 << 10 // size limit in bytes for one certificate setting or DNS hook

// applySettingsRequest validates req and applies it to s. A new external account (EAB) key is returned separately, for the caller to encrypt.
func applySettingsRequest(s state.ACMESettings, req api.CertificateSettingsRequest) (_ state.ACMESettings, eabKey string, err error) {
	set := func(field, to *string, parse func(string) (string, error)) {
		if to == nil || err != nil {
			return
		}
		if *field = strings.TrimSpace(*to); *field != "" {
			*field, err = parse(*field)
		}
	}
	former := s.Directory
	if set(&s.Directory, req.Directory, parseACMEDirectoryURL); s.Directory != former {
		s.Roots, s.EABKeyID, s.EABKey = "", "", nil // the roots and the external account belonged to the previous CA
	}
	set(&s.Roots, req.CA, parseRootCertificates)
	set(&s.Email, req.Email, parseEmail)
	set(&s.Resolver, req.Resolver, parseResolver)
	set(&eabKey, &req.EABKey, parseEABKey)
	if req.EABKeyID != nil {
		s.EABKeyID, s.EABKey = *req.EABKeyID, nil
	}
	switch {
	case err != nil:
	case (req.EABKeyID != nil && s.EABKeyID != "") != (eabKey != ""):
		err = errors.New("an external ACME account needs both the id of its key and the key")
	case max(len(s.Directory), len(s.Email), len(s.Resolver), len(s.EABKeyID), len(eabKey)) > maxSettingBytes:
		err = fmt.Errorf("a certificate setting can have at most %d bytes", maxSettingBytes)
	}
	return s, eabKey, err
}

func parseACMEDirectoryURL(text string) (string, error) {
	switch text {
	case "letsencrypt":
		return certs.LetsEncrypt, nil
	case "letsencrypt-staging":
		return certs.LetsEncryptStaging, nil
	case certs.LocalDirectory:
		return text, nil
	}
	if u, err := url.Parse(text); err != nil || u.Scheme != "https" || u.Hostname() == "" || u.User != nil {
		return "", errors.New("the ACME directory must be letsencrypt, letsencrypt-staging, local, or an https:// URL without a login")
	}
	return text, nil
}

func parseRootCertificates(text string) (string, error) {
	switch {
	case len(text) > state.MaxSecret:
		return "", fmt.Errorf("the CA file has more than %d KiB: give only the root of this CA", state.MaxSecret>>10)
	case strings.Contains(text, "PRIVATE KEY"):
		return "", errors.New("the CA file has a private key: give only the certificate")
	case !x509.NewCertPool().AppendCertsFromPEM([]byte(text)):
		return "", errors.New("the CA file has no certificate in PEM format")
	}
	return text, nil
}

func parseEmail(text string) (string, error) {
	address, err := mail.ParseAddress(text)
	if err != nil {
		return "", fmt.Errorf("%.80q is not a single valid e-mail address", text)
	}
	return address.Address, nil
}

func parseResolver(text string) (string, error) {
	if address, err := netip.ParseAddr(text); err == nil {
		return netip.AddrPortFrom(address, dnsPort).String(), nil
	}
	if server, err := netip.ParseAddrPort(text); err != nil || server.Port() == 0 {
		return "", fmt.Errorf("the resolver must be IP or IP:PORT, not %.80q", text)
	}
	return text, nil
}

// parseEABKey accepts an external account key in standard or URL-safe base64, because CAs use both.
func parseEABKey(text string) (string, error) {
	text = strings.NewReplacer("+", "-", "/", "_", "=", "").Replace(text)
	if _, err := base64.RawURLEncoding.DecodeString(text); err != nil {
		return "", errors.New("the key of the external account is not base64")
	}
	return text, nil
}

func checkDNSHook(h api.DNSHook, allowRoot bool) error {
	switch {
	case !state.ValidName(h.Name):
		return fmt.Errorf("the name of a DNS hook must consist of at most %d lower-case letters, digits and inner hyphens", state.MaxNameLength)
	case len(h.Command) == 0 || !filepath.IsAbs(h.Command[0]):
		return errors.New("a DNS hook must begin with the absolute path of a program that is installed on all managers")
	case slices.ContainsFunc(h.Env, func(name string) bool { return name == "" || strings.ContainsAny(name, "= \x00") }):
		return errors.New("--env takes only the name of a variable: put its value in the ingress's dns_env")
	case slices.ContainsFunc(h.Systems, func(name string) bool { return !state.ValidSystem(name) }):
		return fmt.Errorf("the list %.70q contains an invalid system name", h.Systems)
	case h.Wait < 0 || h.Wait > maxHookWait:
		return fmt.Errorf("the time to wait for a DNS record must be from 0 to %v", maxHookWait)
	case len(fmt.Sprint(h)) > maxSettingBytes:
		return fmt.Errorf("a DNS hook can have at most %d bytes: put a longer script into a file", maxSettingBytes)
	}
	_, err := notify.CommandUser(h.User, allowRoot)
	return err
}
