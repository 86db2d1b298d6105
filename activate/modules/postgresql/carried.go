package postgresql

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/dbserver"
	"github.com/isonomia-mesh/isonomia/activate/modules/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
	"github.com/isonomia-mesh/isonomia/activate/runner"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// A "carried" database lives in a managed server of type postgresql (its carrier), and moves to other nodes with that server. So the server records
// the database's status, and this node's registry records only which instance runs.

// startedMarkerSetting names the database setting that stores the migrationsDigest of the instance that opened the database.
const startedMarkerSetting = "isonomia.started"

// serverFor returns the server of an instance's database. The socket of a managed server admits only the user who owns that socket.
func serverFor(in activate.Instance) server {
	s := serverOf(in.Settings)
	s.system = in.System
	if in.CarrierSockets == "" {
		return s
	}
	s.user, s.password, s.socket, s.by = pglocal.Superuser, "", in.CarrierSockets, runner.Nobody()
	s.version = pglocal.ServerMajor(in.CarrierSockets)
	s.options = " -c synchronous_commit=local"                            // commits do not wait for replicas; see awaitReplicas
	if socket, err := pglocal.FindSocket(in.CarrierSockets); err == nil { // on an error the defaults stay, and the client programs report that they cannot connect
		s.socket, s.port = socket.Dir, socket.Port
	}
	if owner, err := statedir.OwnerAt(in.CarrierSockets); err == nil && (owner == nil || owner.UID != 0) { // never run the clients as root, which owns a new socket directory at first
		s.by = owner.User()
	}
	return s
}

// migrationsDigest returns a hash that is equal for instances that have the same migrations.
func migrationsDigest(in activate.Instance) string {
	return dbserver.Digest(map[string]string{"owner": dbserver.Owner(in), "package": filepath.Base(in.Package), "schema": fmt.Sprint(in.Schema, in.ConfinedSQL)})
}

// hostedDatabaseStatus is the status of a database in a managed PostgreSQL server.
type hostedDatabaseStatus struct {
	standby bool // the server is a standby
	open    bool
	started bool // an instance with the same migrations has started the database
}

// queryHostedDatabaseStatus reads a database's status with one query and without starting a program, because clients wait in a switchover.
func queryHostedDatabaseStatus(ctx context.Context, in activate.Instance) (hostedDatabaseStatus, error) {
	ctx, cancel := context.WithTimeout(ctx, dbserver.AskTimeout)
	defer cancel()
	rows, err := pglocal.Ask(ctx, in.CarrierSockets, `SELECT pg_is_in_recovery(), bool_or(datallowconn), bool_or($2 = ANY (setconfig))
		FROM pg_database d LEFT JOIN pg_db_role_setting ON setdatabase = d.oid AND setrole = 0 WHERE datname = $1`, databaseOf(in), startedMarkerSetting+"="+migrationsDigest(in))
	if err != nil {
		return hostedDatabaseStatus{}, err
	}
	return hostedDatabaseStatus{standby: rows[0][0] == "true", open: rows[0][1] == "true", started: rows[0][2] == "true"}, nil
}

// startHostedDatabase starts a database in a managed server. It skips the work if the database arrived already open. SetLogins follows each start.
func (m *Module) startHostedDatabase(ctx context.Context, in activate.Instance) error {
	var is hostedDatabaseStatus
	err := dbserver.Await(ctx, in.Spec.ReadyWithin(), func() (err error) {
		if is, err = queryHostedDatabaseStatus(ctx, in); is.standby {
			return errors.New("the database's PostgreSQL server is a standby on this node, not the primary")
		}
		return err
	})
	if err != nil {
		return err
	}
	if is.open && is.started {
		return m.Activate(in)
	}
	if err := m.start(ctx, in); err != nil {
		return err
	}
	if err := awaitReplicas(ctx, in); err != nil {
		return err
	}
	_, err = pglocal.Ask(ctx, in.CarrierSockets, setMark(databaseOf(in), startedMarkerSetting, migrationsDigest(in)))
	return err
}

// stopHostedDatabase closes the database, even if another node started it. If the server is gone or a standby, nobody can write anyway.
func (m *Module) stopHostedDatabase(ctx context.Context, in activate.Instance) error {
	if in.KeepsOpen {
		if own, err := m.Owns(in); err != nil || !own {
			return err
		}
		return m.Forget(in)
	}
	is, err := queryHostedDatabaseStatus(ctx, in)
	if errors.Is(err, pglocal.ErrNotRunning) || is.standby {
		return m.Forget(in)
	}
	if err == nil {
		err = m.stop(ctx, in)
	}
	if err == nil {
		err = awaitReplicas(ctx, in)
	}
	if err != nil {
		return err
	}
	return m.Forget(in)
}

// awaitReplicas returns when no failover can undo the module's work on a database. The module's own commits do not wait for replicas, so that a
// server which requires a replica can be deployed, restored and stopped while it has none.
func awaitReplicas(ctx context.Context, in activate.Instance) error {
	if in.CarrierSockets == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, dbserver.AskTimeout)
	defer cancel()
	_, err := pglocal.Ask(ctx, in.CarrierSockets, `SELECT set_config('synchronous_commit', 'on', false), pg_logical_emit_message(true, 'isonomia', '')
		WHERE current_setting('synchronous_standby_names') NOT IN ('', $1)`, pglocal.NoStandby)
	if err != nil {
		return fmt.Errorf("wait for the replicas of database %q: %w", databaseOf(in), err)
	}
	return nil
}

// CarriedBy returns the databases of services in a running server of type postgresql, whose socket is in sockets. Each has
// what Delete needs, except its StateDir.
func CarriedBy(ctx context.Context, carrier activate.Instance, sockets string) (all []activate.Instance, err error) {
	ctx, cancel := context.WithTimeout(ctx, dbserver.AskTimeout)
	defer cancel()
	rows, err := pglocal.Ask(ctx, sockets, `SELECT DISTINCT regexp_replace(datname, '\.(stopped|loading|old|da[maged]*)(\.?\d+)?$', ''), c FROM pg_database d
		JOIN pg_db_role_setting ON setdatabase = d.oid AND setrole = 0, unnest(setconfig) c WHERE starts_with(c, $1) AND NOT pg_is_in_recovery() ORDER BY 1`, markOwner+"=")
	for _, r := range rows {
		all = append(all, activate.Instance{Service: r[1][strings.LastIndexByte(r[1], '/')+1:], Type: Type, Container: Type,
			Cluster: carrier.Cluster, System: carrier.System, Carried: true, CarrierSockets: sockets,
			Settings: map[string]string{types.PostgreSQLDatabase.String(): r[0], types.PostgreSQLPrograms.String(): types.PostgreSQLPrograms.In(carrier.Settings)}})
	}
	return all, err
}

var _ activate.CarriedLister = (*Module)(nil)

// CarriedBy lists the databases of services in a running managed server. See activate.CarriedLister.
func (m *Module) CarriedBy(ctx context.Context, carrier activate.Instance, sockets string) ([]activate.Instance, error) {
	return CarriedBy(ctx, carrier, sockets)
}
