package keeper

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/isonomia-mesh/isonomia/activate/keeper/logs"
	"github.com/isonomia-mesh/isonomia/internal/durable"
)

// logLimitsFile, in the data directory, holds the log limits (logs.Allowance) as JSON unless they are the defaults. A file outlives the keeper, and
// unlike a new request it does not confuse an older keeper.
const logLimitsFile = "keeper.allowance"

// SetAllowance sets the rate and size limits of all service logs of the keeper in dir, including those of running services. The keeper reads the
// limits when it starts, and when a client connects.
func SetAllowance(dir string, a logs.Allowance) error {
	if have, err := readLogLimits(dir); err == nil && have == a {
		return nil
	}
	path := filepath.Join(dir, logLimitsFile)
	if a == (logs.Allowance{}) {
		return os.Remove(path)
	}
	text, err := json.Marshal(a)
	if err != nil {
		return err
	}
	return durable.WriteFile(path, text, 0o600)
}

func readLogLimits(dir string) (a logs.Allowance, err error) {
	text, err := os.ReadFile(filepath.Join(dir, logLimitsFile))
	if errors.Is(err, fs.ErrNotExist) {
		return a, nil
	}
	if err == nil {
		err = json.Unmarshal(text, &a)
	}
	return a, errors.Join(err, a.Check())
}

// loadLogLimits applies the log rate and size limits that SetAllowance has written.
func (k *keeper) loadLogLimits() {
	a, err := readLogLimits(k.home.dir)
	if err != nil {
		k.log.Warn("cannot read the new limits for service logs; the previous limits still apply", "err", err)
		return
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	if a != k.allowance {
		k.allowance = a
		for _, l := range k.logs {
			l.allow(a)
		}
	}
}
