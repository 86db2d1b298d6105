package pgserver

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// TestReloadableSettings_Long compares the planner's list with each version that it was made from.
func TestReloadableSettings_Long(t *testing.T) {
	t.Parallel()
	for name, programs := range map[string]func(testing.TB) string{
		"installed": func(testing.TB) string { return "" },
		"17":        func(t testing.TB) string { return filepath.Join(testkit.PostgreSQL17(t), "bin") },
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t)
			r.in.Settings[types.PostgreSQLPrograms.String()] = programs(t)
			r.must(r.start())
			rows, err := r.layout().Ask(t.Context(), "SELECT name, context FROM pg_settings")
			r.must(err)
			for _, row := range rows {
				want := row[1] == "postmaster" || row[1] == "internal" || strings.HasPrefix(row[0], "ssl")
				if restarts := len(types.NeedRestart(map[string]string{row[0]: ""})) > 0; restarts != want {
					t.Errorf("%s has the context %s, and restarts: %t", row[0], row[1], restarts)
				}
			}
		})
	}
}

// TestReload_Long changes the settings of a primary and of its standby, which is then promoted.
func TestReload_Long(t *testing.T) {
	a, ctx := newRig(t), t.Context()
	b := a.other("b")
	reload := func(r *rig, settings Settings) error {
		r.in.Settings = settings
		return r.Reload(ctx, r.in)
	}
	a.must(a.start())
	session, err := a.layout().Connect(ctx)
	a.must(err)
	defer session.Close()
	a.must(reload(a, Settings{"work_mem": "7MB"}))
	a.refused(reload(a, Settings{"work_mem": "lots", "jit": "off"}), `invalid value for parameter "work_mem"`)
	a.want("postgres", "SELECT setting FROM pg_file_settings WHERE name = 'work_mem'", "7MB")
	a.want("postgres", "SHOW work_mem", "7MB")
	a.refused(reload(a, Settings{"session_preload_libraries": "absent"}), `"absent"`)
	a.must(reload(a, nil), session.Exec(ctx, "SELECT 1"))
	a.want("postgres", "SHOW work_mem", "4MB")

	a.must(b.copyFrom(a, Standby.Clone))
	follow := func(settings Settings, secret, want string) (pid int) {
		t.Helper()
		b.in.Settings = settings
		s, err := b.Standby(ctx, b.in.WithSecrets("", map[string][]byte{"size": []byte(secret)}))
		b.must(err)
		if !wait.Retry(ctx, time.Minute, 20*time.Millisecond, func() bool {
			_, err := s.Follow(ctx, b.wayTo(a))
			b.must(err)
			rows, err := s.Ask(ctx, "SHOW work_mem")
			return err == nil && rows[0][0] == want
		}) {
			t.Fatalf("the standby does not get %s", want)
		}
		pid, _ = s.postmasterStatus()
		return pid
	}
	first := follow(Settings{"work_mem": "1MB"}, "", "1MB")
	b.must(os.Remove(b.layout().Conf(launchFile))) // as an earlier release has left it
	if follow(Settings{"work_mem": "1MB"}, "", "1MB") != first || follow(Settings{"work_mem": "2MB"}, "", "2MB") != first {
		t.Error("the standby has restarted")
	}
	secret := Settings{"work_mem": state.SecretPlaceholder("size")}
	if second := follow(secret, "3MB", "3MB"); second == first || follow(secret, "5MB", "5MB") == second {
		t.Error("the standby has reloaded a secret, and so logged it")
	}

	b.in.Settings = nil
	b.must(b.start(), reload(b, Settings{"work_mem": "6MB"}))
	b.want("postgres", "SHOW work_mem", "6MB")
	b.want("postgres", "SELECT count(*) FROM pg_settings WHERE pending_restart", "0")
}
