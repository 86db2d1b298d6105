package pgserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// replayAgain is how much WAL a promotion replays a second time, rather than promote the standby in place first.
const replayAgain = 32 << 20

// promotion ends the recovery at the end of the WAL in PGDATA, on a new timeline. No session gets in before that.
var promotion = Settings{"restore_command": "exit 1", "recovery_target_timeline": "latest", "recovery_min_apply_delay": "0", "hot_standby": "off"}

// beginPromotion ends the standby, if the data are a replica's. PostgreSQL removes its signal file before the new timeline is durable, so a crash
// could let it go on with the old one. A file of our own has the recovery repeated until the primary has answered.
func (m *Module) beginPromotion(ctx context.Context, s Server) error {
	if role, err := s.Role(); err != nil || role != Replica && role != Promoting {
		return err
	}
	var demoted state.CommitRule
	text, _ := os.ReadFile(s.Conf(demotedFile)) // absent from data that a snapshot has brought
	if _, err := fmt.Sscanf(string(text), ruleHeader, &demoted.Epoch, &demoted.Index); err == nil && s.In.Commits.OlderThan(demoted) {
		return errors.New("this node has become a replica since, and waits to hear from the cluster")
	}
	if err := s.WriteData(promotingFile, ""); err != nil {
		return err
	}
	s.promoteInPlace(ctx)
	if err := cmp.Or(ctx.Err(), m.StopStandby(ctx, s.In)); err != nil {
		return err
	}
	if s.Runs() {
		return nil
	}
	if err := cmp.Or(s.WriteData("recovery.signal", ""), s.removeDurably(standbySignal)); err != nil {
		return err
	}
	if major, err := s.DataMajor(); err != nil || major == s.Major {
		return err
	} else if s, err = s.WithMajor(ctx, major); err != nil {
		return err
	}
	return s.RunPrivately(ctx, promotion, func(context.Context) error { return s.removeDurably(promotingFile) }) // ahead of a major upgrade
}

// finishPromotion starts the primary on data that are Promoting.
func (m *Module) finishPromotion(ctx context.Context, s Server) error {
	if err := s.Launch(ctx, m.run, promotion); err != nil {
		return err
	}
	err := s.AwaitReady(ctx, m.run, func(ctx context.Context) error {
		if _, status := s.postmaster(); status != "ready" {
			return errors.New("the server replays its WAL")
		}
		return s.Reload(ctx) // one that an earlier agent has launched may have an older rule
	})
	if err != nil {
		return err
	}
	return s.removeDurably(promotingFile)
}

// promoteInPlace saves the time for replaying all WAL since the last checkpoint: a standby cannot write one, but a promoted
// server does when it shuts down. A failure costs only that time.
func (l Layout) promoteInPlace(ctx context.Context) {
	if r, err := l.Replay(ctx); err != nil || r.Position < r.Redo+replayAgain {
		return
	}
	rows, err := l.Ask(ctx, "SELECT pg_promote(false)")
	for began := time.Now(); err == nil && rows[0][0] == "true"; wait.For(ctx, pollPause(began)) {
		rows, err = l.Ask(ctx, "SELECT pg_is_in_recovery()")
	}
}
