// Command pgwriter is a test service that commits numbered rows to PostgreSQL, and reports each acknowledged one out of band.
//
// One session keeps its connection, and pauses for $PAUSE_KEPT between commits. Another connects for each commit, and pauses
// for $PAUSE_NEW. Both use $DATABASE_URL. Neither has a timeout, so a connection that hangs for ever fails the test.
// The outcome of each attempt is posted to $REPORT_URL before the session's next attempt begins.
package main

import (
	"bytes"
	"crypto/rand"
	"database/sql"
	"encoding/json"
	"errors"
	"log"
	"net/http"
	"os"
	"time"

	"github.com/lib/pq"
)

const (
	create = `CREATE TABLE IF NOT EXISTS commits (session text, number int, at timestamptz DEFAULT clock_timestamp(), PRIMARY KEY (session, number))`
	// The insert statement returns the PostgreSQL timeline and start time, which identify the server that committed the row.
	insert = `INSERT INTO commits VALUES ($1, $2) RETURNING left(pg_walfile_name(pg_current_wal_insert_lsn()), 8) || ' ' || pg_postmaster_start_time()`

	undefinedTable = "42P01"
	reportPause    = 100 * time.Millisecond
)

// commitAttempt is the outcome of one attempt to commit a row. Either Server or Failure is set.
type commitAttempt struct {
	Node, Boot, Kind string
	Number           int
	Server, Failure  string
}

func main() {
	node, hostErr := os.Hostname()
	kept, keptErr := time.ParseDuration(os.Getenv("PAUSE_KEPT"))
	fresh, freshErr := time.ParseDuration(os.Getenv("PAUSE_NEW"))
	connector, err := pq.NewConnector(os.Getenv("DATABASE_URL"))
	if err := errors.Join(hostErr, keptErr, freshErr, err); err != nil {
		log.Fatal(err)
	}
	boot, unpooled := rand.Text()[:8], sql.OpenDB(connector)
	unpooled.SetMaxIdleConns(0)
	go commitRowsForever(unpooled, commitAttempt{Node: node, Boot: boot, Kind: "new"}, fresh)
	commitRowsForever(sql.OpenDB(connector), commitAttempt{Node: node, Boot: boot, Kind: "kept"}, kept)
}

func commitRowsForever(db *sql.DB, session commitAttempt, pause time.Duration) {
	for ; ; time.Sleep(pause) {
		session.Number++
		a := session
		server, err := commitRow(db, a)
		if refusal, ok := errors.AsType[*pq.Error](err); ok && refusal.Code == undefinedTable {
			_, creating := db.Exec(create)
			err = errors.Join(err, creating)
		}
		if err == nil {
			a.Server = server
		} else {
			a.Failure = err.Error()
		}
		for reportAttempt(a) != nil {
			time.Sleep(reportPause)
		}
	}
}

func commitRow(db *sql.DB, a commitAttempt) (server string, err error) {
	tx, err := db.Begin()
	if err != nil {
		return "", err
	}
	defer func() { _ = tx.Rollback() }() // the rollback fails harmlessly after a commit
	if err := tx.QueryRow(insert, a.Node+"/"+a.Boot+"/"+a.Kind, a.Number).Scan(&server); err != nil {
		return "", err
	}
	return server, tx.Commit()
}

func reportAttempt(a commitAttempt) error {
	body, err := json.Marshal(a)
	if err != nil {
		return err
	}
	answer, err := http.Post(os.Getenv("REPORT_URL"), "application/json", bytes.NewReader(body))
	if err != nil {
		return err
	}
	return answer.Body.Close()
}
