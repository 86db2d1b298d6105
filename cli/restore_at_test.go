package cli

import (
	"testing"
	"time"
)

func TestParseTarget(t *testing.T) {
	for text, want := range map[string]string{
		"2026-12-29T14:03:05.25Z":        "14:03:05.25",
		"2026-12-29 14:03:05":            "13:03:05",
		" 2026-12-29 14:03:05.123456+02": "12:03:05.123456",
		"2026-12-29 14:03:05+05:30":      "08:33:05",
		"2026-12-29 14:03:05.5 UTC":      "14:03:05.5",
		"2026-12-29 14:03:05 CET":        "",
		"2026-12-29":                     "",
		"0001-01-01T00:00:00Z":           "",
		"":                               "",
	} {
		got, err := parseRestoreTime(text, time.FixedZone("", 3600))
		if (err != nil) != (want == "") || err == nil && got.UTC().Format("15:04:05.999999") != want {
			t.Errorf("%q: %v, %v; want %q", text, got, err, want)
		}
	}
}

func TestParseMoment(t *testing.T) {
	for text, want := range map[string]string{"2026-12-24": "22:59:59", "2026-12-24 18:00": "17:00:00", "2026-12-24T18:00:05Z": "18:00:05", "20261224": "", "24.12.2026": "", "": ""} {
		if got, ok := parseTimeArg(text, time.FixedZone("", 3600)); ok != (want != "") || ok && got.UTC().Format(time.DateTime) != "2026-12-24 "+want {
			t.Errorf("%q: %v, %t", text, got, ok)
		}
	}
}
