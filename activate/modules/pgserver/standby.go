package pgserver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
	"github.com/isonomia-mesh/isonomia/activate/modules/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

const (
	// The module names under which the keeper (process supervisor) runs standbys and the programs that copy their data. Observe lists neither.
	standbyModuleName = Type + "-standby"
	copyModuleName    = Type + "-copy"

	passwordFile    = "pgpass"
	launchFile      = "launch" // this file holds the running standby's launch attempt and a checksum of its restart-only settings
	standbyPortName = "main"
	// replicationStreamTimeout makes both sides close a silent replication stream. The proxy between them may keep a dead connection open for minutes.
	replicationStreamTimeout = "10s"
)

// Standby is a PostgreSQL server that runs as a replica.
type Standby struct {
	Server
	m                   *Module
	restartOnlySettings map[string]string // the settings that can change only with a restart
}

// standbyInstance derives the description of a standby process from its server's instance. A standby is not exclusive, so it needs no lease.
func standbyInstance(in activate.Instance) activate.Instance {
	in.ID, in.RunDir = state.CustodyKey(in.System, in.Service, in.Container), in.StateDir+"/standby"
	in.Exclusive, in.Epoch, in.Spec.Env = false, 0, withoutClientVariables(in.Spec.Env)
	if !in.Spec.Launch.Image {
		in.Secrets, in.SecretsDir, in.Package = nil, "", ""
	} else if in.SecretsDir != "" {
		in.SecretsDir = filepath.Join(filepath.Dir(in.SecretsDir), "standby."+in.System+"."+in.Service)
	}
	in.Spec.Ports, in.Spec.Closed, in.Spec.Launch.Own, in.Spec.Watchdog = nil, nil, "", 0
	return in
}

// Standby returns the standby for a server's instance, which must be described as if it ran on this node. It changes nothing on disk.
func (m *Module) Standby(ctx context.Context, in activate.Instance) (Standby, error) {
	s, err := Open(ctx, standbyInstance(in))
	fixed := types.NeedRestart(in.WrittenSettings())
	for name := range fixed {
		fixed[name] = in.Settings[name] // use the resolved value, so that a changed secret is noticed
	}
	return Standby{s, m, fixed}, err
}

var _ activate.Replicator = (*Module)(nil)

// Member implements activate.Replicator.
func (m *Module) Member(stateDir string) engine.Member { return Layout(stateDir) }

// Server implements activate.Replicator.
func (m *Module) Server(ctx context.Context, in activate.Instance) (engine.Server, error) {
	return m.Standby(ctx, in)
}

// Standbys returns the custody (data ownership) keys of the servers for which a standby, clone or rewind process exists on this node.
func (m *Module) Standbys(ctx context.Context) (components []string, err error) {
	standbys, err := m.standbys.Observe(ctx)
	copies, copiesErr := m.copies.Observe(ctx)
	for _, r := range append(standbys, copies...) {
		components = append(components, r.ID)
	}
	return components, cmp.Or(err, copiesErr)
}

// StopStandby shuts down the standby on an instance's data, and stops any clone or rewind that an earlier agent has started.
func (m *Module) StopStandby(ctx context.Context, in activate.Instance) error {
	in = standbyInstance(in)
	return errors.Join(m.standbys.Stop(ctx, in), m.copies.Stop(ctx, in))
}

// Stop shuts down this standby; see Module.StopStandby.
func (s Standby) Stop(ctx context.Context) error { return s.m.StopStandby(ctx, s.In) }

// primaryConninfo returns the connection string for a primary. The user name depends on the lineage, so a primary with other data rejects it.
func (s Standby) primaryConninfo(up engine.Upstream, lineage string) string {
	quote := strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace
	return fmt.Sprintf("host='%s' port=%d user=%s passfile='%s' dbname=postgres gssencmode=disable connect_timeout=10",
		quote(up.Host), up.Port, ReplicaName(lineage, up.Node), quote(s.Conf(passwordFile)))
}

// CanFollow reports whether the data has the same major version as the PostgreSQL programs.
func (s Standby) CanFollow() bool {
	major, err := s.DataMajor()
	return err == nil && major == s.Major
}

// Accept implements engine.Follower.
func (s Standby) Accept(o engine.Offer) error {
	if o.Major != s.Major {
		return fmt.Errorf("the primary runs PostgreSQL %d, but this node has %d in %s: install the same version", o.Major, s.Major, s.Bin)
	}
	if err := s.storeReplicationPassword(o.Password); err != nil {
		return fmt.Errorf("cannot store the replica's password: %w", err)
	}
	return nil
}

