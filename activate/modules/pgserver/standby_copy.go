package pgserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
	"github.com/isonomia-mesh/isonomia/activate/modules/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/wait"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// copyStallTimeout is how long a clone or a rewind may make no progress. It is long because each starts with a checkpoint or a scan of the WAL.
const copyStallTimeout = 5 * time.Minute

// Release stops any server on the data, and marks the data as garbage in case the replica is later removed. The commit rule must come from a cluster
// State in which another node is the primary.
func (s Standby) Release(ctx context.Context, rule state.CommitRule) error {
	hurried := s.In
	hurried.Spec.Grace = time.Second // stop quickly, because a former primary has already had time to shut down, and may hang
	if err := s.m.stopOtherInstances(ctx, hurried); err != nil {
		return err
	}
	if s.Runs() {
		return fmt.Errorf("a PostgreSQL server that Isonomia did not start runs in %s: stop that server", s.Data())
	}
	if err := s.m.Deactivate(s.In); err != nil {
		return s.explainDiskFull(err)
	}
	if err := s.m.Made(s.In); err != nil {
		return s.explainDiskFull(err)
	}
	return s.explainDiskFull(s.recordDemotion(rule))
}

// DropCopy deletes the files of an interrupted clone or rewind. No other work on the data may be running.
func (l Layout) DropCopy() error { return statedir.Remove(string(l.stagingLayout())) }

// baseBackupConninfo returns the connection string for pg_basebackup and pg_rewind, whose sessions are idle while they work on the disk. It disables JIT,
// because compiling pg_rewind's file query takes far longer than running it.
func (s Standby) baseBackupConninfo(from engine.Source) string {
	return fmt.Sprintf("%s options='%s -c jit=off -c wal_sender_timeout=%.0fs'", s.primaryConninfo(from.Upstream, from.Lineage), pglocal.Unhurried(s.Major), copyStallTimeout.Seconds())
}

// Clone replaces the data with a base backup of the primary. Call Release first.
func (s Standby) Clone(ctx context.Context, from engine.Source) error {
	return s.explainDiskFull(s.Replace(func(fresh Server) error {
		return s.runCopyFromPrimary(ctx, fresh, from, "pg_basebackup", "--pgdata="+fresh.Data(), "--dbname="+s.baseBackupConninfo(from),
			"--slot="+ReplicaName(from.Lineage, from.Node), "--wal-method=stream", "--checkpoint=fast", "--no-manifest", "--no-password")
	}))
}

// Rewind takes the data back to where the primary's timeline diverged from it. Call Release first. It moves the data aside while it works, so a
// failure or a crash leaves no data rather than damaged data.
func (s Standby) Rewind(ctx context.Context, from engine.Source) error {
	return s.explainDiskFull(s.Replace(func(fresh Server) error {
		if err := s.moveDataDirTo(fresh.Layout); err != nil {
			return err
		}
		if err := fresh.shutDownCleanly(ctx); err != nil {
			return err
		}
		err := s.runCopyFromPrimary(ctx, fresh, from, "pg_rewind", "--target-pgdata="+fresh.Data(), "--source-server="+s.baseBackupConninfo(from), "--no-ensure-shutdown")
		if err != nil {
			return err
		}
		return fresh.checkRewoundDataHasWAL(ctx)
	}))
}

func (l Layout) moveDataDirTo(to Layout) error {
	if err := os.Remove(to.Data()); err != nil {
		return err
	}
	if err := os.Rename(l.Data(), to.Data()); err != nil {
		return err
	}
	return durable.SyncDir(string(l))
}

