package agent

import (
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
)

func TestTakeOverWaitsForAReplicaThatIsNotSaved(t *testing.T) {
	t.Parallel()
	c := modeltest.NewReplicated(t, "replicas = 1")
	server := c.Instance("pg")
	c.S.Custody = c.S.Custody.Set(server.CustodyKey(), state.Custody{Timeline: "new", Attempt: state.Attempt{Timeline: "new"}})
	const dir = "state/default/pg@postgresql"
	for name, x := range map[string]struct {
		files []string
		want  error
	}{
		"there are no data":         {},
		"they cannot be looked for": {[]string{dir}, syscall.ENOTDIR},
		"they cannot be saved":      {[]string{dir + "/live/PG_VERSION", "stage"}, syscall.ENOTDIR},
	} {
		cfg := Config{Dir: t.TempDir(), Node: server.Node, States: data.New(data.Config{}), Log: slog.New(slog.DiscardHandler)}
		for _, file := range x.files {
			path := filepath.Join(cfg.Dir, file)
			if err := errors.Join(os.MkdirAll(filepath.Dir(path), 0o700), os.WriteFile(path, nil, 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		if err := New(cfg).saveOldCopyBeforeRestore(t.Context(), c.S, server, state.Snapshot{}); !errors.Is(err, x.want) {
			t.Errorf("%s: %v, want %v", name, err, x.want)
		}
	}
}

func TestModulesHaveTheAbilitiesOfTheirTypes(t *testing.T) {
	t.Parallel()
	all := openModules(paths(t.TempDir()), nil, nil, slog.New(slog.DiscardHandler))
	for _, m := range all {
		_, replicates := m.Module.(activate.Replicator)
		replicates = replicates || m.typ == types.Mirror // the kernel does, under a loop of its own
		_, archives := m.Module.(activate.Archiver)
		_, carries := m.Module.(activate.Carrier)
		typ := types.Of(m.typ)
		_, listed := modulesWith[activate.CarriedLister](all)[typ.Carries]
		if replicates != typ.Replicates || archives != typ.Archives || carries != (typ.Carries != "") || carries != listed {
			t.Errorf("the module %s does not fit its line in model/types", m.typ)
		}
		if needsRecord := archives || carries || typ.ReadPort; needsRecord && !replicates {
			t.Errorf("%s must replicate: chains, carried states and read ports go by State.Replication", m.typ)
		}
	}
}
