package pgserver

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"os"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	// reloadMarkerSetting gets a new value in each reload. A session that sees that value has the rest of the new configuration too.
	reloadMarkerSetting = "isonomia.reload"
	// reloadRefusalTimeout is how long a server may refuse sessions after a reload. The new settings may be the cause, and lock out all clients.
	reloadRefusalTimeout = 3 * time.Second
)

// Reload implements activate.Reloader. It validates the settings first, so invalid ones never reach the running server.
func (m *Module) Reload(ctx context.Context, in activate.Instance) error {
	s, err := Open(ctx, in)
	if err == nil {
		err = s.reloadSettings(ctx)
	}
	if err != nil {
		return fmt.Errorf("postgresql %q: %w", in.Service, err)
	}
	return nil
}

func (s Server) reloadSettings(ctx context.Context) error {
	if err := s.checkSettings(ctx); err != nil {
		return err
	}
	role := Settings{reloadMarkerSetting: rand.Text()}
	if s.wasStartedByPromotion() {
		maps.Copy(role, promotionSettings) // keep the settings of the promotion, because only a restart can change them
	}
	if err := s.WriteConfig(role); err != nil {
		return s.explainDiskFull(err)
	}
	if err := s.Reread(); err != nil { // reload by signal, because the previous settings may have made it impossible to open a session
		return err
	}
	return s.awaitReload(ctx, role[reloadMarkerSetting])
}

func (l Layout) wasStartedByPromotion() bool {
	text, _ := os.ReadFile(l.Conf(configFile)) // the error is ignored, because a missing configuration file is written again anyway
	return strings.Contains(string(text), "\n"+Settings{"hot_standby": promotionSettings["hot_standby"]}.String())
}

// awaitReload waits until new sessions see the given value of reloadMarkerSetting.
func (s Server) awaitReload(ctx context.Context, mark string) error {
	ctx, cancel := context.WithTimeout(ctx, s.In.Spec.ReadyWithin())
	defer cancel()
	for began, admitted := time.Now(), time.Now(); ; wait.For(ctx, growingPollInterval(began)) {
		rows, err := s.Ask(ctx, "SELECT current_setting($1, true) IS NOT DISTINCT FROM $2", reloadMarkerSetting, mark)
		switch {
		case err == nil && rows[0][0] == "true":
			return nil
		case err == nil:
			admitted, err = time.Now(), errors.New("the old settings are still in effect: see the service's log")
		case pglocal.IsBusy(err):
			admitted = time.Now()
		}
		if ctx.Err() != nil || time.Since(admitted) > reloadRefusalTimeout {
			return fmt.Errorf("the PostgreSQL server does not answer with its new settings: %w", err)
		}
	}
}
