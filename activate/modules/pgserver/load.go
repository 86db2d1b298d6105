package pgserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/dbserver"
	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
	"github.com/isonomia-mesh/isonomia/activate/modules/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/activate/runner"
)

// temporaryServerSettings are for a temporary server that no client can reach, and whose files are synced or deleted afterwards.
var temporaryServerSettings = Settings{"listen_addresses": "", "ssl": "off", "fsync": "off", "synchronous_commit": "local", "archive_mode": "off", "hot_standby": "off",
	"shared_buffers": "64MB", "huge_pages": "off", "autovacuum": "off", "max_logical_replication_workers": "0", "restart_after_crash": "off",
	"wal_recycle": "off", "log_checkpoints": "off", "lc_messages": "C", "dynamic_shared_memory_type": "mmap", "default_transaction_read_only": "off"}

// revokePrivilegesSQL removes the passwords and all server-wide privileges from the roles in imported data.
const revokePrivilegesSQL = `UPDATE pg_authid SET rolpassword = NULL;
UPDATE pg_authid SET rolsuper = false, rolcreaterole = false, rolcreatedb = false, rolreplication = false, rolbypassrls = false WHERE oid <> 10;
UPDATE pg_authid SET rolname = 'postgres', rolsuper = true, rolcanlogin = true WHERE oid = 10;
DELETE FROM pg_auth_members WHERE roleid < 16384 AND member >= 16384;
DELETE FROM pg_db_role_setting WHERE setrole = 10;
UPDATE pg_subscription SET subenabled = false;
`

// Load restores a snapshot into a staging directory, gives it a new lineage id, and swaps it with the current data.
func (m *Module) Load(ctx context.Context, in activate.Instance, p activate.Payload) error {
	if Layout(in.StateDir).Runs() {
		return fmt.Errorf("load the data of %q: a PostgreSQL server still runs on the data directory", in.Service)
	}
	s, err := Open(ctx, in)
	if err != nil {
		return activate.Untried(err)
	}
	if err = m.Made(in); err == nil {
		err = s.Replace(func(fresh Server) error {
			if s.isUninitializedVolume(p.Dir) {
				return m.runEntryPoint(ctx, fresh)
			}
			_, err := fresh.restoreSnapshot(ctx, p)
			return err
		})
	}
	if err != nil {
		return fmt.Errorf("load the data of %q: %w", in.Service, s.explainDiskFull(err))
	}
	return nil
}

// TestLoad implements activate.TestLoader. It also reads every page, and verifies its checksum.
func (m *Module) TestLoad(ctx context.Context, in activate.Instance, p activate.Payload, dir string) error {
	s, err := restoreToTemporaryServer(ctx, in, p, dir)
	if err != nil {
		return err
	}
	return runner.Run(ctx, s.Command("pg_checksums", "--check", "--pgdata="+s.Data()))
}

var _ activate.Carrier = (*Module)(nil)

// Sockets implements activate.Carrier.
func (m *Module) Sockets(stateDir string) string { return Layout(stateDir).Sockets() }

// ServePayload implements activate.Carrier.
func (m *Module) ServePayload(ctx context.Context, in activate.Instance, p activate.Payload, dir string, use func(ctx context.Context, sockets string) error) error {
	s, err := restoreToTemporaryServer(ctx, in, p, dir)
	if err != nil {
		return err
	}
	c := s.Command("postgres", s.postgresArguments()...)
	c.Isolated = true
	return dbserver.Serve(ctx, c, s.Ping, func(ctx context.Context) error { return use(ctx, s.Sockets()) })
}

func restoreToTemporaryServer(ctx context.Context, in activate.Instance, p activate.Payload, dir string) (Server, error) {
	in.StateDir = filepath.Join(dir, "server")
	s, err := Open(ctx, in)
	if err == nil {
		err = s.MakeDirs()
	}
	if err != nil {
		return s, activate.Untried(err)
	}
	return s.restoreSnapshot(ctx, p)
}

