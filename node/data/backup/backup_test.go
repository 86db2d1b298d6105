package backup

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

func (s *site) wantSnapshots(want string) {
	s.t.Helper()
	b, _ := s.newest(s.key)
	var got []string
	for _, snap := range b.Snapshots {
		got = append(got, fmt.Sprint(snap.Service, snap.Generation))
	}
	if strings.Join(got, " ") != want {
		s.t.Errorf("the newest backup has %v, not %s", got, want)
	}
}

func (s *site) wantNoBackupFor(d time.Duration) {
	s.t.Helper()
	last := s.far().Last
	if pass(d); s.far().Last != last {
		s.t.Errorf("a backup with nothing new: %+v", s.far())
	}
}

func TestBackupsFollowChanges(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		s.wantNoBackupFor(time.Hour)
		s.snapshot("a")
		pass(time.Minute)
		s.wantSnapshots("a2 b1")
		s.change(func(c *modeltest.Cluster) { c.Judge(c.S.ServiceSnapshots("default", "a")[0], state.VerdictVerified) })
		pass(time.Minute)
		s.wantSnapshots("a2 a1 b1")

		s.change(func(c *modeltest.Cluster) { c.Run(modeltest.Service("b", "state { offsite = false }")) })
		pass(10 * time.Second)
		s.wantSnapshots("a3 a1") // undeployed, so it got a final snapshot
		s.change(func(c *modeltest.Cluster) {
			c.Must(state.SetSecret{System: "default", Name: "word", Version: state.SecretVersion{Number: 1}})
		})
		pass(10 * time.Second)
		if _, then := s.newest(s.key); then.Secrets.Len() != 1 {
			t.Error("the secret is not backed up")
		}

		began := time.Now()
		pass(25 * time.Hour)
		for _, task := range []state.RemoteTask{state.TaskBackup, state.TaskPrune, state.TaskCheck} {
			if last := s.far().Tasks[task]; !last.At.After(began) || last.Failure.Cause != "" {
				t.Errorf("the daily %s: %+v", task, last)
			}
		}
	})
}

func TestUnreadableStateStopsNoOther(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		s.change(func(c *modeltest.Cluster) {
			c.S.Snapshots = c.S.Snapshots.Delete(c.S.ServiceSnapshots("default", "a")[0].Key())
			c.AddSnapshot("a", state.Snapshot{ID: strings.Repeat("ab", 32), At: time.Now()})
		})
		s.snapshot("b")
		s.do(state.TaskBackup, "lacks snapshot 2 of default/a")
		s.wantSnapshots("a1 b2")
		s.wantNoBackupFor(time.Minute)
		s.snapshot("a")
		pass(time.Minute)
		s.wantSnapshots("a3 b2")
		if failure := Describe(&state.State{}, s.far()).Failure; failure != "" {
			t.Error(failure)
		}
	})
}

func TestClosedChainIsSentLate(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		var closed state.Snapshot
		readable := s.State().ServiceSnapshots("default", "a")[0].ID
		s.change(func(c *modeltest.Cluster) {
			closed = c.AddSnapshot("a", state.Snapshot{ID: strings.Repeat("ab", 32), At: time.Now(), Archive: state.Archive{Chain: "closed"}})
			c.AddSnapshot("a", state.Snapshot{ID: readable, At: time.Now(), Archive: state.Archive{Chain: "open"}})
		})
		s.do(state.TaskBackup, "lacks snapshot 2 of default/a")
		s.wantSnapshots("a3 b1")
		closed.ID = readable
		s.change(func(c *modeltest.Cluster) { c.S.Snapshots = c.S.Snapshots.Set(closed.Key(), closed) })
		s.do(state.TaskBackup, "")
		s.wantSnapshots("a3 a2 b1")
	})
}

func TestBackupFollowsAChainThatGrowsMeanwhile(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		readable := s.State().ServiceSnapshots("default", "a")[0].ID
		step := state.Snapshot{ID: strings.Repeat("ab", 32), At: time.Now(), Archive: state.Archive{Chain: "open", Routine: true}}
		var superseded state.Snapshot
		grow := sync.OnceFunc(func() {
			s.change(func(c *modeltest.Cluster) {
				c.S.Snapshots = c.S.Snapshots.Delete(superseded.Key())
				step.ID = readable
				c.AddSnapshot("a", step)
			})
		})
		s.cfg.Sources = func([]string) []snapshotstore.Source { // the backup has chosen its snapshots by now
			grow()
			return nil
		}
		s.change(func(c *modeltest.Cluster) { superseded = c.AddSnapshot("a", step) })
		s.do(state.TaskBackup, "")
		s.wantSnapshots("a3 b1")
	})
}

