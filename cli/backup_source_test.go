package cli

import (
	"testing"
	"time"
)

func TestParseMoment(t *testing.T) {
	for text, want := range map[string]string{"2026-12-24": "22:59:59", "2026-12-24 18:00": "17:00:00", "2026-12-24T18:00:05Z": "18:00:05", "20261224": "", "24.12.2026": "", "": ""} {
		if got, ok := parseTimeArg(text, time.FixedZone("", 3600)); ok != (want != "") || ok && got.UTC().Format(time.DateTime) != "2026-12-24 "+want {
			t.Errorf("%q: %v, %t", text, got, ok)
		}
	}
}