// restoreSnapshot recovers a snapshot into the empty PGDATA of s, and leaves the server shut down. The result has the programs of the data's version.
func (s Server) restoreSnapshot(ctx context.Context, p activate.Payload) (Server, error) {
	dir, err := s.findDataDir(p.Dir)
	if err == nil {
		err = s.moveIntoDataDir(dir)
	}
	if err != nil {
		return s, err
	}
	return s.recoverData(ctx, p.Facts == nil)
}

// recoverData runs recovery on the files in PGDATA. foreign means that they were not written by a server that Isonomia ran.
func (s Server) recoverData(ctx context.Context, foreign bool) (Server, error) {
	major, err := s.DataMajor()
	if err != nil {
		return s, fmt.Errorf("the snapshot is not a PostgreSQL data directory: %w", err)
	}
	if major > s.Major {
		return s, fmt.Errorf("%w: the snapshot is from PostgreSQL %d, but the server has version %d and cannot load data from a newer version", activate.ErrUntried, major, s.Major)
	}
	if s, err = s.WithMajor(ctx, major); err != nil {
		return s, activate.Untried(err)
	}
	r, err := s.planRecovery()
	if err != nil {
		return s, err
	}
	if foreign && s.image == nil {
		r.statements += revokePrivilegesSQL
	} else if foreign {
		r.statements += ensureSuperuserSQL
		if err := s.saveAlterSystemSettings(); err != nil {
			return s, err
		}
	}
	if err := s.runSingleUserRecovery(ctx, r); err != nil {
		return s, err
	}
	if err := s.finishRecovery(ctx); err != nil {
		return s, err
	}
	if err := s.WriteConfig(temporaryServerSettings); err != nil {
		return s, err
	}
	return s, s.NewLineage()
}

// moveIntoDataDir moves a snapshot's files to PGDATA, accessible only to the server's user. It rejects symlinks, which could reach host files.
func (s Server) moveIntoDataDir(dir string) error {
	if err := os.RemoveAll(s.Data()); err != nil {
		return err
	}
	if err := statedir.Take(dir, s.Data()); err != nil {
		return err
	}
	return filepath.WalkDir(s.Data(), func(path string, e fs.DirEntry, err error) error {
		mode := fs.FileMode(0o600)
		switch {
		case err != nil:
			return err
		case e.IsDir():
			mode = 0o700
		case !e.Type().IsRegular():
			return fmt.Errorf("%q in the snapshot is not a regular file; tablespaces are not supported", strings.TrimPrefix(path, s.Data()+"/"))
		}
		err = os.Chmod(path, mode)
		if _, isWAL := parseWALSegmentName(e.Name()); isWAL && err == nil {
			err = os.Truncate(path, segmentSize)
		}
		if s.Owner != nil && err == nil {
			err = os.Lchown(path, s.Owner.UID, s.Owner.GID)
		}
		return err
	})
}

// recoveryPlan holds the settings and SQL statements that turn a snapshot's files into the data of a primary.
type recoveryPlan struct {
	settings   Settings
	archive    bool   // whether to run archive recovery, which starts a new timeline and empties even cleanly shut down unlogged tables
	statements string // SQL to run after the recovery, one statement per line
}

// incompleteRecoveryMarker is printed if recovery stopped before the end of the snapshot's WAL, since PostgreSQL treats damaged WAL as its end.
const incompleteRecoveryMarker = "isonomia: fell short"

