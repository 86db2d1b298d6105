package ingress

import (
	"fmt"
	"os/exec"
	"regexp"
	"strconv"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
)

//soak:h2spec
func TestH2spec(t *testing.T) {
	soak.Only(t) // h2spec judges by timeouts, so it needs a quiet machine
	program, err := exec.LookPath("h2spec")
	if err != nil {
		testkit.Missing(t, "%v: make h2spec installs it", err)
	}
	f := start(t, says("a body that exceeds small windows"))
	f.publish(func(s *routing.Site) { s.Hosts = []string{"127.0.0.1"} })
	out, _ := exec.CommandContext(t.Context(), program, "-t", "-k", "-h", "127.0.0.1", "-p", fmt.Sprint(f.tlsPort.Load())).CombinedOutput()
	summary := regexp.MustCompile(`(?s)(?:Failures:.*)?145 tests, (\d+) passed.*`).FindSubmatch(out)
	if summary == nil || must(strconv.Atoi(string(summary[1]))) < 140 {
		t.Fatalf("%s", out)
	}
	t.Logf("%s", summary[0])
}
