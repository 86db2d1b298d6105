package node

import (
	"os"
	"strings"
	"testing"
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
	for _, line := range []string{"KillMode=process", "Delegate=yes", "Restart=always"} {
		if !strings.Contains(want, "\n"+line+"\n") {
			t.Errorf("the unit lacks %s", line)
		}
	}
}
