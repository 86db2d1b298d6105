package events

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func openAudit(t *testing.T, path string) *Log {
	t.Helper()
	l, err := OpenAudit(path)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(l.Close)
	return l
}

func entry(second int, by, operation, message string, outcome api.AuditOutcome) api.Event {
	e := api.Event{At: event(second).At, Kind: api.EventAudit, By: by, Operation: operation, Message: message, Outcome: outcome, From: fmt.Sprint("10.0.0.1:", second)}
	if outcome != api.AuditDone {
		e.Count, e.First = 1, e.At
	}
	return e
}

func TestRepeatsAreFolded(t *testing.T) {
	t.Parallel()
	path := filepath.Join(t.TempDir(), "audit")
	l := openAudit(t, path)
	accepted := entry(0, "ann", "deploy", "accepted", api.AuditAccepted)
	accepted.Count = 0
	l.Add(accepted)
	for i := range 30 {
		l.Add(entry(2*i+1, "bob", "streamLogs", "logs", api.AuditRefused))
		l.Add(entry(2*i+2, "bob", "getStatus", "status", api.AuditRefused))
	}
	l.Add(entry(61, "eve", "getStatus", "status", api.AuditRefused))
	l.Add(entry(62, "ann", "setSecret", "set", api.AuditDone))
	l.Add(entry(63, "ann", "setSecret", "set", api.AuditDone))
	accepted.At, accepted.Message = event(64).At, "deployed"
	l.Add(accepted)
	l.Add(entry(64+int(foldGap/time.Second), "bob", "getStatus", "status", api.AuditRefused))
	for _, l := range []*Log{l, openAudit(t, path)} {
		var got []string
		all, _ := l.Tail(100)
		for _, e := range all {
			got = append(got, fmt.Sprint(e.By, " ", e.Message, " ", e.Count))
		}
		if text := strings.Join(got, ", "); text != "bob logs 30, bob status 30, eve status 1, ann set 0, ann set 0, ann deployed 0, bob status 1" || !all[0].First.Equal(event(1).At) {
			t.Errorf("%s; the first is of %v", text, all[0].First)
		}
	}
}

// An earlier release has left two files. Then one user sends many times as much as the log can hold, each request different, with ever new tokens.
func TestNobodyCanFlushTheAuditLog(t *testing.T) {
	t.Parallel()
	const former = `{"at":"2025-01-0%dT00:00:00Z","node":"n1","kind":"audit","message":"%s","by":"%s"}` + "\n"
	for _, outcome := range []api.AuditOutcome{api.AuditRefused, api.AuditFailed, api.AuditDone} {
		path := filepath.Join(t.TempDir(), "audit")
		older := fmt.Sprintf(former, 1, "older: done", "ann")
		write(t, path+".1", older)
		write(t, path, older+fmt.Sprintf(former, 2, "old: refused: no", "bob")) // with a line twice, as a crash in the first rewrite leaves it
		l := openAudit(t, path)
		l.Add(entry(1, "ann", "setSecret", "set", api.AuditDone))
		l.Add(entry(2, "ann", "setSecret", "mistyped", api.AuditFailed))
		l.Add(entry(3, "eve", "revealSecret", "revealed", api.AuditDone))
		l.Add(entry(4, "eve", "removeNode", "tried", api.AuditRefused))
		padding := strings.Repeat("x", 2000)
		const flood = 2 * auditFileSize / 2000
		for i := range flood {
			e := entry(5+i, fmt.Sprint("token:t", i), "setSecret", fmt.Sprint(i, padding), outcome)
			e.Owner = "eve"
			l.Add(e)
		}
		for _, l := range []*Log{l, openAudit(t, path)} {
			if got := messages(l, flood); !strings.HasPrefix(got, "older: done old: refused: no set mistyped revealed tried ") || !strings.HasSuffix(got, fmt.Sprint(flood-1, padding)) {
				t.Errorf("after a flood of %s requests, the log begins with %.100q", outcome, got)
			}
		}
		files, _ := filepath.Glob(path + "*")
		if st, err := os.Stat(path); err != nil || st.Size() > auditFileSize || len(files) != 1 || len(l.recent) > flood/2 {
			t.Errorf("%v, %v; %d entries in %v", st, err, len(l.recent), files)
		}
	}
}
