package postgresql

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/modules/dbserver"
)

const (
	guardPollInterval = 50 * time.Millisecond
	workerLockTimeout = time.Second // how long a dump worker may wait for a lock that schemaLockGuard cannot take in advance, such as that of an index
)

// errDumpDisturbed ends one attempt at a dump. The next may succeed at once.
var errDumpDisturbed = errors.New("the dump was disturbed by other activity in the database")

// schemaLockGuard is the session whose locks keep a database's schema unchanged while the workers (pg_dump and the fingerprint query) read it. It locks before
// the snapshot is taken, because TRUNCATE and table rewrites hide rows from older snapshots. DESIGN.md explains why it causes no deadlock.
type schemaLockGuard struct {
	*transaction
	strict   bool     // true if the session also locks rows of the system catalogs
	versions []string // versions of the objects in the transaction snapshot
	released bool     // true once the locks of scopeDefinitions are released
}

type catalogObject struct {
	catalog  string
	oid      int64
	row      bool   // true if the lock in question is on the object's catalog row, and not on the relation that the row describes
	nameHash string // identifies a locked relation by its name; see relationNameHashSQL
}

// queryFirstObject returns the first object that statements print; nil if there is none.
func (g *schemaLockGuard) queryFirstObject(statements string) (*catalogObject, error) {
	rows, err := g.query(statements)
	if err != nil || len(rows) == 0 {
		return nil, err
	}
	oid, err := rows[0].Count(1)
	return &catalogObject{rows[0].Text(0), oid, rows[0].Text(2) == "true", rows[0].Text(3)}, err
}

// beginLockGuardSQL begins the locking session's transaction, which is never committed, and installs plpgsql if the database lacks it.
const beginLockGuardSQL = `BEGIN; SET LOCAL session_replication_role = replica; SET LOCAL lock_timeout = 500;
SELECT 'CREATE EXTENSION plpgsql' WHERE NOT EXISTS (SELECT FROM pg_language WHERE lanname = 'plpgsql') \gexec
`

// lockRelationsSQL returns statements that lock the relations that meet a condition, and print the first one that is not free
// within wait. LOCK accepts only tables. PREPARE locks the others and runs none of their code. For a view it also locks the
// view's tables, so pg_relation_size does the waiting. For a relation that has gone meanwhile, the one that has taken its
// name is locked, if any. Broken views are skipped.
func lockRelationsSQL(condition string, wait time.Duration) string {
	return fmt.Sprintf(`DO $$ DECLARE r record; target text; BEGIN
	SET LOCAL guard.busy = '';
	FOR r IN SELECT oid, relkind, relnamespace, relname, `+relationNameHashSQL+` AS hash FROM pg_class WHERE %s AND relnamespace %s ORDER BY relkind = 'v', oid LOOP BEGIN
		target := coalesce(nullif(r.oid::regclass::text, r.oid::text), format('%%s.%%I', r.relnamespace::regnamespace, r.relname));
		SET LOCAL lock_timeout = %d;
		IF r.relkind = 'v' THEN PERFORM pg_relation_size(target::regclass); SET LOCAL lock_timeout = 1; END IF;
		EXECUTE format(CASE WHEN r.relkind IN ('r', 'p') THEN 'LOCK ONLY %%s IN ACCESS SHARE MODE' || CASE current_setting('lock_timeout') WHEN '1ms' THEN ' NOWAIT' ELSE '' END
			WHEN r.relkind = 'S' THEN 'SELECT pg_sequence_last_value(%%L)' ELSE 'DEALLOCATE ALL; PREPARE locking AS SELECT FROM ONLY %%s' END, target);
		SET LOCAL lock_timeout = 500;
	EXCEPTION WHEN %s THEN PERFORM set_config('guard.busy', json_build_array('pg_class', r.oid, false, r.hash)::text, true); RETURN;
		WHEN syntax_error_or_access_rule_violation OR invalid_schema_name OR object_not_in_prerequisite_state OR internal_error THEN NULL;
	END; END LOOP; END $$;
SELECT busy FROM current_setting('guard.busy') busy WHERE busy <> '';
`, condition, inUserSchemaSQL, max(1, wait.Milliseconds()), lockFailureConditions)
}

