//go:build linux

package testcluster

import (
	"errors"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Faults of a server whose node lives.

func (r *failoverRound) server() serverOn { return serverOn{r.primary, system} }

// loseWAL cuts the primary's power, and takes WAL with acknowledged commits from its disk.
func (r *failoverRound) loseWAL() {
	forget := r.server().markWAL()
	r.awaitWrites(r.c.Nodes()...)
	r.primary.PowerOff()
	forget()
	r.primary.PowerOn()
}

// loseDatabase deletes the directory of db under the running primary.
func (r *failoverRound) loseDatabase() {
	rows, err := r.ask(r.primary, "SELECT oid FROM pg_database WHERE datname = 'db'")
	succeeded(r.t, err)
	succeeded(r.t, os.RemoveAll(r.serverPath(r.primary, "live/base/"+rows[0][0])))
}

// holdUpReplicas gives each a query for which its replay waits without a limit.
func (r *failoverRound) holdUpReplicas() {
	_, err := r.ask(r.primary, "CREATE TABLE IF NOT EXISTS public.report ()")
	succeeded(r.t, err)
	for _, n := range r.replicas {
		r.awaitRow(n, "SELECT FROM public.report RIGHT JOIN (SELECT) AS one ON true")
		r.queries.Go(func() { _, _ = r.ask(n, "SELECT count(*), pg_sleep(3600) FROM public.report") }) // the failover ends it
		r.awaitRow(n, "SELECT FROM pg_stat_activity WHERE wait_event = 'PgSleep'")
	}
	_, err = r.ask(r.primary, "DROP TABLE public.report")
	succeeded(r.t, err)
	for _, n := range r.replicas {
		r.awaitRow(n, "SELECT FROM pg_stat_activity WHERE backend_type = 'startup' AND wait_event_type = 'Lock'")
	}
	r.note("held up", func() {
		for _, n := range r.replicas { // on those that are still replicas
			_, _ = r.ask(n, "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'PgSleep'")
		}
		r.queries.Wait()
	})
}

func (l *failoverLab) awaitRow(n *Node, query string) {
	l.t.Helper()
	Await(l.t, query, failoverTimeout, func() error {
		rows, err := l.ask(n, query)
		if err == nil && len(rows) == 0 {
			return errors.New("no row")
		}
		return err
	})
}

// outliveServer waits for another primary. Where an earlier round has left only suspects, it does what the problem advises.
func (r *failoverRound) outliveServer() {
	r.t.Helper()
	r.suspects = append(r.suspects, r.primary)
	Await(r.t, "another primary", failoverTimeout, func() error {
		all, err := r.replicas[0].API().Overview(r.t.Context(), true)
		if slices.ContainsFunc(all.Problems, func(p api.Problem) bool {
			return p.Code == "primary_failing" && strings.Contains(p.Message, "has just failed") && p.Hint == "isonomia promote postgres"
		}) {
			r.story = append(r.story, "promoted by hand")
			return r.replicas[0].CLI(r.t.Context(), "promote", "postgres", "--yes").Failure()
		}
		s, statusErr := r.replicas[0].Status()
		if !slices.ContainsFunc(s.Instances, func(in Instance) bool { return in.Role == api.RolePrimary && in.Node != r.primary.Name }) {
			return errors.Join(err, statusErr, errors.New("there is none"))
		}
		return nil
	})
	r.survive()
}

func (r *failoverRound) promote() {
	to := r.draw(r.except(r.primary))[0]
	succeeded(r.t, to.CLI(r.t.Context(), "promote", r.setup.database(), "--to", to.Name, "--yes").Failure())
	if r.awaitSync(); r.primary != to {
		r.t.Fatalf("the primary is on %s, not on %s", r.primary.Name, to.Name)
	}
}

// diskFaults need a cluster WithDisk and WithSyncCounters.
var diskFaults = map[string]func(*failoverRound){
	"disk-fails": func(r *failoverRound) {
		n := r.primary
		n.BreakDisk()
		r.note("disk fails", func() { n.PowerOff(); n.PowerOn() }, n)
	},
	"disk-stalls": func(r *failoverRound) { r.primary.StallDisk(); r.note("disk stalls", r.primary.ResumeDisk, r.primary) },
	"disk-fills":  func(r *failoverRound) { r.note("disk fills", fill(r.t, r.primary, 0), r.primary) },
}

//soak:failovers
func TestFailoverOnBadDisks_Long(t *testing.T) {
	t.Parallel()
	l := startFailoverLab(t, failoverSetup{nodes: 3, replicas: 1}, WithDisk(800<<20), WithSyncCounters())
	for i, name := range sorted(diskFaults) {
		r := failoverRound{failoverLab: l, random: rand.New(rand.NewPCG(0, 0))}
		r.run(i, name, func(r *failoverRound) { diskFaults[name](r); r.outliveServer() })
	}
}

//soak:failovers
func TestHeldUpReplicaFollowsTheNextPrimary(t *testing.T) {
	soak.Only(t)
	t.Parallel()
	r := failoverRound{failoverLab: startFailoverLab(t, failoverSetup{nodes: 3, replicas: 2, strict: true})}
	r.run(0, "held-up-replica", failoverFaults["held-up-replica"])
}
