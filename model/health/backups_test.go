package health

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestBackupProblems(t *testing.T) {
	t.Parallel()
	failing := map[state.RemoteTask]state.TaskRecord{state.TaskBackup: {Failure: state.RemoteFailure{Cause: state.CauseFull, Message: "over quota"}}}
	readOnly := func(why state.ReadOnlyReason) state.Remote {
		return state.Remote{ReadOnly: why, Tasks: failing}
	}
	const hourly = `every = "1h"`
	for name, test := range map[string]struct {
		policy string
		remote state.Remote
		after  time.Duration
		want   Code
		says   string
	}{
		"a little late":     {policy: hourly, after: 2 * time.Hour},
		"old, in silence":   {policy: hourly, after: 3 * time.Hour, want: BackupTooOld, says: "warning backup remote far has no copy of db newer than"},
		"neglected":         {policy: hourly, after: 26*time.Hour + 30*time.Minute, want: BackupTooOld, says: "critical backup remote far has no copy"},
		"daily":             {after: 26 * time.Hour},
		"opted out":         {policy: hourly + "\noffsite = false", after: 3 * time.Hour},
		"no backup at all":  {policy: "offsite = false", after: 28 * time.Hour, want: BackupTooOld, says: "no backup newer than"},
		"failing":           {remote: state.Remote{Tasks: failing}, want: BackupFailing, says: "over quota isonomia backup prune --remote far"},
		"old, with a cause": {policy: hourly, remote: state.Remote{Tasks: failing}, after: 3 * time.Hour, want: BackupFailing + BackupTooOld, says: "UTC: over quota"},
		"damaged":           {remote: state.Remote{Damage: state.RemoteFailure{Cause: state.CauseLost}}, want: RemoteDamaged, says: "prune --damaged"},
		"recovered":         {remote: readOnly(state.ReadOnlyRecovered), after: 99 * time.Hour, want: RemoteReadOnly, says: "set far --writable"},
		"meant to be read":  {remote: readOnly(state.ReadOnlyChosen), after: 99 * time.Hour},
		"a manager removed": {remote: state.Remote{RemoteConfig: state.RemoteConfig{LoginCA: "former"}}, want: RemoteLoginExposed, says: "set far --login"},
	} {
		s, r := newScene(t, modeltest.Service("db", "state {\n"+test.policy+"\n}")), test.remote
		r.Name, r.Since, r.Last.At = "far", modeltest.Epoch, modeltest.Epoch
		s.S.Remotes = s.S.Remotes.Set(r.Name, r)
		s.S.Offsite = s.S.Offsite.Set(state.OffsiteKey(r.Name, s.Instance("db").CustodyKey()), state.OffsiteCopy{ID: "old", Taken: modeltest.Epoch})
		s.seen.Now, s.seen.Systems = modeltest.Epoch.Add(test.after), map[string]Wanted{"default": {}}
		s.AddSnapshot("db", state.Snapshot{ID: "new", At: s.seen.Now})
		got, text := Code(""), ""
		for _, p := range Problems(s.S, s.seen) {
			got, text = got+p.Code, text+fmt.Sprintln(p.Severity, p.Message, p.Hint)
		}
		if got != test.want || !strings.Contains(text, test.says) {
			t.Errorf("%s: %q, not %q with %q:\n%s", name, got, test.want, test.says, text)
		}
	}
}

func TestLastWritesOfAStoppedServiceAreMissed(t *testing.T) {
	t.Parallel()
	s := newScene(t, modeltest.Service("db", `state { every = "1h" }`))
	s.AddSnapshot("db", state.Snapshot{ID: "old", At: modeltest.Epoch})
	r, remote := s.Instance("db"), state.Remote{Name: "far"}
	r.Halted, r.Phase, r.At = "ann", state.Stopped, modeltest.Epoch.Add(9*time.Hour)
	s.S.Remotes = s.S.Remotes.Set(remote.Name, remote)
	limit, ok := (&problemChecker{s: s.S}).backupDeadline(&r, remote, state.OffsiteCopy{ID: "old", Taken: modeltest.Epoch})
	if !ok || limit.Sub(r.At) != time.Hour+minBackupUploadTime {
		t.Errorf("they are missed %v after the stop (%v)", limit.Sub(r.At), ok)
	}
}

func TestHintGivesUpNoLastCopy(t *testing.T) {
	t.Parallel()
	s := newScene(t, modeltest.Service("db", "state {}"))
	snap := s.AddSnapshot("db", state.Snapshot{ID: "old", At: modeltest.Epoch})
	snap.Holders, snap.Remote = nil, "far"
	s.S.Snapshots = s.S.Snapshots.Set(snap.Key(), snap)
	s.S.Remotes = s.S.Remotes.Set("far", state.Remote{Name: "far", Damage: state.RemoteFailure{Cause: state.CauseLost}})
	if got := fmt.Sprint(Problems(s.S, s.seen)); !strings.Contains(got, "prune --damaged --remote far --dry-run") {
		t.Error(got)
	}
}
