//go:build linux

package testcluster

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// A replica whose disk goes back in time lags, although the log calls it sync. Its promotion loses commits, and the checker must say so.
func TestFailoverToALaggingReplicaIsCaught_Long(t *testing.T) {
	t.Parallel()
	l := startFailoverLab(t, failoverSetup{nodes: 3, replicas: 1})
	replica := l.replicas[0]
	data, older := l.serverPath(replica, "live"), filepath.Join(replica.dir, "older")
	before := l.history()
	replica.Freeze()
	runHere(t, "cp", "-a", data, older)
	replica.Thaw()
	l.verify()

	l.primary.PowerOff()
	replica.PowerOff()
	succeeded(t, os.RemoveAll(data))
	runHere(t, "mv", older, data)
	replica.PowerOn()
	l.awaitWrites(l.except(l.primary)...)

	h := l.history()
	rows, err := l.rows(replica, time.Now())
	succeeded(t, err, firstFindings(before.lost(rows)))
	if len(h.lost(rows)) == 0 {
		t.Fatal("the checker misses no commit")
	}
	t.Logf("the checker misses %d of %d commits", len(h.lost(rows)), len(h.acknowledged()))
}

// outlastLease requires that the nodes write for much longer than a lease lasts, and that the server is not restarted.
func (l *failoverLab) outlastLease(nodes ...*Node) {
	l.t.Helper()
	for began := time.Now(); time.Since(began) < 2*(exclusiveLeaseDuration+shortTakeOver); {
		l.awaitWrites(nodes...)
	}
	l.wantOneServer()
}

func (l *failoverLab) wantOneServer() {
	l.t.Helper()
	if all := l.history().servers(); len(all) != 1 {
		l.t.Fatalf("the server was restarted or replaced: %q", all)
	}
}

// Without a quorum, a primary runs for as long as it reaches its replica.
//
//soak:failovers
func TestFailoverWithoutAQuorum_Long(t *testing.T) {
	t.Parallel()
	l := startFailoverLab(t, failoverSetup{nodes: 5, replicas: 1})
	pair := []*Node{l.primary, l.replicas[0]}
	l.c.Partition(pair)
	l.outlastLease(pair...)
	l.c.Heal()
	l.verify()
	l.wantOneServer()

	l.c.Partition()
	Await(t, "the end of a primary that is alone", failoverTimeout, func() error {
		w, err := l.primary.World()
		if len(w.Service("postgres")) > 0 {
			return errors.New("it runs")
		}
		return err
	})
	l.c.Heal()
	l.verify()
}

//soak:failovers
func TestFailoverWithoutAgents_Long(t *testing.T) {
	t.Parallel()
	l := startFailoverLab(t, failoverSetup{nodes: 3, replicas: 1})
	for _, n := range l.c.Nodes() {
		n.KillAgent()
	}
	l.outlastLease(l.c.Nodes()...)
	succeeded(t, l.c.each(l.c.Nodes(), func(n *Node) error { return n.startAgent() }))
	l.verify()
	l.wantOneServer()
}

// The replica's disk fills up, and the only other node has another version. The primary goes on, and the problems say why it is alone.
//
//soak:failovers
func TestFailoverWithoutAFitNode_Long(t *testing.T) {
	other := testkit.PostgreSQL17(t)
	t.Parallel()
	c := New(t, 3, WithDisk(600<<20))
	primary, full, odd := c.Node(0), c.Node(1), c.Node(2)
	deployed(t, odd.Exec(t.Context(), "/bin/sh", "-ec", "mount -t tmpfs -o mode=755 none /usr/lib/postgresql; ln -s "+other+" /usr/lib/postgresql/17"))
	c.Start()
	c.AwaitVoters(3)
	l := newFailoverLab(c, failoverSetup{nodes: 3, replicas: 1})
	l.deploy(primary)
	l.verify()

	if r := l.tryDeploy(odd); r.Code == ExitDone || !strings.Contains(r.Stdout+r.Stderr, "the node has PostgreSQL 17") {
		t.Fatalf("a move to another version: exit code %d: %s%s", r.Code, r.Stdout, r.Stderr)
	}
	empty := fill(t, full, 4<<20) // the agent can go on, but no further WAL segment fits
	_, err := l.ask(primary, "CREATE TABLE public.ballast AS SELECT repeat('x', 1000) FROM generate_series(1, 40000)")
	succeeded(t, err)
	Await(t, "problems that name the cause", failoverTimeout, func() error {
		all, err := primary.API().Overview(t.Context(), true)
		has := func(code, words string) bool {
			return slices.ContainsFunc(all.Problems, func(p api.Problem) bool { return p.Code == code && regexp.MustCompile(words).MatchString(p.Message) })
		}
		if !has("unprotected", full.Name) || !has("replica_failing", "space|full") {
			return errors.Join(err, fmt.Errorf("%+v", all.Problems))
		}
		t.Logf("%+v", all.Problems)
		return nil
	})
	l.awaitWrites(c.Nodes()...)
	empty()
	l.verify()
	l.wantOneServer()
	if _, err := os.Stat(l.serverPath(odd, "live")); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("the node with another version got data: %v", err)
	}
}

// The clients on a primary's own node pass no proxy that could reset them, and by now no replica there ends the server.
//
//soak:failovers
func TestHungFormerPrimaryFreesItsClients(t *testing.T) {
	soak.Only(t)
	Require(t)
	t.Parallel()
	l := startFailoverLab(t, failoverSetup{nodes: 3, replicas: 1}, WithoutInvariants()) // a killed server leaves its socket until the next start
	former, heir, spare := l.primary, l.replicas[0], l.bystanders()[0]
	l.c.Partition([]*Node{former}, l.except(former))
	deployed(t, former.Exec(t.Context(), "/bin/sh", "-c", "pkill -STOP -f '^postgres: .*db~writer'"))
	Await(t, "a replica in its place", failoverTimeout, func() error {
		s, err := heir.Status()
		if err == nil && (len(s.Replicas) != 1 || s.Replicas[0].Node != spare.Name) {
			err = fmt.Errorf("replicas: %+v", s.Replicas)
		}
		return err
	})
	l.c.Heal()
	healed := len(l.history())
	Await(t, "its clients, well before a server's grace time is over", time.Minute, func() error {
		return firstFindings(l.history()[healed:].stalled(former.Name))
	})
	l.verify()
}
