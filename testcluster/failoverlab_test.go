//go:build linux

package testcluster

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/activate/modules/pgserver/pglocal"
	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	commitsPort = observerPort + 1
	// failoverTimeout is a limit for a broken failover, not an expectation.
	failoverTimeout = 2 * time.Minute
)

var (
	pgWriterOnce = sync.OnceValues(func() (string, error) { return build("pgwriter", "./testcluster/pgwriter", false) })
	commitsURL   = fmt.Sprintf("http://%s:%d", ObserverHost, commitsPort)
)

// commitJournal takes the reports of pgwriter. It listens beside the observer, whose own journal they would flood.
type commitJournal struct {
	t   testing.TB
	mu  sync.Mutex
	all commitHistory
}

func startCommitJournal(c *Cluster) *commitJournal {
	l, err := c.network.listen(commitsPort)
	succeeded(c.t, err)
	j, known := &commitJournal{t: c.t}, commitRows{}
	server := &http.Server{Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var a commitAttempt
		if json.NewDecoder(r.Body).Decode(&a) != nil {
			panic(http.ErrAbortHandler) // a writer that still lives sends it again
		}
		j.mu.Lock()
		defer j.mu.Unlock()
		if a.At = time.Now(); !known[a.row()] {
			j.all, known[a.row()] = append(j.all, a), true
		}
	})}
	go server.Serve(l)
	c.t.Cleanup(func() { server.Close() })
	return j
}

func (j *commitJournal) history() commitHistory {
	j.mu.Lock()
	defer j.mu.Unlock()
	return slices.Clip(j.all)
}

// awaitWrites waits until each session on the nodes has made a new commit.
func (j *commitJournal) awaitWrites(nodes ...*Node) {
	j.t.Helper()
	from := len(j.history())
	Await(j.t, "writes", failoverTimeout, func() error {
		var bad []string
		for _, n := range nodes {
			bad = append(bad, j.history()[from:].stalled(n.Name)...)
		}
		return firstFindings(bad)
	})
}

func firstFindings(bad []string) error {
	if len(bad) == 0 {
		return nil
	}
	return fmt.Errorf("%d findings: %s", len(bad), strings.Join(bad[:min(len(bad), 10)], "\n"))
}

// failoverSetup describes a server, its database, and a writer on each node.
type failoverSetup struct {
	nodes, replicas int
	strict          bool
	image           bool // the server's programs are in one
	path            Path
	measured        bool // the default take_over, and writers that are quick enough to time a pause
}

func (s failoverSetup) String() string {
	return fmt.Sprintf("nodes=%d,replicas=%d,strict=%v,image=%v,rtt=%v", s.nodes, s.replicas, s.strict, s.image, s.path.RoundTrip)
}

const (
	shortTakeOver = 2 * time.Second
	measuredPause = "20ms"
	imageServer   = `type = "image"
  image    = "./postgres.tar"
  database = "postgresql"
  run {
    command = ["-c", "max_standby_streaming_delay=-1"]
    env     = { POSTGRES_USER = "app", POSTGRES_PASSWORD = "hush", POSTGRES_DB = "db" }
  }`
)

// database returns the service that the writers use.
func (s failoverSetup) database() string {
	if s.image {
		return "postgres"
	}
	return "db"
}

func (s failoverSetup) model(pin *Node) string {
	policy, pause := fmt.Sprintf("state { take_over = %q }", shortTakeOver), "200ms"
	if s.measured {
		policy, pause = "", measuredPause
	}
	programs := ""
	if dir := testkit.Programs(); dir != "" {
		programs = fmt.Sprintf(", postgresqlPrograms = %q", dir)
	}
	server := fmt.Sprintf("type = \"postgresql\"\nsettings = { max_standby_streaming_delay = -1%s }", programs)
	data, url := `service "db" { type = "postgresql-database" }`, "dep.db.url"
	if s.image {
		server, data, url = imageServer, "", `"postgres://app:hush@postgres/db"`
	}
	text := fmt.Sprintf(`
service "postgres" {
  %s
  replicas = %d
  strict   = %v
  %s
}
%s
service "writer" {
  type       = "process"
  package    = "./writer"
  instances  = "all"
  depends_on = [%q]
  run {
    command = ["bin/pgwriter"]
    env     = { DATABASE_URL = %s, PGSSLMODE = "disable", REPORT_URL = %q, PAUSE_KEPT = %q, PAUSE_NEW = "1s" }
  }
}
`, server, s.replicas, s.strict, policy, data, s.database(), url, commitsURL, pause)
	if pin != nil {
		text += fmt.Sprintf("distribution {\n  pin = { postgres = [%q] }\n}\n", pin.Name)
	}
	return text
}

// failoverLab is a cluster that runs a failoverSetup.
type failoverLab struct {
	pin      *Node   // in the deployed model
	suspects []*Node // on which the server has failed

	*commitJournal
	c     *Cluster
	setup failoverSetup
	dir   string // of the model
	// The roles at the last awaitSync.
	primary  *Node
	replicas []*Node
}

// postgresBin returns the directory of the installation that nodes choose.
func postgresBin(t testing.TB) string {
	if len(pglocal.Installed()) == 0 {
		testkit.Missing(t, "no PostgreSQL (make deps)")
	}
	return pglocal.Installed()[0]
}

