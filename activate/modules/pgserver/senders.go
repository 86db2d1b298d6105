package pgserver

import (
	"cmp"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strconv"
	"syscall"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
	"github.com/isonomia-mesh/isonomia/activate/modules/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/locks"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	// replicaGroupRole is the PostgreSQL role of which all replicas' roles are members. It may read the files that pg_rewind needs.
	replicaGroupRole   = "isonomia_replica"
	replicaNamePattern = "^" + replicaGroupRole + "_[0-9a-f]{20}$"
	// replicaKeyFile holds the key from which the primary's node derives its replicas' passwords.
	replicaKeyFile = "replicas.key"
)

// replicaRoleLocks has one lock per data directory, held while the replicas' roles and slots are changed.
var replicaRoleLocks locks.ByName

// ReplicaName returns the name of the PostgreSQL role and replication slot of a node's replica.
func ReplicaName(lineage, node string) string {
	return fmt.Sprintf("%s_%.10x", replicaGroupRole, sha256.Sum256([]byte(lineage+"/"+node)))
}

// Senders is a session that manages replication on a primary, or on a standby about to be promoted. It is not safe for concurrent use.
type Senders struct {
	*pglocal.Conn
	layout  Layout
	lineage string
}

// Senders opens a session for managing replication. It fails unless the server is running in the given role.
func (l Layout) Senders(ctx context.Context, want engine.Role) (engine.Senders, error) {
	c, err := l.openReplicationSession(ctx, want)
	if err != nil {
		return nil, err
	}
	return c, nil
}

func (l Layout) openReplicationSession(ctx context.Context, want engine.Role) (*Senders, error) {
	role, err := l.Role()
	if _, status := l.postmasterStatus(); err != nil || role != want || status != "ready" {
		return nil, cmp.Or(err, pglocal.ErrNotRunning)
	}
	c, err := l.Connect(ctx)
	if err != nil {
		return nil, err
	}
	lineage, err := l.Lineage() // read the data's lineage ID only once, because it cannot change during the session
	if err != nil {
		c.Close()
		return nil, err
	}
	return &Senders{c, l, lineage}, nil
}

// Admit creates a replica's login role and replication slot, and returns what the replica needs to connect and to check its history.
func (c *Senders) Admit(ctx context.Context, node string) (o engine.Offer, err error) {
	defer replicaRoleLocks.Lock(string(c.layout))()
	o.Lineage, o.Unchecked = c.lineage, c.layout.uncheckedTimelines()
	if o.Password, err = c.createReplicaRole(ctx, ReplicaName(c.lineage, node)); err != nil {
		return o, err
	}
	if err := c.Reserve(ctx, node); err != nil {
		return o, err
	}
	if o.Major, err = c.layout.DataMajor(); err != nil {
		return o, err
	}
	if o.Timeline, o.Oldest, err = c.layout.newestTimelineAndOldestWAL(); err != nil || o.Timeline == 1 {
		return o, err
	}
	history, err := c.Value(ctx, "SELECT pg_read_file($1, 0, 1000000, true)", walDir+"/"+walSegment{timeline: o.Timeline}.historyFile())
	o.Forks = parseTimelineEndPositions(history)
	return o, err
}

func (c *Senders) createReplicaRole(ctx context.Context, name string) (password string, err error) {
	key, err := os.ReadFile(c.layout.Conf(replicaKeyFile))
	if errors.Is(err, fs.ErrNotExist) {
		key = []byte(rand.Text())
		err = durable.WriteFile(c.layout.Conf(replicaKeyFile), key, 0o600)
	}
	if err != nil {
		return "", err
	}
	sum := hmac.New(sha256.New, key)
	sum.Write([]byte(name))
	password = hex.EncodeToString(sum.Sum(nil))
	has, err := c.Value(ctx, "SELECT rolpassword FROM pg_authid WHERE rolname = $1", name)
	verifier := pglocal.Verifier([]byte(password), has)
	if err != nil || verifier == has {
		return password, err
	}
	return password, c.Exec(ctx, fmt.Sprintf(`DO $roles$ BEGIN
			IF to_regrole('%[1]s') IS NULL THEN CREATE ROLE %[1]s; END IF;
			IF to_regrole('%[2]s') IS NULL THEN CREATE ROLE %[2]s IN ROLE %[1]s; END IF;
		END $roles$;
		GRANT CONNECT ON DATABASE postgres TO %[1]s;
		GRANT EXECUTE ON FUNCTION pg_ls_dir(text, boolean, boolean), pg_stat_file(text, boolean), pg_read_binary_file(text),
			pg_read_binary_file(text, bigint, bigint, boolean) TO %[1]s;
		ALTER ROLE %[2]s LOGIN REPLICATION PASSWORD '%[3]s'`, replicaGroupRole, name, verifier))
}

// Reserve creates replication slots for the nodes' replicas, and replaces lost slots. A new slot keeps the WAL since the last checkpoint.
func (c *Senders) Reserve(ctx context.Context, nodes ...string) (err error) {
	for _, node := range nodes {
		err = errors.Join(err, c.Exec(ctx, fmt.Sprintf(`
			SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = '%[1]s' AND wal_status = 'lost' AND NOT active;
			SELECT pg_create_physical_replication_slot('%[1]s', true) WHERE NOT EXISTS (SELECT FROM pg_replication_slots WHERE slot_name = '%[1]s')`,
			ReplicaName(c.lineage, node))))
	}
	return err
}

