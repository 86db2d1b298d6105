package dysnomia

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// TestRestoreIsJudgedByContent restores two snapshots in turn with modules that name and fill them in different ways.
func TestRestoreIsJudgedByContent(t *testing.T) {
	t.Parallel()
	const revision = `$(cat "$notesDir/revision")`
	for title, tc := range map[string]struct {
		name, header string // of a snapshot, as words of the shell
		seesIdle     bool   // whether a restore that does nothing can be told
	}{
		"revisions begin anew":     {revision, "none", true},
		"the dump has a revision":  {revision, revision, true},
		"always the same name":     {"latest", "none", true},
		"always another name":      {"$(date +%s%N)", "none", true},
		"a hash without the date":  {"${hash:0:64}", "$(date +%s%N)", true},
		"the dump has the seconds": {"latest", "$(date +%s)", false},
	} {
		t.Run(title, func(t *testing.T) {
			t.Parallel()
			in, file := subject(t, nil)
			script := strings.NewReplacer("${hash:0:64}", tc.name,
				"ln -s", "echo "+tc.header+` > "$snapshots/$hash/header"; ln -s`,
				"last=", `echo 1 > "$notesDir/revision"; last=`).Replace(notes)
			m, ctx := New(t.TempDir()), t.Context()
			testkit.Check(t, os.WriteFile(filepath.Join(in.Package, "libexec/dysnomia/notes"), []byte(script), 0o755), m.Create(ctx, in))
			snapshots := map[string]activate.Payload{}
			for day, number := range map[string]string{"monday": "5", "friday": "9"} {
				err := errors.Join(os.WriteFile(file, []byte(day), 0o644), os.WriteFile(filepath.Join(filepath.Dir(file), "revision"), []byte(number), 0o644))
				if err == nil {
					snapshots[day], err = m.Dump(ctx, in, t.TempDir(), true)
				}
				testkit.Check(t, err)
			}
			for _, day := range []string{"monday", "friday", "friday"} {
				if err := m.Load(ctx, in, snapshots[day]); err != nil {
					t.Fatalf("restore %s: %v", day, err)
				}
				contains(t, file, day)
			}
			if !tc.seesIdle {
				return
			}
			in.Settings["lazy"] = "1"
			if err := m.Load(ctx, in, snapshots["monday"]); err == nil || !strings.Contains(err.Error(), "has restored nothing") {
				t.Errorf("a restore that does nothing: %v", err)
			}
		})
	}
}