func newFailoverLab(c *Cluster, setup failoverSetup) *failoverLab {
	postgresBin(c.t)
	l := &failoverLab{commitJournal: startCommitJournal(c), c: c, setup: setup, dir: c.t.TempDir()}
	succeeded(c.t, copyProgram(must(c.t, pgWriterOnce), filepath.Join(l.dir, "writer/bin/pgwriter")))
	if setup.image {
		makePostgresImages(c.t, l.dir)
	}
	c.t.Cleanup(l.explain)
	return l
}

func startFailoverLab(t testing.TB, setup failoverSetup, options ...Option) *failoverLab {
	if !setup.measured { // its syncs would cost nothing
		options = append([]Option{WithExt4(roomyDisk)}, options...)
	}
	l := newFailoverLab(Start(t, setup.nodes, options...), setup)
	l.deploy(nil)
	if setup.path != (Path{}) {
		l.c.ShapeAll(setup.path)
	}
	l.verify()
	return l
}

func (l *failoverLab) deploy(pin *Node, args ...string) {
	l.t.Helper()
	succeeded(l.t, l.tryDeploy(pin, args...).Failure())
}

func (l *failoverLab) tryDeploy(pin *Node, args ...string) Result {
	l.pin = pin
	succeeded(l.t, os.WriteFile(filepath.Join(l.dir, "services.hcl"), []byte(l.setup.model(pin)), 0o644))
	return l.c.Up()[0].DeployDir(l.dir, args...)
}

// explain prints what an operator would look at, if the test has failed.
func (l *failoverLab) explain() {
	if !l.t.Failed() || len(l.c.Up()) == 0 {
		return
	}
	n, err := l.c.Leader()
	if err != nil {
		n = l.c.Up()[0]
	}
	for _, command := range []string{"status", "events", "logs postgres"} {
		ctx, cancel := context.WithTimeout(context.Background(), queryTimeout)
		r := n.CLI(ctx, strings.Fields(command)...)
		cancel()
		l.t.Logf("=== %s on %s\n%s", command, n.Name, tail([]byte(r.Stdout+r.Stderr), reportLines))
	}
}

// except returns all nodes but some.
func (l *failoverLab) except(nodes ...*Node) []*Node {
	return slices.DeleteFunc(slices.Clone(l.c.Nodes()), func(n *Node) bool { return slices.Contains(nodes, n) })
}

// bystanders returns the nodes that have no copy of the data.
func (l *failoverLab) bystanders() []*Node {
	return l.except(append([]*Node{l.primary}, l.replicas...)...)
}

// inSync notes the roles. It returns nil if the system has settled with exactly the wanted replicas, all in sync.
func (l *failoverLab) inSync() error {
	s, err := l.c.settled(1)
	if err != nil {
		return err
	}
	i := slices.IndexFunc(s.Instances, func(in Instance) bool { return in.Role == api.RolePrimary && in.Phase == phaseActive })
	if i < 0 {
		return errors.New("no primary is active")
	}
	l.primary, l.replicas = l.c.NodeNamed(s.Instances[i].Node), nil
	for _, r := range s.Replicas {
		if r.Status != "sync" {
			return fmt.Errorf("the replica on %s is %s: %s", r.Node, r.Status, r.Reason)
		}
		l.replicas = append(l.replicas, l.c.NodeNamed(r.Node))
	}
	// A pin takes the server back to a suspect only after ten minutes. Until then that node has one more replica.
	pinWaits := slices.Contains(l.suspects, l.pin) && slices.Contains(l.replicas, l.pin) && len(l.replicas) == l.setup.replicas+1
	if len(l.replicas) != l.setup.replicas && !pinWaits {
		return fmt.Errorf("replicas: %+v", s.Replicas)
	}
	return nil
}

func (l *failoverLab) awaitSync() {
	l.t.Helper()
	Await(l.t, "replicas in sync", failoverTimeout, l.inSync)
}

func (*failoverLab) serverPath(n *Node, name string) string { return serverOn{n, system}.path(name) }

func (*failoverLab) ask(n *Node, query string, args ...any) ([][]string, error) {
	return serverOn{n, system}.ask(query, args...)
}

// rows returns those on a node that were inserted before a time.
func (l *failoverLab) rows(n *Node, before time.Time) (commitRows, error) {
	list, err := l.ask(n, "SELECT session, number FROM public.commits WHERE at < $1", before)
	rows := commitRows{}
	for _, row := range list {
		rows[strings.Join(row, " ")] = true
	}
	return rows, err
}

// verify waits until all nodes write and all copies are equal, and applies the rules to the whole history.
func (l *failoverLab) verify() {
	l.t.Helper()
	l.awaitWrites(l.c.Nodes()...)
	h, now := l.history(), time.Now()
	var rows commitRows
	Await(l.t, "replicas in sync, with equal rows", failoverTimeout, func() (err error) {
		if err = l.inSync(); err != nil {
			return err
		}
		rows, err = l.rows(l.primary, now)
		for _, n := range l.replicas {
			if theirs, failure := l.rows(n, now); failure != nil || !maps.Equal(rows, theirs) {
				err = errors.Join(err, failure, fmt.Errorf("%s has %d rows, and the primary %d", n.Name, len(theirs), len(rows)))
			}
		}
		return err
	})
	succeeded(l.t, firstFindings(h.lost(rows)), firstFindings(h.twoPrimaries()), firstFindings(h.restarted(l.c.Observer().Events())))
}