// Unreserve drops the replication slots that were created on a standby for a promotion that did not happen.
func (c *Senders) Unreserve(ctx context.Context) error {
	return c.Exec(ctx, "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name ~ $1", replicaNamePattern)
}

// Disconnect ends the sessions of a replica that are older than age.
func (c *Senders) Disconnect(ctx context.Context, node string, age time.Duration) error {
	return c.Exec(ctx, "SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = $1 AND backend_start < now() - make_interval(secs => $2)",
		ReplicaName(c.lineage, node), age.Seconds())
}

// Dismiss drops the roles and slots of all replicas except those returned by the callback named. It fails while a terminated session still holds a
// slot.
func (c *Senders) Dismiss(ctx context.Context, named func() []string) error {
	defer replicaRoleLocks.Lock(string(c.layout))()
	rows, err := c.Query(ctx, "SELECT rolname FROM pg_roles WHERE rolname ~ $1 UNION SELECT slot_name FROM pg_replication_slots WHERE slot_name ~ $1", replicaNamePattern)
	for _, row := range rows {
		if !slices.ContainsFunc(named(), func(node string) bool { return ReplicaName(c.lineage, node) == row[0] }) {
			err = errors.Join(err,
				c.Exec(ctx, fmt.Sprintf(`SELECT pg_terminate_backend(pid) FROM pg_stat_activity
					WHERE usename = '%[1]s' OR pid = (SELECT active_pid FROM pg_replication_slots WHERE slot_name = '%[1]s'); DROP ROLE IF EXISTS %[1]s`, row[0])),
				c.Exec(ctx, "SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = $1", row[0]))
		}
	}
	return err
}

// Sample returns the current position of each replication stream. Only the stream that holds a replica's slot counts.
func (c *Senders) Sample(ctx context.Context) (engine.Sample, error) {
	rows, err := c.Query(ctx, `SELECT pg_current_wal_flush_lsn(), application_name, slot_name, flush_lsn, replay_lsn, extract(epoch FROM replay_lag)::text
		FROM (SELECT) AS one LEFT JOIN (pg_stat_replication JOIN pg_replication_slots ON active_pid = pid)
		ON state IN ('catchup', 'streaming') AND flush_lsn IS NOT NULL AND usename = slot_name`)
	sample := engine.Sample{Senders: map[string]engine.Sender{}}
	for _, row := range rows {
		if sample.Flushed = parseLSN(row[0]); row[2] == ReplicaName(c.lineage, row[1]) {
			lag, _ := time.ParseDuration(row[5] + "s") // an idle stream reports no lag, which parses as 0
			sample.Senders[row[1]] = engine.Sender{Flushed: parseLSN(row[3]), Replayed: parseLSN(row[4]), ReplayLag: lag}
		}
	}
	return sample, err
}

// Checkpoint writes a checkpoint, and returns a WAL position just after the start of its record.
func (c *Senders) Checkpoint(ctx context.Context) (engine.Position, error) {
	if err := c.Exec(ctx, "CHECKPOINT"); err != nil {
		return 0, err
	}
	text, err := c.Value(ctx, "SELECT checkpoint_lsn FROM pg_control_checkpoint()")
	return parseLSN(text) + 1, err
}

// Size returns the total size of all databases in bytes.
func (c *Senders) Size(ctx context.Context) (int64, error) {
	text, err := c.Value(ctx, "SELECT sum(pg_database_size(oid)) FROM pg_database")
	if err != nil {
		return 0, err
	}
	return strconv.ParseInt(text, 10, 64)
}

// Barrier returns a new WAL position after which every commit waits for replicas as the stored commit rule says.
//
// A new session has the postmaster's settings, so it proves that all processes were told to reload. A walsender reloads before it reads the reply to
// any later WAL. Whether sessions wait at all depends on a flag that the checkpointer sets when it reloads. It may begin one checkpoint before
// reloading, but not two.
func (l Layout) Barrier(ctx context.Context, rule state.CommitRule) (engine.Position, error) {
	if err := l.Reread(); err != nil {
		return 0, err
	}
	c, err := l.openReplicationSession(ctx, engine.Primary)
	if err != nil {
		return 0, err
	}
	defer c.Close()
	if names, err := c.Value(ctx, "SHOW synchronous_standby_names"); err != nil || names != StandbyNames(rule) {
		return 0, cmp.Or(err, fmt.Errorf("synchronous_standby_names is %q", names))
	}
	if _, err := c.Checkpoint(ctx); err != nil {
		return 0, err
	}
	return c.Checkpoint(ctx)
}

// Altered returns the name of postgresql.auto.conf if somebody has bypassed the ban on ALTER SYSTEM, which could weaken replication; otherwise "".
func (l Layout) Altered() string {
	text, err := l.readSmallFile(alterSystemFile)
	empty := err == nil && text == ""
	if empty || errors.Is(err, fs.ErrNotExist) || isResourceShortage(err) || errors.Is(err, syscall.EIO) { // a read error says nothing about the file, and the next call checks again
		return ""
	}
	return alterSystemFile
}

// ResetAltered empties ALTER SYSTEM's file, and has the server reload its configuration.
func (s Server) ResetAltered() error {
	if err := s.forbidAlterSystem(); err != nil {
		return err
	}
	return s.Reread()
}
