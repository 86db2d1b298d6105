//go:build linux

package testcluster

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// syslogCounterModel has a service on n2 that writes numbered lines, many of them in the same millisecond, and sends them to that node's port 5140.
const syslogCounterModel = `
service "counter" {
  type = "process"
  constraint { expression = node.name == "n2" }
  run {
    command     = ["/bin/sh", "-c", "test $KEY = good || exit 1; i=1; while :; do seq $i $((i+9)); i=$((i+10)); sleep 0.05; done"]
    env         = { KEY = secret.key }
    log_driver  = "syslog"
    log_options = { syslog-address = "tcp://127.0.0.1:5140", syslog-format = "rfc5424" }
    start_deadline = "3s"
  }
}
`

// idleModel creates the system, so that its logs can be followed.
const idleModel = `
service "idle" {
  type = "process"
  run { command = ["/bin/sleep", "1d"] }
}
`

// rsyslogModel has an rsyslog that prints what it receives.
const rsyslogModel = `
service "rsyslog" {
  type = "process"
  constraint { expression = node.name == "n2" }
  run {
    command = ["/usr/sbin/rsyslogd", "-n", "-i", "NONE", "-f", "${self.files}/conf"]
    files = { conf = <<-E
      module(load="imptcp")
      input(type="imptcp" address="127.0.0.1" port="5140")
      template(name="t" type="string" string="%structured-data% %msg%\n")
      if $inputname == "imptcp" then action(type="ompipe" pipe="/dev/stdout" template="t")
      E
    }
  }
}
`

// countsFromOne returns an error unless the lines are the numbers from 1 to at least least, each after the prefix.
func countsFromOne(lines []string, prefix string, least int) error {
	for i, line := range lines {
		if line != prefix+strconv.Itoa(i+1) {
			return fmt.Errorf("line %d is %q", i+1, line)
		}
	}
	if len(lines) < least {
		return fmt.Errorf("only %d of %d lines", len(lines), least)
	}
	return nil
}

// TestLogsOutlastAnAgentAndAReceiver_Long reads a log in both ways while its agent is killed, and while its receiver does not exist yet.
func TestLogsOutlastAnAgentAndAReceiver_Long(t *testing.T) {
	testkit.NeedPrograms(t, "/usr/sbin/rsyslogd")
	c := real(t, 3)
	n, writer := c.Node(0), c.Node(1)
	setKey := func(value string, args ...string) Result {
		return cli(t, n, append([]string{"secret", "set", "key", "--file", writeModel(t, map[string]string{"value": value}, nil) + "/value"}, args...)...)
	}
	deployed(t, setKey("good"))
	deployed(t, cli(t, writer, "node", "allow", writer.Name, "--allow-upstream", "127.0.0.1:5140"))
	deployed(t, n.DeployDir(writeModel(t, map[string]string{"s.hcl": idleModel}, nil)))

	var mu sync.Mutex // guards followed and gaps
	var followed, gaps []string
	var follower sync.WaitGroup
	following, stop := context.WithCancel(t.Context())
	defer follower.Wait()
	defer stop()
	follower.Go(func() {
		for l, err := range n.API().Logs(following, api.LogQuery{Tail: -1, Follow: true, Gaps: true}) {
			mu.Lock()
			if err != nil {
				gaps = append(gaps, err.Error())
			} else if l.Gap != "" {
				gaps = append(gaps, l.Node+" "+l.Gap)
			} else if l.Service == "counter" && l.Stream == "stdout" {
				followed = append(followed, l.Text)
			}
			mu.Unlock()
		}
	})
	seen := 0
	awaitFollowed := func(more int, wantGaps string) {
		t.Helper()
		least := seen + more
		Await(t, "the followed log", smokeTimeout, func() error {
			mu.Lock()
			defer mu.Unlock()
			if seen = len(followed); !strings.HasSuffix(strings.Join(gaps, ", "), wantGaps) {
				return fmt.Errorf("the gaps are %q", gaps)
			}
			return countsFromOne(followed, "", least)
		})
	}
	deployed(t, n.DeployDir(writeModel(t, map[string]string{"s.hcl": idleModel + syslogCounterModel}, nil)))
	awaitFollowed(100, "")
	writer.KillAgent()
	awaitFollowed(0, "n2 begins")
	writer.Revive()
	awaitFollowed(100, "n2 begins, n2 ends")
	c.AwaitMembers(3)

	deployed(t, n.DeployDir(writeModel(t, map[string]string{"s.hcl": idleModel + syslogCounterModel + rsyslogModel}, nil)))
	Await(t, "the lines at rsyslog", smokeTimeout, func() error {
		var lines []string
		for l := range n.API().Logs(t.Context(), api.LogQuery{Service: "rsyslog", Tail: -1}) {
			if l.Stream == "stdout" {
				lines = append(lines, l.Text)
			}
		}
		return countsFromOne(lines[:min(len(lines), seen)], `[isonomia@32473 project="default" service="counter" node="n2"] `, seen)
	})

	deployed(t, cli(t, n, "run", "counter", "--", "/bin/echo", "from a one-off command"))
	Await(t, "the command's output at rsyslog", smokeTimeout, func() error {
		for l := range n.API().Logs(t.Context(), api.LogQuery{Service: "rsyslog", Tail: -1, Grep: "from a one-off command"}) {
			if strings.Contains(l.Text, `service="counter"`) {
				return nil
			}
		}
		return errors.New("it has not arrived")
	})

	if r := setKey("bad", "--wait"); r.Code == 0 || !strings.Contains(r.Stderr, "counter fails with the new value") {
		t.Errorf("a value with which the service fails: %+v", r)
	}
	if r := setKey("good", "--wait"); r.Code != 0 || !strings.Contains(r.Stdout, "restarted with the new value: counter") {
		t.Errorf("a good value: %+v", r)
	}
}
