package pgserver

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/modules/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/model/state"
)

const (
	vitalsTimeout       = 2 * time.Second // how long Vitals waits for a session; a slower one is assumed to be waiting for a lock or for its turn
	connectProbeTimeout = 7 * time.Second
)

// lostDatabasesSQL lists the databases whose essential files are missing, so that they refuse all sessions. Connecting to each would cost too much.
const lostDatabasesSQL = `(SELECT coalesce(string_agg(datname, ', '), '') FROM pg_database WHERE datallowconn AND datconnlimit <> -2
	AND dattablespace = (SELECT oid FROM pg_tablespace WHERE spcname = 'pg_default') AND EXISTS (SELECT FROM unnest('{PG_VERSION,pg_filenode.map}'::text[]) file
		WHERE coalesce((pg_stat_file(format('base/%s/%s', oid, file), true)).size, 0) = 0))`

func databaseFilesLostError(databases string) error {
	return fmt.Errorf("the PostgreSQL server has lost the files of database %.200s", databases)
}

// Vitals implements engine.Member. It writes no WAL.
func (l Layout) Vitals(ctx context.Context) state.Vitals {
	pid, status := l.postmasterStatus()
	recovery := func() state.Vitals {
		return state.Vitals{Recovers: true, Stall: "the recovery of the primary's PostgreSQL server makes no progress", Progress: recoveryProgress(pid)}
	}
	if status == "starting" {
		return recovery()
	}
	brief, cancel := context.WithTimeout(ctx, vitalsTimeout)
	defer cancel()
	rows, err := l.Ask(brief, `SELECT pg_current_wal_flush_lsn(),
		EXISTS (SELECT FROM pg_stat_activity WHERE wait_event_type IN ('IO', 'LWLock') AND wait_event ~* '^wal(init)?(sync|write)$'), `+lostDatabasesSQL)
	switch {
	case err == nil && rows[0][2] != "":
		return state.Vitals{Fault: databaseFilesLostError(rows[0][2]).Error()}
	case err == nil && rows[0][1] == "true":
		return state.Vitals{Stall: "the primary's disk does not accept writes to the WAL", Progress: rows[0][0]}
	case err == nil || isOverloadError(err) && brief.Err() == nil:
		return state.Vitals{}
	case brief.Err() == nil && errors.Is(err, pglocal.ErrNotRunning):
		return state.Vitals{Fault: "the primary's PostgreSQL server is not running"}
	case brief.Err() == nil && strings.Contains(recoveryProgress(pid), ": startup"): // the server is recovering after one of its processes crashed
		return recovery()
	case brief.Err() == nil:
		return state.Vitals{Fault: "the primary's PostgreSQL server refuses sessions: " + err.Error()}
	case l.acceptsConnection(ctx, connectProbeTimeout) || l.acceptsConnection(ctx, time.Second): // try twice, because the whole machine may have been paused during the first try
		return state.Vitals{}
	}
	return state.Vitals{Stall: "the primary's PostgreSQL server accepts no connections"}
}

func (l Layout) acceptsConnection(ctx context.Context, within time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	return pglocal.Greet(ctx, l.Sockets()) == nil
}

// isOverloadError reports whether a server refused a session because it has too many connections or processes.
func isOverloadError(err error) bool {
	return pglocal.IsBusy(err) || strings.Contains(err.Error(), "could not fork")
}
