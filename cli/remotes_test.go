package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
)

func TestAgesAndRates(t *testing.T) {
	t.Parallel()
	const day, refused = 24 * time.Hour, -1
	for text, want := range map[string]time.Duration{"0": 0, "36h": 36 * time.Hour, "1h30m": 90 * time.Minute, "30d": 30 * day, "2y": 730 * day, "6mo": 186 * day,
		"6m": refused, "30": refused, "-1h": refused, "999y": refused, "d": refused, "": refused} {
		if got, err := parseAge(text); (err != nil) != (want == refused) || err == nil && got != want {
			t.Errorf("age %q: %v, %v", text, got, err)
		}
	}
	for text, want := range map[string]int64{"0": 0, "500k": 500 << 10, "2M": 2 << 20, "1.5MB/s": 1_500_000, "2MiB": 2 << 20, "0.5": 1, "8Mbit": refused, "-1": refused, "": refused} {
		if got, err := parseRate(text); (err != nil) != (want == refused) || err == nil && got != want {
			t.Errorf("rate %q: %v, %v", text, got, err)
		}
	}
}

func FuzzAgesAndRates(f *testing.F) {
	f.Add("30d")
	f.Add("2MiB/s")
	f.Fuzz(func(t *testing.T, text string) {
		age, _ := parseAge(text)
		if rate, _ := parseRate(text); age < 0 || rate < 0 {
			t.Errorf("%q gives %v and %d", text, age, rate)
		}
	})
}

func TestSurplusURLIsNotEchoed(t *testing.T) {
	if err := between(0, 0)(&cobra.Command{}, []string{"sftp://me:hunter2@nas/b"}); err == nil || strings.Contains(err.Error(), "hunter2") {
		t.Error(err)
	}
}