func (s Server) planRecovery() (r recoveryPlan, err error) {
	r.settings = maps.Clone(temporaryServerSettings)
	maps.Copy(r.settings, Settings{"restore_command": "false", "recovery_target_action": "promote", "exit_on_error": "on", "search_path": "pg_catalog"})
	for _, name := range pglocal.Timeouts(s.Major) {
		r.settings[name] = "0"
	}
	for _, name := range []string{"backup_label", standbySignalFile} {
		if _, err := os.Lstat(filepath.Join(s.Data(), name)); err == nil {
			r.archive = true
		}
	}
	name, err := s.readSmallFile(chainEndFile)
	if errors.Is(err, fs.ErrNotExist) {
		return r, nil
	}
	end, ok := parseWALSegmentName(name)
	if !ok || !r.archive {
		return r, errors.Join(fmt.Errorf("the PostgreSQL snapshot is damaged: its file backup_label is missing, or its file %s does not contain the name of the last WAL segment", chainEndFile), err)
	}
	r.settings["recovery_target_timeline"] = fmt.Sprint(end.timeline)
	text, err := s.readSmallFile(engine.TargetFile)
	if errors.Is(err, fs.ErrNotExist) {
		r.statements = fmt.Sprintf("SELECT '%s' WHERE pg_last_wal_replay_lsn() - '0/0' < %d;\n", incompleteRecoveryMarker, s.recoveryTargetPosition(end))
		return r, nil
	}
	at, badTime := time.Parse(time.RFC3339Nano, text)
	r.settings["recovery_target_time"] = at.UTC().Format("2006-01-02 15:04:05.000000+00")
	return r, cmp.Or(err, badTime)
}

// runSingleUserRecovery recovers the data in single-user mode, which opens no socket and ends with a clean shutdown.
func (s Server) runSingleUserRecovery(ctx context.Context, r recoveryPlan) error {
	err := s.removeDataFiles(pidFile, alterSystemFile, alterSystemFile+".tmp", standbySignalFile, promotionMarkerFile, "recovery.signal", "tablespace_map", "backup_manifest", "pg_replslot/*", chainEndFile, chainTailFile, engine.TargetFile)
	if r.archive && err == nil {
		err = s.WriteData("recovery.signal", "")
	}
	if err != nil {
		return err
	}
	if err := s.WriteConfig(r.settings); err != nil {
		return err
	}
	c := s.Command("postgres", append(append([]string{"--single"}, s.postgresArguments()...), "postgres")...)
	c.Isolated, c.Stdin = true, strings.NewReader(r.statements)
	said, err := runner.Output(ctx, c)
	if err == nil && strings.Contains(said, incompleteRecoveryMarker) {
		err = errors.New("PostgreSQL's recovery stopped before the end of the snapshot: the snapshot's WAL is damaged or incomplete")
	}
	return err
}

// finishRecovery removes the WAL of earlier timelines, and enables page checksums for imported data that lacks them.
func (s Server) finishRecovery(ctx context.Context) error {
	control, err := s.readControlData(ctx)
	if err != nil {
		return err
	}
	redo, status, size := control["Latest checkpoint's REDO WAL file"], control["Database cluster state"], control["Bytes per WAL segment"]
	if _, ok := parseWALSegmentName(redo); !ok || status != "shut down" || size != fmt.Sprint(segmentSize) {
		return fmt.Errorf("PostgreSQL's recovery of the snapshot left an unusable data directory: its state is %q (must be \"shut down\"), and its WAL segment size is %s bytes (must be %d)", status, size, segmentSize)
	}
	spent := []string{walDir + "/archive_status/*", "backup_label.old"}
	files, err := os.ReadDir(filepath.Join(s.Data(), walDir))
	if err != nil {
		return err
	}
	for _, f := range files {
		if _, isWAL := parseWALSegmentName(f.Name()); isWAL && f.Name() < redo {
			spent = append(spent, walDir+"/"+f.Name())
		}
	}
	if err := s.removeDataFiles(spent...); err != nil || control["Data page checksum version"] != "0" {
		return err
	}
	return runner.Run(ctx, s.Command("pg_checksums", "--enable", "--no-sync", "--pgdata="+s.Data()))
}

// removeDataFiles removes the files in PGDATA that match the patterns, without following symlinks that lead outside it.
func (l Layout) removeDataFiles(patterns ...string) error {
	root, err := os.OpenRoot(l.Data())
	if err != nil {
		return err
	}
	for _, pattern := range patterns {
		names, _ := fs.Glob(root.FS(), pattern) // Glob fails only for a malformed pattern
		for _, name := range names {
			err = errors.Join(err, root.RemoveAll(name))
		}
	}
	return errors.Join(err, root.Close())
}