// storeReplicationPassword stores the password for the next connection to the primary.
func (s Standby) storeReplicationPassword(password string) error {
	line := "*:*:*:*:" + password + "\n"
	err := s.MakeDirs()
	if was, _ := os.ReadFile(s.Conf(passwordFile)); err == nil && string(was) != line {
		err = durable.WriteFile(s.Conf(passwordFile), []byte(line), 0o600)
	}
	if err != nil || s.Owner == nil {
		return err
	}
	return os.Chown(s.Conf(passwordFile), s.Owner.UID, s.Owner.GID)
}

func (s Standby) standbySettings(up engine.Upstream) (Settings, error) {
	lineage, err := s.Lineage()
	role := Settings{"primary_conninfo": "", "primary_slot_name": ReplicaName(lineage, up.Node), "recovery_target_timeline": "latest",
		"recovery_min_apply_delay": "0", "wal_receiver_timeout": replicationStreamTimeout, "wal_receiver_status_interval": "1s", "wal_retrieve_retry_interval": "1s",
		"default_transaction_read_only": "on"} // read-only transactions prevent writes between the promotion of the running standby and its shutdown
	if up.Host != "" {
		role["primary_conninfo"] = fmt.Sprintf("%s application_name=%s options='-c wal_sender_timeout=%s'", s.primaryConninfo(up, lineage), up.Node, replicationStreamTimeout)
	} else { // without a primary, the standby is about to be promoted, so queries must not delay replay
		role["max_standby_streaming_delay"], role["max_standby_archive_delay"] = "0", "0"
	}
	return role, err
}

// Follow makes sure that the standby runs with the instance's settings and streams from up. It returns the port for queries, without waiting for the
// server. If the standby has died, Follow returns an *activate.ExitedError once, and the next call restarts it.
func (s Standby) Follow(ctx context.Context, up engine.Upstream) (port int, err error) {
	role, err := s.standbySettings(up)
	if err != nil {
		return 0, err
	}
	s.In.Attempt = s.launchSettingsChecksum(s.In.Settings) // the attempt number is a checksum, so that a restarted agent can tell whether the standby has these settings
	r, launched, err := s.m.standbys.Launched(ctx, s.In)
	switch {
	case err != nil:
	case launched && r.Exit != nil && !r.Exit.Stopped:
		output, _ := s.m.standbys.Output(ctx, s.In) // the exit error is useful even if the standby's output cannot be read
		err = cmp.Or[error](s.Stop(ctx), &activate.ExitedError{Exit: *r.Exit, Output: output})
	case launched && r.Exit == nil && s.canApplySettingsByReload(r.Attempt):
		err = s.reconfigure(role)
	default:
		if err = s.launch(ctx, role); err == nil {
			r, _, err = s.m.standbys.Launched(ctx, s.In)
		}
	}
	if err == nil {
		_ = s.WriteConf(launchFile, s.formatLaunchRecord(r.Attempt)) // if this fails, the next change of a setting restarts the standby instead of reloading it
	}
	return r.Ports[standbyPortName], s.explainDiskFull(err)
}

// launchSettingsChecksum hashes the given settings together with everything else that a standby is launched with.
func (s Standby) launchSettingsChecksum(settings map[string]string) int {
	all := fmt.Append(nil, settings, s.In.Spec.Needs, s.In.Spec.Host, s.In.Spec.UID, s.Programs)
	if s.image != nil {
		all = fmt.Append(all, s.In.Package, s.In.Uses, s.In.Spec.Env, s.In.Spec.Files, s.In.Spec.Launch, s.In.Spec.Command)
	}
	return int(crc32.ChecksumIEEE(all) >> 1)
}

// formatLaunchRecord pairs a launch attempt with a checksum of its restart-only settings. Attempt numbers from earlier releases do not encode these.
func (s Standby) formatLaunchRecord(attempt int) string {
	return fmt.Sprintln(attempt, s.launchSettingsChecksum(s.restartOnlySettings))
}

// canApplySettingsByReload reports whether the standby launched as the given attempt can adopt the instance's settings without a restart.
func (s Standby) canApplySettingsByReload(attempt int) bool {
	note, _ := os.ReadFile(s.Conf(launchFile)) // if the file is missing, the settings count as changed
	return attempt == s.In.Attempt || string(note) == s.formatLaunchRecord(attempt)
}

func (s Standby) reconfigure(role Settings) error {
	was, _ := os.ReadFile(s.Conf(configFile)) // a missing file counts as a changed configuration
	if err := s.WriteConfig(role); err != nil {
		return err
	}
	if now, err := os.ReadFile(s.Conf(configFile)); err != nil || string(now) == string(was) {
		return err
	}
	return s.Reread()
}

// Reread sends SIGHUP to the server, if it is running. Unlike Reload, it also works while the server accepts no sessions.
func (l Layout) Reread() error {
	if pid, _ := l.postmasterStatus(); pid != 0 {
		return syscall.Kill(pid, syscall.SIGHUP)
	}
	return nil
}

