// Package logging decides where a service's log lines are sent, whether a node may connect there, and what the messages look like.
// The options and the formats are those of Docker's log drivers, so that a receiver which was set up for Docker needs no change.
package logging

import (
	"cmp"
	"errors"
	"fmt"
	"net/netip"
	"net/url"
	"path"
	"slices"
	"strconv"
	"strings"
	"unicode"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Transport is the scheme of a receiver's address.
type Transport string

// The transports. Unix is a socket of either type.
const (
	UDP  Transport = "udp"
	TCP  Transport = "tcp"
	TLS  Transport = "tcp+tls"
	Unix Transport = "unix"
)

// Format is the form of a message.
type Format string

// The formats.
const (
	Journal      Format = "journal" // systemd's native protocol
	Local        Format = ""        // what syslog(3) writes: RFC 3164 without a host name
	RFC3164      Format = "rfc3164"
	RFC5424      Format = "rfc5424"
	RFC5424Micro Format = "rfc5424micro"
)

// The sockets of a machine's own receivers, to which every user may write.
const (
	JournalSocket = "/run/systemd/journal/socket"
	SyslogSocket  = "/dev/log"
)

// Settings are the checked options of a driver that sends.
type Settings struct {
	Transport Transport
	Address   string // HOST:PORT, or the path of a socket
	Format    Format
	Facility  int
	Tag       string // with placeholders such as {{.Name}}

	CAFile, CertFile, KeyFile string // paths on the node
	SkipVerify                bool
}

// Receiver names the receiver for people.
func (s Settings) Receiver() string {
	if s.Format == Journal {
		return "the journal"
	}
	return string(s.Transport) + "://" + s.Address
}

// The names of the options.
const (
	OptionTag        = "tag"
	optionAddress    = "syslog-address"
	optionFacility   = "syslog-facility"
	optionFormat     = "syslog-format"
	optionCAFile     = "syslog-tls-ca-cert"
	optionCertFile   = "syslog-tls-cert"
	optionKeyFile    = "syslog-tls-key"
	optionSkipVerify = "syslog-tls-skip-verify"
)

const (
	maxOptionBytes = 1024
	daemonFacility = 3
)

// facilities has each facility at its number. 12 to 15 have no agreed names.
var facilities = strings.Fields("kern user mail daemon auth syslog lpr news uucp cron authpriv ftp 12 13 14 15 local0 local1 local2 local3 local4 local5 local6 local7")

// OptionNames returns the options of a driver.
func OptionNames(driver state.LogDriver) []string {
	switch driver {
	case state.LogJournald:
		return []string{OptionTag}
	case state.LogSyslog:
		return []string{OptionTag, optionAddress, optionFacility, optionFormat, optionCAFile, optionCertFile, optionKeyFile, optionSkipVerify}
	}
	return nil
}

// CheckOption returns what is wrong with one option of a driver.
func CheckOption(driver state.LogDriver, name, value string) error {
	return new(Settings).set(driver, name, value)
}

// Parse reads the options of a driver that sends.
func Parse(l state.Logging) (Settings, error) {
	s := Settings{Transport: Unix, Address: SyslogSocket, Facility: daemonFacility, Tag: defaultTag}
	if l.Driver == state.LogJournald {
		s.Address, s.Format = JournalSocket, Journal
	}
	for line := range strings.Lines(l.Options) {
		name, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), "=")
		if err := s.set(l.Driver, name, value); err != nil {
			return Settings{}, err
		}
	}
	if s.Transport != Unix {
		s.Format = cmp.Or(s.Format, RFC3164) // a receiver on the network must be told the node's name
	}
	if s.Transport != TLS {
		s.CAFile, s.CertFile, s.KeyFile = "", "", ""
	}
	if (s.CertFile == "") != (s.KeyFile == "") {
		return Settings{}, errors.New(optionCertFile + " and " + optionKeyFile + " work only together")
	}
	return s, nil
}

func (s *Settings) set(driver state.LogDriver, name, value string) (err error) {
	switch {
	case !slices.Contains(OptionNames(driver), name):
		return fmt.Errorf("the log driver %q has no option %.80q", cmp.Or(driver, "local"), name)
	case len(value) > maxOptionBytes || strings.ContainsFunc(value, unicode.IsControl):
		return fmt.Errorf("%s must be one line of at most %d bytes", name, maxOptionBytes)
	case value == "": // as from a variable that is not set
		return nil
	}
	switch name {
	case OptionTag:
		s.Tag, err = value, checkTag(value)
	case optionAddress:
		s.Transport, s.Address, err = parseAddress(value)
	case optionFacility:
		s.Facility, err = parseFacility(value)
	case optionFormat:
		if s.Format = Format(value); !slices.Contains([]Format{RFC3164, RFC5424, RFC5424Micro}, s.Format) {
			err = errors.New("write rfc3164, rfc5424 or rfc5424micro")
		}
	case optionCAFile:
		s.CAFile, err = parsePath(value)
	case optionCertFile:
		s.CertFile, err = parsePath(value)
	case optionKeyFile:
		s.KeyFile, err = parsePath(value)
	case optionSkipVerify: // Docker skips the check even for "false", which nobody can have meant
		if s.SkipVerify, err = strconv.ParseBool(value); err != nil {
			err = errors.New("write true or false")
		}
	}
	if err != nil {
		return fmt.Errorf("%s cannot be %.100q: %w", name, value, err)
	}
	return nil
}

func parsePath(text string) (string, error) {
	if !path.IsAbs(text) || strings.ContainsFunc(text, unicode.IsControl) {
		return "", errors.New("write an absolute path on the nodes")
	}
	return path.Clean(text), nil
}

func parseFacility(text string) (int, error) {
	if n, err := strconv.Atoi(text); err == nil && n >= 0 && n < len(facilities) {
		return n, nil
	}
	if n := slices.Index(facilities, text); n >= 0 {
		return n, nil
	}
	return 0, errors.New("write a name such as daemon or local0, or a number from 0 to 23")
}

func parseAddress(text string) (Transport, string, error) {
	bad := errors.New("write udp://HOST:PORT, tcp://HOST:PORT, tcp+tls://HOST:PORT or unix:///PATH")
	u, err := url.Parse(text)
	if err != nil || u.User != nil {
		return "", "", bad
	}
	transport, host := Transport(u.Scheme), strings.ToLower(u.Hostname())
	if (transport == Unix || transport == "unixgram") && u.Host == "" {
		socket, err := parsePath(u.Path)
		return Unix, socket, err
	}
	port, err := strconv.ParseUint(cmp.Or(u.Port(), "514"), 10, 16)
	if err != nil || port == 0 || !slices.Contains([]Transport{UDP, TCP, TLS}, transport) {
		return "", "", bad
	}
	if host == "" && u.Port() != "" { // as in udp://:514
		host = "127.0.0.1"
	}
	if ip, err := netip.ParseAddr(host); err == nil {
		return transport, netip.AddrPortFrom(ip.Unmap(), uint16(port)).String(), nil
	}
	if host == "" || strings.Trim(host, "abcdefghijklmnopqrstuvwxyz0123456789-._") != "" {
		return "", "", bad
	}
	return transport, host + ":" + strconv.FormatUint(port, 10), nil
}
