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
	"github.com/isonomia-mesh/isonomia/internal/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	// reloadMark is a setting with a new value in each reload. A session that sees it has the rest of that file, too.
	reloadMark = "isonomia.reload"
	// reloadPatience is how long a server may refuse sessions after a reload. The new settings may be why, and shut out all clients.
	reloadPatience = 3 * time.Second
)

// Reload implements activate.Reloader. Settings that PostgreSQL refuses to read do not reach the server.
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
	role := Settings{reloadMark: rand.Text()}
	if s.beganAsPromotion() {
		maps.Copy(role, promotion) // only a restart could take them back
	}
	if err := s.WriteConfig(role); err != nil {
		return s.explainFull(err)
	}
	if err := s.Reread(); err != nil { // it needs no session, which the last settings may have made impossible
		return err
	}
	return s.awaitReload(ctx, role[reloadMark])
}

func (l Layout) beganAsPromotion() bool {
	text, _ := os.ReadFile(l.Conf(configFile)) // a missing one is written anew
	return strings.Contains(string(text), "\n"+Settings{"hot_standby": promotion["hot_standby"]}.String())
}

// awaitReload waits until new sessions have the configuration with a mark.
func (s Server) awaitReload(ctx context.Context, mark string) error {
	ctx, cancel := context.WithTimeout(ctx, s.In.Spec.ReadyWithin())
	defer cancel()
	for began, admitted := time.Now(), time.Now(); ; wait.For(ctx, pollPause(began)) {
		rows, err := s.Ask(ctx, "SELECT current_setting($1, true) IS NOT DISTINCT FROM $2", reloadMark, mark)
		switch {
		case err == nil && rows[0][0] == "true":
			return nil
		case err == nil:
			admitted, err = time.Now(), errors.New("the old settings are still in effect: see the service's log")
		case pglocal.IsBusy(err):
			admitted = time.Now()
		}
		if ctx.Err() != nil || time.Since(admitted) > reloadPatience {
			return fmt.Errorf("the PostgreSQL server does not answer with its new settings: %w", err)
		}
	}
}
