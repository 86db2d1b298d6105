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
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/engine"
	"github.com/isonomia-mesh/isonomia/internal/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

const (
	// The keeper's prefixes for standbys, and for the programs that copy their data. Observe shows neither.
	standbyModule = Type + "-standby"
	copyModule    = Type + "-copy"

	passwordFile = "pgpass"
	launchFile   = "launch" // see launchNote
	standbyPort  = "main"
	// streamTimeout ends a silent stream on both sides. The proxy between them may keep a dead connection open for minutes.
	streamTimeout = "10s"
)

// Standby is a server in the role of a replica.
type Standby struct {
	Server
	m     *Module
	fixed map[string]string // the settings that it cannot reload
}

// standbyInstance returns what the keeper knows of the standby of an instance's state. It needs no lease.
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

// Standby returns the standby for a server's instance, which is described as if it were on this node. It changes nothing.
func (m *Module) Standby(ctx context.Context, in activate.Instance) (Standby, error) {
	s, err := Open(ctx, standbyInstance(in))
	fixed := types.NeedRestart(in.WrittenSettings())
	for name := range fixed {
		fixed[name] = in.Settings[name] // a secret may get another value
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

// Standbys returns the custody keys of the standbys and copies that the keeper has.
func (m *Module) Standbys(ctx context.Context) (components []string, err error) {
	standbys, err := m.standbys.Observe(ctx)
	copies, copiesErr := m.copies.Observe(ctx)
	for _, r := range append(standbys, copies...) {
		components = append(components, r.ID)
	}
	return components, cmp.Or(err, copiesErr)
}

// StopStandby shuts down the standby on an instance's state, and ends a copy that an earlier agent has begun.
func (m *Module) StopStandby(ctx context.Context, in activate.Instance) error {
	in = standbyInstance(in)
	return errors.Join(m.standbys.Stop(ctx, in), m.copies.Stop(ctx, in))
}

// Stop is StopStandby.
func (s Standby) Stop(ctx context.Context) error { return s.m.StopStandby(ctx, s.In) }

// conninfo returns the connection string for a primary with data of the given lineage. No other primary has that role.
func (s Standby) conninfo(up engine.Upstream, lineage string) string {
	quote := strings.NewReplacer(`\`, `\\`, `'`, `\'`).Replace
	return fmt.Sprintf("host='%s' port=%d user=%s passfile='%s' dbname=postgres gssencmode=disable connect_timeout=10",
		quote(up.Host), up.Port, ReplicaName(lineage, up.Node), quote(s.Conf(passwordFile)))
}

// CanFollow reports whether the data are of the programs' major version.
func (s Standby) CanFollow() bool {
	major, err := s.DataMajor()
	return err == nil && major == s.Major
}

// Accept implements engine.Follower.
func (s Standby) Accept(o engine.Offer) error {
	if o.Major != s.Major {
		return fmt.Errorf("the primary runs PostgreSQL %d, but this node has %d in %s: install the same version", o.Major, s.Major, s.Bin)
	}
	if err := s.setPassword(o.Password); err != nil {
		return fmt.Errorf("cannot store the replica's password: %w", err)
	}
	return nil
}

// setPassword stores the password for the next connection to the primary.
func (s Standby) setPassword(password string) error {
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

func (s Standby) role(up engine.Upstream) (Settings, error) {
	lineage, err := s.Lineage()
	role := Settings{"primary_conninfo": "", "primary_slot_name": ReplicaName(lineage, up.Node), "recovery_target_timeline": "latest",
		"recovery_min_apply_delay": "0", "wal_receiver_timeout": streamTimeout, "wal_receiver_status_interval": "1s", "wal_retrieve_retry_interval": "1s",
		"default_transaction_read_only": "on"} // for the moment between a promotion in place and the shutdown
	if up.Host != "" {
		role["primary_conninfo"] = fmt.Sprintf("%s application_name=%s options='-c wal_sender_timeout=%s'", s.conninfo(up, lineage), up.Node, streamTimeout)
	} else { // it is about to be promoted, and must replay all that it has
		role["max_standby_streaming_delay"], role["max_standby_archive_delay"] = "0", "0"
	}
	return role, err
}

// Follow has the standby run with the instance's settings, and stream from up. It returns the port for queries, without waiting for
// the server. If the standby has died, Follow returns an *activate.ExitedError once, and the next call starts it.
func (s Standby) Follow(ctx context.Context, up engine.Upstream) (port int, err error) {
	role, err := s.role(up)
	if err != nil {
		return 0, err
	}
	s.In.Attempt = s.checksum(s.In.Settings) // so a later agent sees whether the standby was launched with these settings
	r, launched, err := s.m.standbys.Launched(ctx, s.In)
	switch {
	case err != nil:
	case launched && r.Exit != nil && !r.Exit.Stopped:
		output, _ := s.m.standbys.Output(ctx, s.In) // the error is of use without it
		err = cmp.Or[error](s.Stop(ctx), &activate.ExitedError{Exit: *r.Exit, Output: output})
	case launched && r.Exit == nil && s.canReload(r.Attempt):
		err = s.reconfigure(role)
	default:
		if err = s.launch(ctx, role); err == nil {
			r, _, err = s.m.standbys.Launched(ctx, s.In)
		}
	}
	if err == nil {
		_ = s.WriteConf(launchFile, s.launchNote(r.Attempt)) // without it, the next change of a setting restarts the standby
	}
	return r.Ports[standbyPort], s.explainFull(err)
}

// checksum covers settings, and all else that a standby is launched with.
func (s Standby) checksum(settings map[string]string) int {
	all := fmt.Append(nil, settings, s.In.Spec.Needs, s.In.Spec.Host, s.In.Spec.UID, s.Programs)
	if s.image != nil {
		all = fmt.Append(all, s.In.Package, s.In.Uses, s.In.Spec.Env, s.In.Spec.Files, s.In.Spec.Launch, s.In.Spec.Command)
	}
	return int(crc32.ChecksumIEEE(all) >> 1)
}

// launchNote ties an attempt to what it cannot reload. The attempt's own number cannot say that: earlier releases have launched standbys.
func (s Standby) launchNote(attempt int) string { return fmt.Sprintln(attempt, s.checksum(s.fixed)) }

// canReload reports whether the standby that runs as an attempt needs no restart for the instance's settings.
func (s Standby) canReload(attempt int) bool {
	note, _ := os.ReadFile(s.Conf(launchFile)) // a missing one differs
	return attempt == s.In.Attempt || string(note) == s.launchNote(attempt)
}

func (s Standby) reconfigure(role Settings) error {
	was, _ := os.ReadFile(s.Conf(configFile)) // a missing one differs
	if err := s.WriteConfig(role); err != nil {
		return err
	}
	if now, err := os.ReadFile(s.Conf(configFile)); err != nil || string(now) == string(was) {
		return err
	}
	return s.Reread()
}

// Reread has the server read its configuration, if it runs. Unlike Reload, it also reaches one that takes no sessions yet.
func (l Layout) Reread() error {
	if pid, _ := l.postmaster(); pid != 0 {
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
	limits, err := s.limits(ctx)
	if err != nil {
		return err
	}
	in := s.Process()
	in.Spec.Floating, in.Spec.Ports = true, map[string]int{standbyPort: 0}
	port := state.PortPlaceholder(standbyPort)
	if s.image != nil { // any other port of an image would get a random number
		port, in.Spec.Launch.Own = s.image.port, standbyPort+"="+s.image.port
	}
	in.Spec.Command = slices.Concat(in.Spec.Command, in.Spec.Args, limits,
		[]string{"--port=" + port, "--synchronous_standby_names=" + pglocal.NoStandby})
	in.Spec.Args = nil
	return s.m.standbys.Launch(ctx, in)
}

// sharedLimits are the settings that may not be lower on a standby than they were on the primary whose WAL it replays.
var sharedLimits = map[string]struct{ label, standard string }{
	"max_connections":           {"max_connections", "100"},
	"max_worker_processes":      {"max_worker_processes", "8"},
	"max_wal_senders":           {"max_wal_senders", "10"},
	"max_prepared_transactions": {"max_prepared_xacts", "0"},
	"max_locks_per_transaction": {"max_locks_per_xact", "64"},
}

// limits returns arguments for those that the model has lowered.
func (s Standby) limits(ctx context.Context) (args []string, err error) {
	fields, err := s.controlFields(ctx)
	all, settingsErr := s.settings(nil)
	for _, name := range slices.Sorted(maps.Keys(sharedLimits)) {
		needed, _ := strconv.Atoi(fields[sharedLimits[name].label+" setting"]) // 0 raises nothing
		if set, _ := strconv.Atoi(cmp.Or(all[name], sharedLimits[name].standard)); needed > set {
			args = append(args, fmt.Sprintf("--%s=%d", name, needed))
		}
	}
	return args, cmp.Or(err, settingsErr)
}

// Replay asks the standby. It fails until the data are consistent.
func (l Layout) Replay(ctx context.Context) (engine.Replay, error) {
	if _, status := l.postmaster(); status != "ready" {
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
		Position: parsePosition(row[3]), Redo: parsePosition(row[4])}, nil
}

// lastCommit returns the time of the newest commit that the standby has replayed; zero if it does not say.
func (l Layout) lastCommit(ctx context.Context) time.Time {
	rows, err := l.Ask(ctx, "SELECT coalesce(floor(extract(epoch FROM pg_last_xact_replay_timestamp())), 0)::bigint")
	if err != nil {
		return time.Time{}
	}
	if seconds, _ := strconv.ParseInt(rows[0][0], 10, 64); seconds > 0 {
		return time.Unix(seconds, 0).UTC()
	}
	return time.Time{}
}

// Recovering returns the beginning of the segment that the standby reads or waits for; 0 if that is unknown. It needs no session.
func (l Layout) Recovering() engine.Position {
	pid, _ := l.postmaster()
	for word := range strings.FieldsSeq(strings.ReplaceAll(recoveryProgress(pid), "\x00", " ")) {
		if g, ok := parseSegment(word); ok {
			return engine.Position(g.number * segmentSize)
		}
	}
	return 0
}

// Timeline returns the newest timeline of which the data have WAL.
func (l Layout) Timeline() (uint32, error) {
	timeline, _, err := l.walExtent()
	return timeline, err
}
