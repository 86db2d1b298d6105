package olddata

import (
	"context"
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
)

// failingStore fails each ordinary dump.
type failingStore struct{ dump, raw error }

func (s failingStore) Dump(context.Context, *state.State, data.Target, data.Users) (data.Dumped, error) {
	return data.Dumped{}, s.dump
}

func (s failingStore) DumpUnhurried(context.Context, *state.State, data.Target) (data.Dumped, error) {
	return data.Dumped{}, s.dump
}

func (s failingStore) DumpRaw(context.Context, *state.State, data.Target, func(activate.Instance) (activate.Payload, error)) (data.Dumped, error) {
	return data.Dumped{Snapshot: state.Snapshot{ID: "raw"}}, s.raw
}

// plainModule checks no content, as that of a process or of a database on a server.
type plainModule struct{ activate.Stateful }

func (plainModule) Stop(context.Context, activate.Instance) error { return nil }

// checkingModule refuses to dump damaged files, as that of SQLite.
type checkingModule struct{ plainModule }

func (checkingModule) Missing(activate.Instance) (string, error) { return "", nil }

func (checkingModule) Raw(in activate.Instance) (activate.Payload, error) {
	return activate.Payload{Dir: in.StateDir}, nil
}

type outcome string

const (
	savedRaw outcome = "saved as raw files"
	isGone   outcome = "gone"
	damaged  outcome = "an error that allows giving the copy up"
	kept     outcome = "an error that keeps the copy"
)

func TestAllOccasionsAgreeOnDamagedCopies(t *testing.T) {
	t.Parallel()
	corrupt, lost := data.DumpError{Err: errors.New("malformed")}, data.DumpError{Err: &activate.LostError{}}
	withFiles, empty := t.TempDir(), t.TempDir()
	testkit.Check(t, os.WriteFile(filepath.Join(withFiles, "rest"), nil, 0o600))
	for name, c := range map[string]struct {
		typ, dir string
		module   activate.Stateful
		store    failingStore
		want     outcome
	}{
		"corrupt files":               {types.SQLite, withFiles, checkingModule{}, failingStore{dump: corrupt}, savedRaw},
		"corrupt files, a full disk":  {types.SQLite, withFiles, checkingModule{}, failingStore{corrupt, syscall.ENOSPC}, kept},
		"sound files, a full disk":    {types.SQLite, withFiles, checkingModule{}, failingStore{dump: data.DumpError{Err: syscall.ENOSPC}}, kept},
		"the main file is lost":       {types.SQLite, withFiles, checkingModule{}, failingStore{dump: lost}, savedRaw},
		"all files are lost":          {types.SQLite, empty, checkingModule{}, failingStore{dump: lost}, isGone},
		"a program's bad sector":      {types.Process, withFiles, plainModule{}, failingStore{dump: syscall.EIO}, savedRaw},
		"a program's files are lost":  {types.Process, empty, plainModule{}, failingStore{dump: lost}, isGone},
		"a corrupt database":          {types.MySQL, "", plainModule{}, failingStore{dump: corrupt}, damaged},
		"a database that was dropped": {types.MySQL, "", plainModule{}, failingStore{dump: lost}, isGone},
	} {
		for _, occasion := range []Occasion{Awaited, InBackground, Detached} {
			target := data.Target{Module: c.module, Instance: activate.Instance{Type: c.typ, StateDir: c.dir}}
			d, err := Saver{Store: c.store}.Save(t.Context(), &state.State{}, target, occasion)
			got := isGone
			switch {
			case IsDamage(err):
				got = damaged
			case err != nil:
				got = kept
			case d.Snapshot.Stray && d.Damage != "":
				got = savedRaw
			}
			if got != c.want {
				t.Errorf("%s, on occasion %d: %s (%v), want %s", name, occasion, got, err, c.want)
			}
		}
	}
}
