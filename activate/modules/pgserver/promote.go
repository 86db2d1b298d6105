package pgserver

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	// maxPromotionReplayBytes is the most WAL, in bytes, that a promotion replays again. With more, the standby is first promoted while it runs.
	maxPromotionReplayBytes = 32 << 20
	// promotionStallTimeout is how long the promotion of a running standby may make no progress.
	promotionStallTimeout = 10 * time.Second
)

// promotionSettings make recovery end with the WAL in PGDATA and start a new timeline. No session is admitted before that.
var promotionSettings = Settings{"restore_command": "exit 1", "recovery_target_timeline": "latest", "recovery_min_apply_delay": "0", "hot_standby": "off"}

// CheckPromotion implements engine.Follower.
func (s Server) CheckPromotion(ctx context.Context) error {
	if _, err := s.LastCheckpoint(ctx); err != nil {
		return err
	}
	_, err := s.Lineage()
	return err
}

// beginPromotion stops the standby, if the data is a replica's, and prepares its start as the primary. PostgreSQL removes its signal file before the
// new timeline is durable, so after a crash it could continue the old one. promotionMarkerFile therefore repeats the recovery until the primary has
// answered.
func (m *Module) beginPromotion(ctx context.Context, s Server) error {
	if role, err := s.Role(); err != nil || role != engine.Replica && role != engine.Promoting {
		return err
	}
	if err := s.checkNotDemotedSinceDecision(); err != nil {
		return err
	}
	if err := s.WriteData(promotionMarkerFile, ""); err != nil {
		return err
	}
	s.promoteRunningStandby(ctx)
	if err := ctx.Err(); err != nil {
		return err
	}
	if err := m.StopStandby(ctx, s.In); err != nil {
		return err
	}
	if s.Runs() {
		return nil
	}
	if err := s.writeRecoverySignalFile(); err != nil {
		return err
	}
	if major, err := s.DataMajor(); err != nil || major == s.Major {
		return err
	} else if s, err = s.WithMajor(ctx, major); err != nil {
		return err
	}
	return s.RunPrivately(ctx, promotionSettings, func(context.Context) error { return s.removeDurably(promotionMarkerFile) }) // finish the promotion with the old version, before a major upgrade
}

// checkNotDemotedSinceDecision fails if the data was demoted to a replica's after the cluster decided on this start as the primary.
func (s Server) checkNotDemotedSinceDecision() error {
	var demoted state.CommitRule
	text, err := os.ReadFile(s.Conf(demotionRecordFile))
	if err == nil {
		_, err = fmt.Sscanf(string(text), commitRuleHeaderFormat, &demoted.Epoch, &demoted.Index)
	}
	switch {
	case errors.Is(err, fs.ErrNotExist): // the data came from a snapshot, and was never demoted
	case err != nil:
		return fmt.Errorf("read %s: %w; remove that file if isonomia status shows this node as the primary", s.Conf(demotionRecordFile), err)
	case s.In.Commits.OlderThan(demoted):
		return errors.New("this node does not start PostgreSQL as the primary, because the node has become a replica since it received that role; the node is waiting for its current role from the cluster")
	}
	return nil
}

// writeRecoverySignalFile replaces standby.signal with recovery.signal. With neither file, the server would keep writing to the old timeline.
func (s Server) writeRecoverySignalFile() error {
	if err := s.WriteData("recovery.signal", ""); err != nil {
		return err
	}
	return s.removeDurably(standbySignalFile)
}

// finishPromotion starts the primary on data whose role is Promoting, and then ends that role.
func (m *Module) finishPromotion(ctx context.Context, s Server) error {
	if err := s.Launch(ctx, m.run, promotionSettings); err != nil {
		return err
	}
	err := s.AwaitReady(ctx, m.run, func(ctx context.Context) error {
		if _, status := s.postmasterStatus(); status != "ready" {
			return errors.New("the PostgreSQL server is replaying its WAL")
		}
		return s.Reload(ctx) // reload, because a server that an earlier agent launched may have outdated synchronous replication settings
	})
	if err != nil {
		return err
	}
	return s.removeDurably(promotionMarkerFile)
}

// promoteRunningStandby promotes the running standby, to avoid replaying all WAL since the last checkpoint at the next start. A standby cannot write a
// checkpoint, but a promoted server does when it shuts down. A failure only loses that time.
func (l Layout) promoteRunningStandby(ctx context.Context) {
	replay, err := l.Replay(ctx)
	if err != nil || replay.Position < replay.Redo+maxPromotionReplayBytes {
		return
	}
	ctx, giveUp := context.WithCancel(ctx)
	defer giveUp()
	standstill := time.AfterFunc(promotionStallTimeout, giveUp)
	defer standstill.Stop()
	rows, err := l.Ask(ctx, "SELECT pg_promote(false), pg_last_wal_replay_lsn()")
	for began := time.Now(); err == nil && rows[0][0] == "true"; wait.For(ctx, growingPollInterval(began)) {
		if position := parseLSN(rows[0][1]); position > replay.Position {
			replay.Position = position
			standstill.Reset(promotionStallTimeout)
		}
		_ = l.terminateClientSessions(ctx) // ignore the error; the next query shows whether the standby still answers
		rows, err = l.Ask(ctx, "SELECT pg_is_in_recovery(), pg_last_wal_replay_lsn()")
	}
}