func TestRemoteHasOneWriter(t *testing.T) {
	onSite(t, func(t *testing.T, first *site) {
		second, yes, no := newSite(t, first.dir), true, false
		if _, err := second.Add(t.Context(), api.RemoteRequest{Name: "far", URL: first.dir}); api.CodeOf(err) != api.CodeConflict {
			t.Fatalf("a second writer: %v", err)
		}
		_, err := second.Add(t.Context(), api.RemoteRequest{Name: "far", URL: first.dir, ReadOnly: &yes, RecoveryKey: first.key})
		must(t, err)
		second.do(state.TaskReadData, "")
		second.do(state.TaskBackup, "read-only")
		first.do(state.TaskBackup, "")

		_, err = second.Set(t.Context(), api.RemoteRequest{Name: "far", ReadOnly: &no})
		must(t, err)
		second.do(state.TaskBackup, "default/a: it has no snapshot yet")
		second.wantSnapshots("") // it does not pass the other's data off as its own
		first.do(state.TaskPrune, "another cluster has taken it over")

		if _, err := first.Set(t.Context(), api.RemoteRequest{Name: "far", ReadOnly: &no}); err == nil {
			t.Fatal("it was taken back without the keys of the newest backup")
		}
		_, err = first.Set(t.Context(), api.RemoteRequest{Name: "far", ReadOnly: &no, RecoveryKey: second.key})
		must(t, err)
		first.do(state.TaskReadData, "")
		second.do(state.TaskBackup, "another cluster has taken it over")
	})
}

func TestFormerLeaderCommitsAndDeletesNothing(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		s.do(state.TaskBackup, "")
		former := &remoteWorker{Manager: s.Manager, remote: s.far(), cluster: s.State().Cluster, claim: s.far().Claim - 1}
		former.remote.Keep = time.Second
		for _, task := range []state.RemoteTask{state.TaskBackup, state.TaskPrune} {
			_, err := former.runTask(t.Context(), s.State(), task, api.PruneRequest{}, nil)
			if list, _ := s.List(t.Context(), "far"); !errors.Is(err, errClaimEnded) || len(list) != 2 {
				t.Errorf("%s: %v; %d backups", task, err, len(list))
			}
		}
	})
}

func TestFormerKeysOpenNoNewBackup(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		oldKey, last := s.key, s.far().Last.ID
		s.newRecoveryKey()
		pass(10 * time.Second)
		if b, _ := s.newest(oldKey); b.ID != last || s.far().Last.ID == last {
			t.Errorf("the old recovery key opens %s, the newest being %s", b.ID, s.far().Last.ID)
		}

		managers, _ := s.ManagersKeys(s.State().Cluster)
		removed, err := Open(t.Context(), s.far().RemoteConfig, managers)
		must(t, err)
		defer removed.Close()
		s.change(func(c *modeltest.Cluster) { c.S.Cluster.CA = []byte("next") })
		pass(10 * time.Second)
		if _, skipped, _ := removed.Newest(t.Context()); len(skipped) != 1 {
			t.Errorf("closed to a removed manager: %v", skipped)
		}
		s.wantSnapshots("a1 b1")
	})
}

func TestEmptiedRemoteIsNotRefilledInSilence(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		must(t, os.RemoveAll(s.dir))
		must(t, os.MkdirAll(filepath.Join(s.dir, "lost+found"), 0o700))
		s.do(state.TaskBackup, "set far --writable")
		_, err := s.Set(t.Context(), api.RemoteRequest{Name: "far", ReadOnly: new(bool)})
		must(t, err)
		s.do(state.TaskBackup, "")
		s.do(state.TaskReadData, "")
	})
}

// Whatever is damaged, the newest backup is whole again unasked, and at most the hint is needed to end the problem.
func TestDamageHeals(t *testing.T) {
	t.Parallel()
	for _, kind := range []string{"packs", "index", "backups"} {
		t.Run(kind, func(t *testing.T) {
			onSite(t, func(t *testing.T, s *site) {
				must(t, filepath.WalkDir(s.dir, func(path string, _ os.DirEntry, _ error) error {
					content, err := os.ReadFile(path)
					if err != nil || !strings.HasPrefix(path, filepath.Join(s.dir, kind)) {
						return nil
					}
					content[len(content)/2] ^= 1
					return errors.Join(os.Remove(path), os.WriteFile(path, content, 0o600))
				}))
				s.do(state.TaskCheck, kind)
				pass(time.Minute)
				s.wantSnapshots("a1 b1")
				s.wantNoBackupFor(time.Hour)
				if s.far().Damage.Cause == state.CauseLost {
					s.do(state.TaskPruneDamaged, "")
					pass(time.Minute)
				}
				if r := Describe(&state.State{}, s.far()); r.Damage+r.Failure != "" {
					t.Errorf("%+v", r)
				}
			})
		})
	}
}

