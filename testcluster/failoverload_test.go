//go:build linux

package testcluster

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/modules/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
)

// TestNoFailoverUnderLoad holds up a primary in three ways that are no failure. It must stay, with its short take_over too.
//
//soak:failovers
func TestNoFailoverUnderLoad(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	each := soak.Pick(0, 30*time.Second, 200*time.Second)
	l := startFailoverLab(t, failoverSetup{nodes: 3, replicas: 1})
	succeeded(t, l.pgbench(l.primary, "-i -I dtGvp -s 2").Failure())
	for _, burden := range []func(time.Duration){l.overload, l.fillSlots, l.lockCatalogs} {
		burden(each)
		l.verify()
		l.wantOneServer()
	}
	if events := l.primary.CLI(t.Context(), "events", "--tail=-1").Stdout; strings.Contains(events, "cannot commit") {
		t.Errorf("the primary was said to fail:\n%s", events)
	}
}

func (l *failoverLab) overload(d time.Duration) {
	var load sync.WaitGroup
	defer load.Wait()
	load.Go(func() { l.pgbench(l.primary, fmt.Sprintf("-n -C -c 20 -T %.0f", d.Seconds())) }) // a refused connection may end it
	succeeded(l.t, l.pgbench(l.primary, fmt.Sprintf("-n -c 60 -j 4 -T %.0f", d.Seconds())).Failure())
}

// fillSlots takes those of the superuser too.
func (l *failoverLab) fillSlots(d time.Duration) {
	ctx, cancel := context.WithTimeout(l.t.Context(), d)
	defer cancel()
	refusals := 0
	repeatEvery(ctx, 10*time.Millisecond, func() {
		if conn, err := (serverOn{l.primary, system}).connect(ctx); err == nil {
			context.AfterFunc(ctx, conn.Close)
		} else if strings.Contains(err.Error(), "too many clients") {
			refusals++
		}
	})
	if refusals == 0 {
		l.t.Fatal("the slots were never full")
	}
}

// lockCatalogs lets no session begin, and the writers' inserts wait.
func (l *failoverLab) lockCatalogs(d time.Duration) {
	var conn *pglocal.Conn
	Await(l.t, "a session", failoverTimeout, func() (err error) {
		conn, err = serverOn{l.primary, system}.connect(l.t.Context())
		return err
	})
	defer conn.Close()
	_, err := conn.Query(l.t.Context(), fmt.Sprintf("DO $$ BEGIN LOCK public.commits, pg_authid, pg_database; PERFORM pg_sleep(%.0f); END $$", d.Seconds()))
	succeeded(l.t, err)
}
