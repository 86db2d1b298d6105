package testcluster

import (
	"encoding/json"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// A laptop and a CI job log in to a cluster of one node. They keep their way in when it is cut off, dies and is replaced.
func TestLaptop_Long(t *testing.T) {
	Require(t)
	t.Parallel()
	c := New(t, 5)
	first, fourth, laptop := c.Node(0), c.Node(3), c.Node(4)
	first.Start()
	const prelude = "set -e; PATH=" + binDir + ":$PATH; export HOME=/run/ann; mkdir -p $HOME; cd; "
	sh := func(line string) Result { return laptop.Exec(t.Context(), "/bin/sh", "-c", prelude+line) }
	logIn := func(name, flags string, rights ...string) Result {
		var invited api.TokenCreated
		Await(t, "an invitation", smokeTimeout, func() error {
			return first.Query(t.Context(), &invited, append([]string{"people", "invite", name}, rights...)...)
		})
		succeeded(t, laptop.WriteEtc(name, invited.Token))
		return sh(fmt.Sprintf("isonomia login %s@%s --token-file %s/%[1]s %[4]s", name, first.Bind(), etcDir, flags))
	}
	deployed(t, logIn("ann", "", "--role", "admin"))
	says(t, logIn("ci", "--context ci", "--system", "shop"), ExitDone, "isonomia context use default")
	deployed(t, sh(`isonomia context rename default prod; isonomia context use prod
		cp -a .config/isonomia/contexts/prod idle; cp -a .config/isonomia/contexts/ci job; mount --bind -o ro job job`))
	const job = "isonomia status --node job --system shop"

	c.Node(1).Start()
	c.Node(2).Start()
	c.AwaitVoters(3)
	deployed(t, sh(job))
	says(t, sh("cat >services.hcl <<'END'\n"+numberedLinesModel+"END\nisonomia deploy --yes"), ExitDone, "Context prod.")
	says(t, sh("isonomia abort --context prod"), ExitFailed, "isonomia --context prod rollback")
	c.Shape(first, c.Node(2), Path{RoundTrip: 200 * time.Millisecond}) // lines are written between the tail and the stream
	logs, err := laptop.Spawn(nil, "/bin/sh", "-c", prelude+"exec isonomia logs -f --tail -1 counter")
	succeeded(t, err)
	defer logs.Stop()
	awaitCounting(t, logs)

	c.Cut(first, c.Node(1))
	c.Cut(first, c.Node(2))
	awaitCounting(t, logs)
	Await(t, "the job", smokeTimeout, func() error { return sh(job).Failure() })
	first.PowerOff()
	deployed(t, sh(job))
	says(t, sh("ISONOMIA_MANAGERS="+c.Node(1).Bind()+" isonomia status --node idle"), ExitDone, "counter")

	fourth.Start()
	deployed(t, sh("isonomia remove --yes n1"))
	c.AwaitVoters(3)
	var asked struct{ Node api.Version }
	Await(t, "the laptop's manager", smokeTimeout, func() error {
		if r := sh("isonomia version --json"); json.Unmarshal([]byte(r.Stdout), &asked) != nil || asked.Node.Node == "" {
			return fmt.Errorf("%+v", r)
		}
		return nil
	})
	deployed(t, sh("isonomia remove --yes "+asked.Node.Node)) // no node removes itself
	c.NodeNamed(asked.Node.Node).AwaitExit(smokeTimeout)
	if known := sh("isonomia context list | grep prod").Stdout; !strings.Contains(known, "current") || strings.Count(known, ":7878") != 2 {
		t.Errorf("two managers are left, and the login has: %s", known)
	}
}

const numberedLinesModel = `service "counter" {
  type = "process"
  run { command = ["sh", "-c", "i=0; while sleep 0.1; do echo count $i.; i=$((i+1)); done"] }
}
distribution {
  pin = { counter = ["n3"] }
}
`

// awaitCounting waits for more lines than can be under way, and checks that none is missing or repeated.
func awaitCounting(t *testing.T, logs *Task) {
	t.Helper()
	counted := func() [][]string { return regexp.MustCompile(`count (\d+)\.`).FindAllStringSubmatch(logs.Output(), -1) }
	want := len(counted()) + 20
	Await(t, "more lines", smokeTimeout, func() error {
		if len(counted()) < want {
			return fmt.Errorf("logs printed:\n%s", logs.Output())
		}
		return nil
	})
	for i, line := range counted() {
		if line[1] != strconv.Itoa(i) {
			t.Fatalf("line %d is %s:\n%s", i, line[1], logs.Output())
		}
	}
}
