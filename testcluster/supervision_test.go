//go:build linux

package testcluster

import (
	"errors"
	"fmt"
	"net/http"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/google/go-containerregistry/pkg/name"
	v1 "github.com/google/go-containerregistry/pkg/v1"
	"github.com/google/go-containerregistry/pkg/v1/empty"
	"github.com/google/go-containerregistry/pkg/v1/mutate"
	"github.com/google/go-containerregistry/pkg/v1/remote"
)

// pushChecked pushes an image with a HEALTHCHECK, whose program forgets its environment and leaves its directory.
func (a *layeredApp) pushChecked(tag, check string) {
	img, err := mutate.AppendLayers(empty.Image, a.base)
	a.check(err)
	img, err = mutate.Config(img, v1.Config{Cmd: []string{"sh", "-c", "unset COLOUR; cd /tmp; exec sleep 1000"}, Env: []string{"COLOUR=blue"}, WorkingDir: "/bin",
		Healthcheck: &v1.HealthConfig{Test: []string{"CMD-SHELL", check}, Interval: time.Hour}})
	a.check(err)
	ref, err := name.ParseReference(a.name + tag)
	a.check(err)
	a.check(remote.Write(ref, img, remote.WithTransport(&http.Transport{DialContext: a.node.DialContext})))
}

func TestSupervision_Long(t *testing.T) {
	Require(t)
	t.Parallel()
	shell, err := os.ReadFile("/bin/sh")
	succeeded(t, err)
	a := newLayeredApp(t, map[string][]byte{"/bin/sh": shell})
	a.pushChecked(":well", `[ "$COLOUR" = blue ]`)
	a.pushChecked(":broken", "exit 1")
	exits := func(service, policy string, code int) string {
		const blocks = "health { disabled = true }\n update { steady = \"1m\" }\n run {\n command = [\"sh\", \"-c\", \"echo $COLOUR; exit %d\"]\n restart = %q\n}"
		return a.service(service, ":broken", "state {}\n"+fmt.Sprintf(blocks, code, policy))
	}
	runs := func(service string) int { return strings.Count(cli(t, a.node, "logs", service).Stdout, "blue") }
	web, others := a.service("web", ":well", `activates_after = ["once"]`), exits("once", "on-failure", 0)+exits("loop", "always", 0)
	deployed(t, a.deploy(web+others))
	says(t, cli(t, a.node, "exec", "web", "--", "sh", "-c", "echo $COLOUR $PWD"), 0, "blue /bin")

	says(t, a.deploy(a.service("web", ":broken", `run { start_deadline = "1s" }`)+others), ExitRolledBack, "not ready within 1s")
	says(t, a.deploy(web+others+exits("bad", "no", 3)), ExitRolledBack, "status 3")

	Await(t, "a third run", smokeTimeout, func() error {
		if runs("loop") < 3 {
			return errors.New("there are fewer")
		}
		return nil
	})
	deployed(t, cli(t, a.node, "snapshot", "once"))
	if n := runs("once"); n != 1 {
		t.Errorf("the service that was done has run %d times", n)
	}
	says(t, cli(t, a.node, "status"), 0, "done")
}