// relationNameHashSQL identifies a relation across its replacements, whatever bytes its name has.
const relationNameHashSQL = "hashtextextended(relname::text, relnamespace::bigint)::text"

// lockFailureConditions lists the errors with which a lock wait can fail. A timeout just as the lock is granted appears as a cancellation.
const lockFailureConditions = "lock_not_available OR deadlock_detected OR query_canceled"

const (
	relationsWithRows    = "relkind IN ('r', 'p', 'S')"
	relationsWithoutRows = "relkind IN ('v', 'm', 'f')"
)

// awaitLockSQL returns statements that wait for the lock on o alone, or on the relation that has replaced it.
func (o catalogObject) awaitLockSQL(wait time.Duration) string {
	if !o.row {
		return lockRelationsSQL(fmt.Sprintf("oid = (SELECT oid FROM pg_class WHERE oid = %d OR %s = %s ORDER BY oid <> %[1]d LIMIT 1)", o.oid, relationNameHashSQL, literal(o.nameHash)), wait)
	}
	return fmt.Sprintf(`DO $$ BEGIN SET LOCAL lock_timeout = %d; PERFORM FROM %s WHERE oid = %d FOR SHARE; SET LOCAL lock_timeout = 500; EXCEPTION WHEN %s THEN END $$;`+"\n",
		max(1, wait.Milliseconds()), identifier(o.catalog), o.oid, lockFailureConditions)
}

// acquireAllLocks takes all locks or none. If one is not free it releases the others, waits for that one, and tries the others again.
func (g *schemaLockGuard) acquireAllLocks(patience time.Duration) error {
	rows, definitions := lockRelationsSQL(relationsWithRows, 0), lockRelationsSQL(relationsWithoutRows, 0)
	if g.strict {
		rows, definitions = rows+lockCatalogRowsSQL(scopeWholeDump), definitions+lockCatalogRowsSQL(scopeDefinitions)
	}
	deadline := time.Now().Add(patience)
	for first := pinned + beginLockGuardSQL; ; {
		busy, err := g.queryFirstObject(first + rows + "SAVEPOINT definitions;\n" + definitions)
		if err != nil || busy == nil {
			return err
		}
		if time.Now().After(deadline) {
			return g.lockedError(activate.ErrBusy, *busy)
		}
		first = "ROLLBACK;\n" + beginLockGuardSQL + busy.awaitLockSQL(time.Until(deadline))
	}
}

// lockNewRelations extends the locks to the relations that were created just before the snapshot.
func (g *schemaLockGuard) lockNewRelations(versions []string) error {
	g.versions = versions
	busy, err := g.queryFirstObject(lockRelationsSQL("("+relationsWithRows+" OR "+relationsWithoutRows+")", 0))
	if err != nil || busy == nil {
		return err
	}
	return g.lockedError(errDumpDisturbed, *busy)
}

// checkSchemaUnchanged returns errDumpDisturbed if an object that the workers depend on is no longer as in the snapshot.
func (g *schemaLockGuard) checkSchemaUnchanged() error {
	o, err := g.queryFirstObject(changedObjectSQL(g.versions, !g.released))
	if err != nil || o == nil {
		return err
	}
	return g.errorWithQueriedReason(errDumpDisturbed, o.describeSQL()+" || ' was changed meanwhile'")
}

// releaseDefinitionLocks lets the application change views and functions again, once the workers have read all definitions.
func (g *schemaLockGuard) releaseDefinitionLocks() error {
	if err := g.checkSchemaUnchanged(); err != nil {
		return err
	}
	g.released = true
	_, err := g.query("ROLLBACK TO definitions;")
	return err
}