func TestBadRemotesAreRefused(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		other, yes, decade := t.TempDir(), true, 87600*time.Hour
		for want, req := range map[string]api.RemoteRequest{
			"name for a backup remote": {Name: "sftp://me:password@host/", URL: other},
			"remote far already":       {Name: "twice", URL: s.dir + "/"},
			"URL":                      {Name: "x"},
			"--keep":                   {Name: "x", URL: other, Keep: new(time.Duration)},
			"--lock":                   {Name: "x", URL: other, Lock: &decade},
			"JSON object":              {Name: "x", URL: other, Login: []byte(`"password"`)},
			"--recovery-key-file":      {Name: "x", URL: other, ReadOnly: &yes},
		} {
			if _, err := s.Add(t.Context(), req); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "password") {
				t.Errorf("want %q, got %v", want, err)
			}
		}
	})
}

func TestNoRemoteIsSealedForARemovedManager(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		s.change(func(c *modeltest.Cluster) { c.S.Cluster.Exposed = state.ExposedAuthority })
		_, added := s.Add(t.Context(), api.RemoteRequest{Name: "near", URL: t.TempDir()})
		_, set := s.Set(t.Context(), api.RemoteRequest{Name: "far", Login: []byte("{}")})
		if api.CodeOf(added) != api.CodeNoQuorum || api.CodeOf(set) != api.CodeNoQuorum {
			t.Errorf("add: %v; set: %v", added, set)
		}
	})
}

func TestOnlyManagersReadTheLoginOfARemote(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		stored := s.far().RemoteConfig
		managers, _ := s.ManagersKeys(s.State().Cluster)
		_, err := decryptCredentials(stored, managers)
		must(t, err)
		_, err = decryptCredentials(stored, [][]byte{[]byte(strings.Repeat("x", managersKeySize))})
		if !errors.Is(err, errCredentialsLost) || strings.Contains(string(stored.Secret), `"login"`) {
			t.Errorf("the login and the keys are readable without the managers' key: %q, %v", stored.Secret, err)
		}
	})
}

func TestNoBackupsUntilTheRecoveryKeyIsSaved(t *testing.T) {
	onSite(t, func(t *testing.T, first *site) {
		second, empty, readOnly := newSite(t, first.dir), t.TempDir(), true
		second.change(func(c *modeltest.Cluster) { c.S.Cluster.Recovery.Confirmed = time.Time{} })
		_, err := second.Add(t.Context(), api.RemoteRequest{Name: "far", URL: first.dir, ReadOnly: &readOnly, RecoveryKey: first.key})
		must(t, err)
		_, added := second.Add(t.Context(), api.RemoteRequest{Name: "near", URL: empty})
		_, takenOver := second.Set(t.Context(), api.RemoteRequest{Name: "far", ReadOnly: new(bool), DisplaceWriter: true})
		for _, err := range []error{added, takenOver} {
			if api.CodeOf(err) != api.CodeConflict || !strings.Contains(err.Error(), "recovery key") {
				t.Errorf("got %v, want a refusal", err)
			}
		}
		if written, _ := os.ReadDir(empty); len(written) > 0 || second.State().Remotes.Has("near") || second.far().Writable() {
			t.Errorf("a refusal has changed something: %v", written)
		}
		first.do(state.TaskBackup, "")
	})
}

func TestScheduledBackupHasUndeployedDataOrFails(t *testing.T) {
	onSite(t, func(t *testing.T, s *site) {
		s.unreadable.Store(true)
		s.change(func(c *modeltest.Cluster) { c.Run(modeltest.Service("a", "state {}")) })
		pass(time.Minute)
		if failure := s.far().Tasks[state.TaskBackup].Failure; failure.Cause != state.CauseSource || !strings.Contains(failure.Message, "default/b") {
			t.Errorf("the failure is %+v", failure)
		}
		s.unreadable.Store(false)
		pass(time.Minute)
		b, _ := s.newest(s.key)
		if got, failure := b.SnapshotsOf("default/b/process"), s.far().Tasks[state.TaskBackup].Failure; got[0].Generation != 2 || failure.Cause != "" {
			t.Errorf("the backup has %+v, and the failure is %+v", got, failure)
		}
		s.change(func(c *modeltest.Cluster) { c.Down("n1") })
		s.do(state.TaskBackup, "the latest data of default/a: node n1 is down")
	})
}
