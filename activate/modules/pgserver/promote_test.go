package pgserver

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/modules/engine"
	"github.com/isonomia-mesh/isonomia/internal/wait"
)

// await asks until the first value of a query is true.
func (r *rig) await(query string) {
	r.t.Helper()
	var rows [][]string
	var err error
	if !wait.Retry(r.t.Context(), time.Minute, 50*time.Millisecond, func() bool {
		rows, err = r.layout().Ask(r.t.Context(), query)
		return err == nil && rows[0][0] == "true"
	}) {
		r.t.Fatalf("%s: %q, %v", query, rows, err)
	}
}

// client returns psql for the role client, over TCP. options are part of its connection string.
func (r *rig) client(port int, options, statement string) *exec.Cmd {
	s, err := Open(r.t.Context(), r.in)
	r.must(err)
	c := exec.CommandContext(r.t.Context(), filepath.Join(s.Bin, "psql"), "-XAtqc", statement, "dbname=postgres user=client "+options)
	c.Env = []string{"PGHOST=" + r.in.Spec.Host, "PGPORT=" + strconv.Itoa(port), "PGPASSWORD=secret"}
	return c
}

const makeClient = "CREATE ROLE client LOGIN PASSWORD 'secret'"

// holdUp runs a query on the standby that keeps it from replaying the insertion of a row.
func (r *rig) holdUp(primary *rig, row int) {
	r.t.Helper()
	s, err := r.Standby(r.t.Context(), r.in)
	r.must(err)
	port, err := s.Follow(r.t.Context(), r.wayTo(primary))
	report := r.client(port, "", "SELECT pg_sleep(3600) FROM public.t")
	r.must(err, report.Start())
	r.t.Cleanup(func() { report.Wait() })
	r.await("SELECT EXISTS (SELECT FROM pg_stat_activity WHERE wait_event = 'PgSleep')")
	primary.exec(fmt.Sprintf("BEGIN; LOCK public.t; INSERT INTO public.t VALUES (%d); COMMIT", row))
	flushed, err := primary.layout().Ask(r.t.Context(), "SELECT pg_current_wal_flush_lsn()")
	r.must(err)
	r.await(fmt.Sprintf("SELECT pg_last_wal_receive_lsn() >= '%s' AND EXISTS (SELECT FROM pg_locks WHERE NOT granted)", flushed[0][0]))
}

func TestQueriesHoldUpNoPromotion_Long(t *testing.T) {
	a := newRig(t)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	b := a.other("b")
	b.in.Settings = map[string]string{"max_standby_streaming_delay": "-1", "max_standby_archive_delay": "-1"}
	a.must(a.start())
	a.exec(makeClient + "; CREATE TABLE public.t AS SELECT 1 n; GRANT SELECT ON public.t TO client")
	a.must(b.copyFrom(a, Standby.Clone))
	b.awaitRows(a, "1")

	b.holdUp(a, 2)
	c, err := a.layout().Senders(ctx, engine.Primary)
	a.must(err)
	defer c.Close()
	position, err := c.Checkpoint(ctx)
	a.must(err, b.layout().CheckpointAt(ctx, position)) // as ahead of a switchover

	a.exec("SELECT pg_switch_wal(); CREATE TABLE public.u (); SELECT pg_switch_wal(); DROP TABLE public.u; SELECT pg_switch_wal(); INSERT INTO public.t VALUES (3)")
	b.awaitRows(a, "1 2 3")
	b.holdUp(a, 4)
	b.must(b.Start(ctx, b.in))
	b.want("postgres", "SELECT timeline_id FROM pg_control_checkpoint()", "3") // in place first
	b.want("postgres", listRows, "1 2 3 4")
}
