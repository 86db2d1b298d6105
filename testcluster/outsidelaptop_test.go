//go:build linux

package testcluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	lookPause    = time.Second
	lookPatience = 20 * time.Second
	ownerHome    = "ann" // in the laptop's etcDir
)

// ownerLaptop is a machine without an agent. It has the projects of both applications, and a login.
type ownerLaptop struct {
	*outsideRecorder
	t       *testing.T
	machine *Node
}

func (l *ownerLaptop) file(name string) string {
	return filepath.Join(l.machine.machine.etc, ownerHome, name)
}

// edit replaces what a regular expression matches in a file.
func (l *ownerLaptop) edit(name, pattern, replacement string) {
	l.t.Helper()
	text, err := os.ReadFile(l.file(name))
	succeeded(l.t, err)
	old := regexp.MustCompile(pattern)
	if !old.Match(text) {
		l.t.Fatalf("%s has no %s", name, pattern)
	}
	succeeded(l.t, os.WriteFile(l.file(name), old.ReplaceAll(text, []byte(replacement)), 0))
}

// shell runs a line that the journal need not know.
func (l *ownerLaptop) shell(ctx context.Context, line string) Result {
	return l.machine.Exec(ctx, "/bin/sh", "-ec", "PATH="+binDir+":$PATH; export HOME="+filepath.Join(etcDir, ownerHome)+"; cd; "+line)
}

// query decodes the answer of a command.
func (l *ownerLaptop) query(ctx context.Context, answer any, command string) error {
	ctx, cancel := context.WithTimeout(ctx, lookPatience)
	defer cancel()
	r := l.shell(ctx, "exec isonomia "+command+" --json")
	if r.Code != ExitDone {
		return errors.Join(fmt.Errorf("exit code %d: %s", r.Code, strings.Join(strings.Fields(r.Stdout+r.Stderr), " ")), r.Err)
	}
	return json.Unmarshal([]byte(r.Stdout), answer)
}

// enter runs a command, and returns its entry in the journal. It repeats one that is told to wait for another change.
func (l *ownerLaptop) enter(c ownerCommand) ownerCommand {
	var index int
	l.record(func(j *outsideJournal) {
		c.period, c.code, index = period{j.now, notYet}, -1, len(j.commands)
		j.commands = append(j.commands, c)
	})
	ctx, cancel := context.WithTimeout(l.t.Context(), deployTimeout)
	defer cancel()
	var r Result
	Poll(smokeTimeout, func() error {
		if r = l.shell(ctx, c.line); strings.Contains(r.Stderr, "being changed at the moment") {
			return r.Failure()
		}
		return nil
	})
	l.record(func(j *outsideJournal) {
		c.to, c.code, c.output = j.now, r.Code, r.Stdout+r.Stderr
		j.commands[index] = c
	})
	return c
}

// run is enter for a command that shall succeed. The rules decide whether it had to.
func (l *ownerLaptop) run(format string, args ...any) ownerCommand {
	return l.enter(ownerCommand{line: fmt.Sprintf(format, args...)})
}

// insist is run for a command without which the test cannot go on.
func (l *ownerLaptop) insist(format string, args ...any) ownerCommand {
	l.t.Helper()
	c := l.run(format, args...)
	if c.code != ExitDone {
		l.t.Fatalf("`%s` ended with %d:\n%s", c.line, c.code, c.output)
	}
	return c
}

// keepLooking asks for the status until ctx ends.
func (l *ownerLaptop) keepLooking(ctx context.Context) {
	repeatEvery(ctx, lookPause, func() {
		var all api.Overview
		look := statusLook{from: l.now()}
		if err := l.query(ctx, &all, "status --all"); err != nil {
			look.failure = err.Error()
		}
		look.problems = slices.DeleteFunc(all.Problems, func(p api.Problem) bool { return p.Severity == api.SeverityInfo })
		look.pending = unfinishedIn(all)
		if ctx.Err() == nil {
			l.record(func(j *outsideJournal) { look.to = j.now; j.looks = append(j.looks, look) })
		}
	})
}

// unfinishedIn names what a careful owner awaits before the next step.
func unfinishedIn(all api.Overview) string {
	for _, s := range all.Systems {
		if !s.Settled {
			return s.System + " is not settled: " + phases(s)
		}
		for _, r := range s.Replicas {
			if r.Condition != api.ConditionReady {
				return fmt.Sprintf("the replica on %s is %s", r.Node, r.Status)
			}
		}
	}
	return ""
}

// pasteHints runs the hint of each problem that status has shown last.
func (l *ownerLaptop) pasteHints() {
	looks := l.read().looks
	if len(looks) == 0 {
		return
	}
	for _, p := range looks[len(looks)-1].problems {
		if p.Hint == "" {
			continue
		}
		if c := l.enter(ownerCommand{line: p.Hint, want: anyExit}); c.code != ExitDone && strings.Contains(c.output, "--yes") {
			l.enter(ownerCommand{line: p.Hint + " --yes", want: anyExit}) // on a terminal it would have asked
		}
	}
}
