package node

import (
	"os"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

// The unit of the packages differs from a printed one only in its command.
func TestUnitFile(t *testing.T) {
	b, err := os.ReadFile("../internal/packaging/isonomia.service")
	if err != nil {
		t.Fatal(err)
	}
	want := unit("/usr/bin/isonomia", "/var/lib/isonomia", 0, []string{"--config=/etc/isonomia/agent.hcl"})
	if string(b) != want {
		t.Errorf("internal/packaging/isonomia.service is out of date; write it anew:\n%s", want)
	}
	for _, line := range []string{"KillMode=process", "Delegate=yes", "Restart=always", "StartLimitIntervalSec=0"} {
		if !strings.Contains(want, "\n"+line+"\n") {
			t.Errorf("the unit lacks %s", line)
		}
	}
}

func TestWithoutStartLimit(t *testing.T) {
	const service, own = "[Service]\nExecStart=/opt/isonomia agent\n", "[Unit]\nStartLimitBurst=3\n"
	for installed, want := range map[string]string{
		"# Save as\n[Unit]\nAfter=a\n" + service: "# Save as\n[Unit]\n" + noStartLimit + "After=a\n" + service,
		service:                                  "[Unit]\n" + noStartLimit + "\n" + service,
		own + service:                            own + service,
	} {
		if got := WithoutStartLimit(installed); got != want || WithoutStartLimit(got) != got {
			t.Errorf("%q became %q", installed, got)
		}
	}
}

func TestWithoutJournalLimit(t *testing.T) {
	const head, rest, own = "[Unit]\n[Service]\n", "Restart=always\n", "LogRateLimitBurst=5\n"
	for installed, want := range map[string]string{
		head + rest: head + noJournalLimit + rest,
		head + rest + "# The agent writes the lines of all.\nLogRateLimitIntervalSec=0\n": head + noJournalLimit + rest,
		head + own: head + own,
	} {
		if got := WithoutJournalLimit(installed); got != want || WithoutJournalLimit(got) != got {
			t.Errorf("%q became %q", installed, got)
		}
	}
}

func TestFailingAgentOutlastsTheStartLimit(t *testing.T) {
	for invocation, delayed := range map[string]bool{"": false, "0123": true} {
		t.Setenv("INVOCATION_ID", invocation)
		synctest.Test(t, func(t *testing.T) {
			first := time.Now()
			for range 5 {
				OutlastStartLimit(t.Context(), time.Now())
			}
			if took := time.Since(first); took > 10*time.Second != delayed {
				t.Errorf("invocation %q: five starts took %v", invocation, took)
			}
		})
	}
}
