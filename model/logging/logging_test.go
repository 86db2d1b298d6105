package logging

import (
	"bytes"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

func syslogWith(options ...string) state.Logging {
	return state.Logging{Driver: state.LogSyslog, Options: strings.Join(options, "\n")}
}

var (
	testOrigin = Origin{Project: "shop", Service: "web", Node: "n2", Index: 1}
	testTime   = time.Date(2030, 1, 2, 3, 4, 5, 6e6, time.UTC)
)

func TestOptions(t *testing.T) {
	t.Parallel()
	for options, want := range map[string]string{
		"":                                              "unix:///dev/log",
		"syslog-address=":                               "unix:///dev/log",
		"syslog-address=udp://Logs.example":             "udp://logs.example:514",
		"syslog-address=udp://:5000":                    "udp://127.0.0.1:5000",
		"syslog-address=tcp+tls://[::1]:6514":           "tcp+tls://[::1]:6514",
		"syslog-address=unixgram:///srv/../s":           "unix:///s",
		"syslog-address=logs.example:514":               "write udp://",
		"syslog-address=tcp://logs:65536":               "write udp://",
		"syslog-address=tcp://ann:pw@logs":              "write udp://",
		"syslog-address=unix://relative":                "write udp://",
		"syslog-address=unix:///a%0Ab":                  "absolute path",
		"syslog-facility=24":                            "from 0 to 23",
		"syslog-format=journal":                         "write rfc3164",
		"syslog-adress=udp://logs":                      "has no option",
		"tag={{.Name | upper}}":                         "only the placeholders",
		"tag=a\rb":                                      "one line",
		"syslog-tls-skip-verify=perhaps":                "true or false",
		"syslog-address=tcp+tls://l\nsyslog-tls-key=/k": "only together",
	} {
		s, err := Parse(syslogWith(options))
		if err == nil && s.Receiver() != want || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%q: %s, %v; want %s", options, s.Receiver(), err, want)
		}
	}
}

func TestMessages(t *testing.T) {
	t.Parallel()
	const fields = `[isonomia@32473 project="shop" service="web" node="n2"]`
	for _, row := range []struct {
		logging  state.Logging
		isStream bool
		want     string
	}{
		{syslogWith(), false, "<27>Jan  2 03:04:05 shop-web-2[7]: a#000b#015c"},
		{syslogWith("syslog-address=tcp://l", "syslog-facility=local0", "tag={{ .Project }} {{.Service}}"), true, "<131>Jan  2 03:04:05 n2 shop_web[7]: a#000b#015c\n"},
		{syslogWith("syslog-address=udp://l", "syslog-format=rfc5424micro"), false, "<27>1 2030-01-02T03:04:05.006000Z n2 shop-web-2 7 - " + fields + " a#000b#015c"},
		{syslogWith("syslog-address=tcp+tls://l", "syslog-format=rfc5424"), true, "112 <27>1 2030-01-02T03:04:05Z n2 shop-web-2 7 - " + fields + " a#000b#015c"},
		{state.Logging{Driver: state.LogJournald}, false, "ISONOMIA_NODE=n2\nPRIORITY=3\nSYSLOG_TIMESTAMP=2030-01-02T03:04:05.006Z\nMESSAGE\n\x05\x00\x00\x00\x00\x00\x00\x00a\x00b\rc\n"},
	} {
		s, err := Parse(row.logging)
		got := NewEncoder(s, testOrigin, 7).Messages(Entry{At: testTime, Severity: Stderr, Text: "a\x00b\rc\r"}, row.isStream)
		if err != nil || len(got) != 1 || string(got[0]) != row.want && !(s.Format == Journal && strings.HasSuffix(string(got[0]), row.want)) {
			t.Errorf("%v: %q, %v; want %q", row.logging, got, err, row.want)
		}
	}
}

func TestPrivatePaths(t *testing.T) {
	t.Parallel()
	for options, want := range map[string][]string{
		"syslog-address=unix:///dev/log":                                        nil,
		"syslog-address=unix:///srv/s":                                          {"/srv/s"},
		"syslog-address=tcp+tls://l\nsyslog-tls-ca-cert=/etc/ca":                nil,
		"syslog-address=tcp+tls://l\nsyslog-tls-ca-cert=/etc/../srv/ca":         {"/srv/ca"},
		"syslog-address=tcp+tls://l\nsyslog-tls-cert=/c\nsyslog-tls-key=/etc/k": {"/c", "/etc/k"},
	} {
		if s, err := Parse(syslogWith(options)); err != nil || !slices.Equal(s.PrivatePaths(), want) {
			t.Errorf("%q: %q, %v; want %q", options, s.PrivatePaths(), err, want)
		}
	}
}

// FuzzLineStaysOneMessage checks that neither an option nor a service's output can end a message early, or overflow a datagram.
func FuzzLineStaysOneMessage(f *testing.F) {
	f.Add("syslog-address=tcp://logs:514\ntag={{.ID}}/{{", "a\r\x00\n")
	f.Add("syslog-address=udp://[::1]\nsyslog-format=rfc5424\ntag={{.FullID}}", strings.Repeat("é", 70_000))
	f.Add("syslog-address=tcp+tls://logs\nsyslog-format=rfc5424", strings.Repeat("\x00", 60_000))
	f.Fuzz(func(t *testing.T, options, text string) {
		s, err := Parse(syslogWith(options))
		if err != nil {
			return
		}
		e, entry := NewEncoder(s, testOrigin, 7), Entry{At: testTime, Severity: Stdout, Text: text}
		for _, message := range e.Messages(entry, true) {
			if bytes.ContainsAny(bytes.TrimSuffix(message, []byte("\n")), "\x00\r\n") || s.countsOctets() && len(message) > 200_000 {
				t.Errorf("on a stream, with %d bytes: %.200q", len(message), message)
			}
		}
		for _, message := range e.Messages(entry, false) {
			if len(message) > 65507 {
				t.Errorf("a datagram has %d bytes", len(message))
			}
		}
	})
}