func (s Standby) launch(ctx context.Context, role Settings) error {
	if err := s.Stop(ctx); err != nil {
		return err
	}
	if err := s.prepareLaunch(role); err != nil {
		return err
	}
	limits, err := s.raisedLimitArguments(ctx)
	if err != nil {
		return err
	}
	in := s.Process()
	in.Spec.Floating, in.Spec.Ports = true, map[string]int{standbyPortName: 0}
	port := state.PortPlaceholder(standbyPortName)
	if s.image != nil { // a server from an image must use its own port, because any other port would be mapped to a random number
		port, in.Spec.Launch.Own = s.image.port, standbyPortName+"="+s.image.port
	}
	in.Spec.Command = slices.Concat(in.Spec.Command, in.Spec.Args, limits,
		[]string{"--port=" + port, "--synchronous_standby_names=" + pglocal.NoStandby})
	in.Spec.Args = nil
	return s.m.standbys.Launch(ctx, in)
}

// standbyMinimumSettings are the settings that must be at least as high on a standby as on the primary whose WAL it replays.
var standbyMinimumSettings = map[string]struct{ label, standard string }{
	"max_connections":           {"max_connections", "100"},
	"max_worker_processes":      {"max_worker_processes", "8"},
	"max_wal_senders":           {"max_wal_senders", "10"},
	"max_prepared_transactions": {"max_prepared_xacts", "0"},
	"max_locks_per_transaction": {"max_locks_per_xact", "64"},
}

func (s Standby) raisedLimitArguments(ctx context.Context) (args []string, err error) {
	fields, err := s.readControlData(ctx)
	all, settingsErr := s.mergedSettings(nil)
	for _, name := range slices.Sorted(maps.Keys(standbyMinimumSettings)) {
		needed, _ := strconv.Atoi(fields[standbyMinimumSettings[name].label+" setting"]) // an unparsable value gives 0, so the setting is not raised
		if set, _ := strconv.Atoi(cmp.Or(all[name], standbyMinimumSettings[name].standard)); needed > set {
			args = append(args, fmt.Sprintf("--%s=%d", name, needed))
		}
	}
	return args, cmp.Or(err, settingsErr)
}

// Replay queries the standby's replay status. It fails until recovery has reached a consistent state.
func (l Layout) Replay(ctx context.Context) (engine.Replay, error) {
	if _, status := l.postmasterStatus(); status != "ready" {
		return engine.Replay{}, errors.New("the PostgreSQL standby does not accept queries")
	}
	ctx, cancel := context.WithTimeout(ctx, pingTimeout)
	defer cancel()
	rows, err := l.Ask(ctx, `SELECT EXISTS (SELECT FROM pg_stat_wal_receiver WHERE status = 'streaming' AND sender_port > 0),
		EXISTS (SELECT FROM pg_stat_activity WHERE backend_type = 'startup' AND wait_event IN ('RecoveryRetrieveRetryInterval', 'RecoveryWalStream')),
		pg_is_wal_replay_paused(), pg_last_wal_replay_lsn(), (pg_control_checkpoint()).redo_lsn,
		EXISTS (SELECT FROM pg_stat_activity WHERE backend_type = 'startup' AND (wait_event_type IN ('Lock', 'BufferPin') OR wait_event ^@ 'RecoveryConflict'))`)
	if err != nil {
		return engine.Replay{}, err
	}
	row := rows[0]
	return engine.Replay{Streaming: row[0] == "true", Starved: row[1] == "true", Paused: row[2] == "true", HeldUp: row[5] == "true",
		Position: parseLSN(row[3]), Redo: parseLSN(row[4])}, nil
}

func (l Layout) lastReplayedCommitTime(ctx context.Context) time.Time {
	rows, err := l.Ask(ctx, "SELECT coalesce(floor(extract(epoch FROM pg_last_xact_replay_timestamp())), 0)::bigint")
	if err != nil {
		return time.Time{}
	}
	if seconds, _ := strconv.ParseInt(rows[0][0], 10, 64); seconds > 0 {
		return time.Unix(seconds, 0).UTC()
	}
	return time.Time{}
}

// Recovering returns the start of the WAL segment that the standby is reading or waiting for, or 0 if unknown. It needs no session.
func (l Layout) Recovering() engine.Position {
	pid, _ := l.postmasterStatus()
	for word := range strings.FieldsSeq(strings.ReplaceAll(recoveryProgress(pid), "\x00", " ")) {
		if g, ok := parseWALSegmentName(word); ok {
			return engine.Position(g.number * segmentSize)
		}
	}
	return 0
}

// Timeline returns the newest timeline among the WAL segments in PGDATA.
func (l Layout) Timeline() (uint32, error) {
	timeline, _, err := l.newestTimelineAndOldestWAL()
	return timeline, err
}
