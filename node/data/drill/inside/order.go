package inside

import (
	"errors"
	"path/filepath"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/plan/inventory"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/agent/data"
	"github.com/isonomia-mesh/isonomia/node/data/drill"
	"github.com/isonomia-mesh/isonomia/snapshotstore"
)

// Input is what the sandbox process of a drill reads, as JSON, from its standard input.
type Input struct {
	drill.Order
	Dir      string // the drill's data directory
	Allowed  rights.Allowed
	StandIns map[string]map[string]string // connection settings of the temporary database servers, by ServerKey
}

// Judge turns the error of a restore drill into the drill's verdict, such as passed or failed.
func Judge(err error) (_ state.DrillVerdict, reason string) {
	switch {
	case err == nil:
		return state.DrillPassed, ""
	case data.Hindered(err):
		return state.DrillUntried, strings.ReplaceAll(err.Error(), activate.ErrUntried.Error()+": ", "")
	}
	return state.DrillFailed, err.Error()
}

// Settings returns the settings of a service in a restore drill, with its secrets filled in.
func Settings(m drill.Member) map[string]string {
	return activate.Instance{Settings: m.Spec.Spec.Settings}.WithSecrets("", m.Secrets).Settings
}

// ServerKey identifies the database server of an instance. All databases on one server have the same key.
func ServerKey(r state.InstanceSpec) string { return r.Node + " " + inventory.ServerOf(r).Name() }

// OpenStore opens the snapshot store in a drill's data directory, with the encryption keys from the order.
func OpenStore(dir string, o drill.Order) (*snapshotstore.Store, error) {
	store, err := snapshotstore.Open(filepath.Join(dir, "store"), snapshotstore.Options{})
	if err != nil {
		return nil, activate.Untried(err)
	}
	if key := o.Cluster.StoreKey; len(key) == 32 {
		store.UseKeys([32]byte(key))
	}
	for _, m := range o.Members {
		if err := store.UseStateKeys(m.Keys...); err != nil {
			return nil, errors.Join(err, store.Close())
		}
	}
	return store, nil
}