// checkRewoundDataHasWAL fails if the rewound data lacks WAL that it needs to become consistent. pg_rewind does not report WAL that the primary has deleted.
func (s Server) checkRewoundDataHasWAL(ctx context.Context) error {
	var from string
	label, err := s.readSmallFile("backup_label") // the file is missing if pg_rewind saw nothing to do, although the data has diverged
	if err == nil {
		_, err = fmt.Sscanf(label, "START WAL LOCATION: %s", &from)
	}
	fields, controlErr := s.readControlData(ctx)
	timeline, timelineErr := s.Timeline()
	history, historyErr := s.readSmallFile(filepath.Join(walDir, walSegment{timeline: timeline}.historyFile()))
	if err := cmp.Or(err, controlErr, timelineErr, historyErr); err != nil {
		return err
	}
	forks, end := parseTimelineEndPositions(history), parseLSN(fields["Latest checkpoint's REDO location"])
	for number := uint64(parseLSN(from)) / segmentSize; number < uint64(end)/segmentSize; number++ { // later segments need no check, because the replication slot keeps them on the primary
		g := walSegment{timeline, number}
		for earlier, fork := range forks {
			if number < uint64(fork)/segmentSize {
				g.timeline = min(g.timeline, earlier)
			}
		}
		if _, err := os.Lstat(filepath.Join(s.Data(), walDir, g.String())); err != nil {
			return fmt.Errorf("%w: the primary has already removed WAL segment %s", engine.ErrGap, g)
		}
	}
	return nil
}

// shutDownCleanly runs crash recovery on a former primary. pg_rewind could do that, but its checkpoint would delete WAL that it then needs.
func (s Server) shutDownCleanly(ctx context.Context) error {
	role, err := s.Role()
	last, lastErr := s.LastCheckpoint(ctx)
	if err = cmp.Or(err, lastErr); err != nil || role == engine.Replica || last.Shutdown {
		return err
	}
	return s.RunPrivately(ctx, Settings{"archive_mode": "off", "wal_keep_size": "1TB"}, func(context.Context) error { return nil })
}

// runCopyFromPrimary fills fresh by pg_basebackup or pg_rewind, run under the keeper (process supervisor) so that its traffic uses the proxy.
func (s Standby) runCopyFromPrimary(ctx context.Context, fresh Server, from engine.Source, program string, args ...string) error {
	fresh.In.Spec.Grace = time.Second
	in := fresh.Process()
	in.Spec.Command, in.Spec.Args = []string{s.programPath(program)}, append(args, "--progress", "--no-sync")
	err := s.m.copies.Launch(ctx, in)
	if err == nil {
		err = s.awaitCopyFromPrimary(ctx, from.Progress)
	}
	if err = cmp.Or(err, s.m.copies.Stop(context.WithoutCancel(ctx), in)); err != nil {
		return fmt.Errorf("%s: %w", program, err)
	}
	if lineage, err := fresh.Lineage(); err != nil || lineage != from.Lineage {
		return errors.Join(errors.New("the primary's data was replaced while this replica was copying it, so the copy cannot be used"), err)
	}
	return fresh.convertDataToReplica()
}

func (s Standby) awaitCopyFromPrimary(ctx context.Context, progress func(done, total int64)) error {
	began := time.Now()
	for advanced, most := began, int64(0); time.Since(advanced) < copyStallTimeout; wait.For(ctx, growingPollInterval(began)) {
		r, launched, err := s.m.copies.Launched(ctx, s.In)
		output, outputErr := s.m.copies.Output(ctx, s.In)
		output = slices.DeleteFunc(output, func(line string) bool {
			var done, total int64
			_, err := fmt.Sscanf(line, "%d/%d kB", &done, &total)
			if err == nil && done > most {
				advanced, most = time.Now(), done
				progress(done<<10, total<<10)
			}
			return err == nil
		})
		switch err = cmp.Or(ctx.Err(), err, outputErr); {
		case err != nil:
			return err
		case !launched:
			return errors.New("copying the primary's data to this replica was interrupted, because the node's process supervisor (the keeper) exited")
		case r.Exit == nil:
		case r.Exit.Status() == 0:
			return nil
		default:
			return fmt.Errorf("%v: %s", r.Exit, strings.Join(output, "; "))
		}
	}
	return fmt.Errorf("no progress for %v", copyStallTimeout)
}
