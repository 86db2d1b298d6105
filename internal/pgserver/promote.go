package pgserver

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/engine"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	// replayAgain is how much WAL a promotion replays a second time, rather than promote the standby in place first.
	replayAgain = 32 << 20
	// promotionPatience is how long a promotion in place may replay nothing.
	promotionPatience = 10 * time.Second
)

// promotion ends the recovery at the end of the WAL in PGDATA, on a new timeline. No session gets in before that.
var promotion = Settings{"restore_command": "exit 1", "recovery_target_timeline": "latest", "recovery_min_apply_delay": "0", "hot_standby": "off"}

// CheckPromotion implements engine.Follower.
func (s Server) CheckPromotion(ctx context.Context) error {
	if _, err := s.LastCheckpoint(ctx); err != nil {
		return err
	}
	_, err := s.Lineage()
	return err
}

// beginPromotion ends the standby, if the data are a replica's. PostgreSQL removes its signal file before the new timeline is durable, so a crash
// could let it go on with the old one. A file of our own has the recovery repeated until the primary has answered.
func (m *Module) beginPromotion(ctx context.Context, s Server) error {
	if role, err := s.Role(); err != nil || role != engine.Replica && role != engine.Promoting {
		return err
	}
	if err := s.checkDemotion(); err != nil {
		return err
	}
	if err := s.WriteData(promotingFile, ""); err != nil {
		return err
	}
	s.promoteInPlace(ctx)
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := m.StopStandby(ctx, s.In); err != nil {
		return err
	}
	if s.Runs() {
		return nil
	}
	if err := s.signalRecovery(); err != nil {
		return err
	}
	if major, err := s.DataMajor(); err != nil || major == s.Major {
		return err
	} else if s, err = s.WithMajor(ctx, major); err != nil {
		return err
	}
	return s.RunPrivately(ctx, promotion, func(context.Context) error { return s.removeDurably(promotingFile) }) // ahead of a major upgrade
}

// checkDemotion fails unless the start was decided after the data last became a replica's.
func (s Server) checkDemotion() error {
	var demoted state.CommitRule
	text, err := os.ReadFile(s.Conf(demotedFile))
	if err == nil {
		_, err = fmt.Sscanf(string(text), ruleHeader, &demoted.Epoch, &demoted.Index)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist): // a snapshot has brought the data
	case err != nil:
		return fmt.Errorf("read %s: %w; remove that file if isonomia status shows this node as the primary", s.Conf(demotedFile), err)
	case s.In.Commits.OlderThan(demoted):
		return errors.New("this node does not start PostgreSQL as the primary, because the node has become a replica since it received that role; the node is waiting for its current role from the cluster")
	}
	return nil
}

// signalRecovery replaces the standby's signal file. With neither file, the server would go on writing the old timeline.
func (s Server) signalRecovery() error {
	if err := s.WriteData("recovery.signal", ""); err != nil {
		return err
	}
	return s.removeDurably(standbySignal)
}

// finishPromotion starts the primary on data that are Promoting.
func (m *Module) finishPromotion(ctx context.Context, s Server) error {
	if err := s.Launch(ctx, m.run, promotion); err != nil {
		return err
	}
	err := s.AwaitReady(ctx, m.run, func(ctx context.Context) error {
		if _, status := s.postmaster(); status != "ready" {
			return errors.New("the PostgreSQL server is replaying its WAL")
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
	replay, err := l.Replay(ctx)
	if err != nil || replay.Position < replay.Redo+replayAgain {
		return
	}
	ctx, giveUp := context.WithCancel(ctx)
	defer giveUp()
	standstill := time.AfterFunc(promotionPatience, giveUp)
	defer standstill.Stop()
	rows, err := l.Ask(ctx, "SELECT pg_promote(false), pg_last_wal_replay_lsn()")
	for began := time.Now(); err == nil && rows[0][0] == "true"; wait.For(ctx, pollPause(began)) {
		if position := parsePosition(rows[0][1]); position > replay.Position {
			replay.Position = position
			standstill.Reset(promotionPatience)
		}
		_ = l.endQueries(ctx) // the next question tells whether the standby answers
		rows, err = l.Ask(ctx, "SELECT pg_is_in_recovery(), pg_last_wal_replay_lsn()")
	}
}