// describeSQL returns an expression that describes o to a person.
func (o catalogObject) describeSQL() string {
	described := "tableoid, oid"
	if o.catalog == "pg_enum" {
		described = "'pg_type'::regclass, enumtypid"
	}
	return fmt.Sprintf("coalesce((SELECT pg_describe_object(%s, 0) FROM %s WHERE oid = %d), %s)", described, identifier(o.catalog), o.oid, literal("an entry of "+o.catalog))
}

// lockedError returns an error that names o and those who lock it. It omits their queries, which may hold secrets.
func (g *schemaLockGuard) lockedError(kind error, o catalogObject) error {
	return g.errorWithQueriedReason(kind, fmt.Sprintf(`%s || ' is locked by ' || coalesce((SELECT string_agg(who, ' and ') FROM (SELECT DISTINCT granted, CASE WHEN l.pid IS NULL
	THEN (SELECT format('the prepared transaction %%L', gid) FROM pg_prepared_xacts JOIN pg_locks x ON x.transactionid = transaction WHERE x.virtualtransaction = l.virtualtransaction LIMIT 1)
	ELSE format('process %%s (user %%L, application %%L, in a transaction for %%s%%s)', l.pid, usename, application_name, date_trunc('second', clock_timestamp() - xact_start),
		CASE WHEN NOT granted THEN ', waiting for process ' || array_to_string(pg_blocking_pids(l.pid), ', ') END) END AS who
	FROM pg_locks l LEFT JOIN pg_stat_activity a USING (pid) WHERE pid IS DISTINCT FROM pg_backend_pid() AND (granted AND transactionid = (SELECT xmax FROM %s WHERE oid = %d)
		OR relation = %[3]d AND %s AND mode IN ('AccessExclusiveLock', 'ShareRowExclusiveLock')) ORDER BY granted DESC LIMIT 3) holders), 'other sessions')`,
		o.describeSQL(), identifier(o.catalog), o.oid, inThisDatabaseSQL))
}

const inThisDatabaseSQL = "database = (SELECT oid FROM pg_database WHERE datname = current_database())"

// refreshActivitySQL makes pg_stat_activity current, which is otherwise read once in a transaction. It prints an empty line.
const refreshActivitySQL = "SELECT pg_stat_clear_snapshot();\n"

// errorWithQueriedReason returns an error that wraps kind, with the value of a SQL expression as its reason.
func (g *schemaLockGuard) errorWithQueriedReason(kind error, expression string) error {
	rows, err := g.query(refreshActivitySQL + "SELECT json_build_array(" + expression + ");")
	if err != nil || len(rows) == 0 {
		return errors.Join(kind, err)
	}
	return fmt.Errorf("%w: %s", kind, rows[0].Text(0))
}

// lockHandshakeCatalog is a catalog that each worker reads before it locks a table, and that applications rarely use. See reorderLockQueueSQL.
const lockHandshakeCatalog = "pg_foreign_table"

// reorderLockQueueSQL moves the dump's workers ahead of applications that wait for the locking session. The server learns that this session depends
// on the workers only when it asks for a lock that they hold. The deadlock detector then reorders the queues, and aborts nobody.
const reorderLockQueueSQL = `DO $$ BEGIN SET LOCAL lock_timeout = 5; LOCK ` + lockHandshakeCatalog + `; RAISE lock_not_available; EXCEPTION WHEN ` + lockFailureConditions + ` THEN END $$;`

const workerSessionsSQL = "FROM pg_stat_activity WHERE application_name = current_setting('application_name') AND pid <> pg_backend_pid()"

// waitingWorkersSQL prints for each waiting worker: its process, the relation, whether it only stands in a queue behind other waiters, and
// whether its wait, or overtaking, could be part of a true deadlock. It reads pg_locks, which is costly, only if a worker waits.
const waitingWorkersSQL = `WITH locks AS MATERIALIZED (TABLE pg_locks), waits AS (SELECT pid, relation FROM locks WHERE NOT granted)
SELECT json_build_array(pid, coalesce(relation, 0), holders = '{}', EXISTS (SELECT FROM waits a WHERE a.pid = ANY (holders) OR a.pid NOT IN (SELECT pid ` + workerSessionsSQL + `)
	AND a.pid IN (SELECT pid FROM locks WHERE relation = '` + lockHandshakeCatalog + `'::regclass AND ` + inThisDatabaseSQL + `)))
FROM waits w, LATERAL (SELECT ARRAY(SELECT unnest(pg_blocking_pids(w.pid)) EXCEPT SELECT pid FROM waits WHERE relation = w.relation) AS holders) h
WHERE EXISTS (SELECT ` + workerSessionsSQL + ` AND wait_event_type = 'Lock') AND pid IN (SELECT pid ` + workerSessionsSQL + `);`

// blockedCatalogSQL prints a system catalog whose VACUUM FULL or REINDEX waits for the dump. Meanwhile nobody can connect, not even pg_dump.
const blockedCatalogSQL = refreshActivitySQL + `SELECT json_build_array('pg_class', relation) FROM pg_locks WHERE EXISTS (SELECT FROM pg_stat_activity WHERE wait_event = 'relation')
	AND CASE WHEN NOT granted AND mode = 'AccessExclusiveLock' AND relation < 16384 THEN pg_blocking_pids(pid) && (ARRAY(SELECT pid ` + workerSessionsSQL + `) || pg_backend_pid()) END;`

// waitingDumpWorker is a session of the dump that waits for the lock on a relation.
type waitingDumpWorker struct {
	pid      string
	relation int64
}

// keepWorkersUnblocked resolves the lock waits of the dump's sessions (pg_dump and the fingerprint query), until done is closed or ctx ends.
func (g *schemaLockGuard) keepWorkersUnblocked(ctx context.Context, done <-chan struct{}) error {
	var since map[waitingDumpWorker]time.Time
	for {
		select {
		case <-done:
			return context.Cause(ctx)
		case <-ctx.Done():
			return context.Cause(ctx)
		case <-time.After(guardPollInterval):
		}
		wanted, err := g.queryFirstObject(blockedCatalogSQL)
		if err != nil {
			return err
		}
		if wanted != nil {
			return g.lockedError(errDumpDisturbed, *wanted)
		}
		rows, err := g.query(waitingWorkersSQL)
		if err == nil {
			since, err = g.unblockWorkers(rows, since)
		}
		if err != nil {
			return err
		}
	}
}

// unblockWorkers acts on the result of waitingWorkersSQL. It returns since when each worker has waited, or errDumpDisturbed to retry the dump.
func (g *schemaLockGuard) unblockWorkers(waiting []dbserver.Row, before map[waitingDumpWorker]time.Time) (since map[waitingDumpWorker]time.Time, err error) {
	since, queued := map[waitingDumpWorker]time.Time{}, false
	for _, row := range waiting {
		w := waitingDumpWorker{pid: row.Text(0)}
		if w.relation, err = row.Count(1); err != nil {
			return nil, err
		}
		if since[w] = before[w]; since[w].IsZero() {
			since[w] = time.Now()
		}
		if row.Text(3) == "true" || time.Since(since[w]) > workerLockTimeout {
			return nil, g.lockedError(errDumpDisturbed, catalogObject{catalog: "pg_class", oid: w.relation})
		}
		queued = queued || row.Text(2) == "true"
	}
	if queued {
		_, err = g.query(reorderLockQueueSQL)
	}
	return since, err
}

// terminateWorkers ends the workers' sessions. A session that waits or computes keeps its locks when only its client is killed.
func (g *schemaLockGuard) terminateWorkers() {
	_, _ = g.query(refreshActivitySQL + "SELECT json_build_array(pg_terminate_backend(pid)) " + workerSessionsSQL + ";") // the error is ignored, because the query fails only if the server is gone
}
