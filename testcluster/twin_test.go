//go:build linux

package testcluster

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
)

// TestTwins runs services under Isonomia, and their twins on the same hosts under a restart loop. Whatever fault
// hits the hosts, no service may do worse than its twin.
//
//soak:twins
func TestTwins(t *testing.T) {
	soak.Only(t)
	Require(t)
	needs(t, "/usr/lib/postgresql/*/bin/initdb", "/usr/bin/redis-server", "/usr/bin/setpriv", tunDevice)
	t.Parallel()
	seed, usual := testkit.Seed(t), soak.Length(t, 0, time.Minute, 22*time.Minute)
	length, lengthErr := time.ParseDuration(cmp.Or(os.Getenv("ISONOMIA_TWINS_FOR"), usual.String()))
	wanted, wantedErr := regexp.Compile(os.Getenv("ISONOMIA_TWINS_FAULTS"))
	if err := errors.Join(lengthErr, wantedErr); err != nil {
		t.Fatalf("ISONOMIA_TWINS_FOR or ISONOMIA_TWINS_FAULTS: %v", err)
	}
	// The clusters mostly wait, so they run at once and share one place among the parallel tests.
	var clusters sync.WaitGroup
	for _, hosts := range []int{1, 2, 3, 5} {
		faults := slices.DeleteFunc(slices.Clone(twinFaults), func(f twinFault) bool { return f.hosts > hosts || !wanted.MatchString(f.name) })
		clusters.Go(func() {
			t.Run(fmt.Sprint("hosts=", hosts), func(t *testing.T) {
				if len(faults) == 0 {
					t.Skipf("no fault of such a cluster matches %q", wanted)
				}
				startTwins(t, hosts).run(faults, rand.New(rand.NewPCG(seed, uint64(hosts))), length)
			})
		})
	}
	clusters.Wait()
}

// twinModel says nothing about placement, health, restarts or copies.
const twinModel = `
service "web" {
  type       = "process"
  package    = "./web"
  depends_on = ["db", "redis"]
  port "main" { assign = 8080 }
  run {
    command = ["bin/testservice"]
    env     = { HOST = self.host, PORT = self.port.main, DATABASE = dep.db.url, REDIS = dep.redis.address.main }
  }
}

service "redis" {
  type     = "redis"
  settings = { redisPassword = "` + twinPassword + `" }
  port "main" {}
}

service "db" {
  type    = "postgresql-database"
  package = "./db"
}

service "postgres" {
  type = "process"
  port "main" { listen = "service" }
  run {
    user        = "postgres"
    stop_signal = "SIGINT"
    command     = ["sh", "-ec", file("postgres.sh")]
    env         = { HOST = self.host, PORT = self.port.main }
  }
  provides_container "postgresql-database" {
    settings = { postgresqlPort = self.port.main, postgresqlRuntimeDir = self.state }
  }
}
`

const twinSchema = "CREATE TABLE numbers (n int);"

// twinPostgres starts both servers. Only the twin has $SCHEMA, because it must make its database itself.
const twinPostgres = `PATH=$(ls -d /usr/lib/postgresql/*/bin | tail -n 1):$PATH
cd "$STATE_DIRECTORY"
if ! [ -e data/PG_VERSION ]; then
  initdb --no-sync -U postgres -A trust -D data
  echo host all all all trust >> data/pg_hba.conf
  if [ "$SCHEMA" ]; then
    echo CREATE DATABASE db | postgres --single -F -D data postgres
    echo "$SCHEMA" | postgres --single -F -D data db
  fi
fi
exec postgres -D data -k "$PWD" -h "$HOST" -p "$PORT" -c shared_buffers=8MB
`

// restartLoop runs the script $0 as systemd does with Restart=always. No two servers share a user: after a reboot
// PostgreSQL would take another one for the process in its old pid file.
const restartLoop = `mkdir -p "$STATE_DIRECTORY"; cd "$STATE_DIRECTORY"; chown $USER .
while :; do
  setpriv --reuid $USER --regid nogroup --clear-groups sh -ec "$0" >> log 2>&1 &
  echo $! > pid; wait; sleep 0.1
done`

// twinService is a service of twinModel, and how its twin runs.
type twinService struct {
	name     string
	user     string
	script   string
	port     int
	open     func(net.Conn) twinSession
	volatile bool // a crash loses the writes since the last checkpoint
}

var twinServices = []twinService{
	{"web", "www-data", "exec " + binDir + "/testservice", 8081, openWeb, false},
	{"redis", "daemon", "exec redis-server --bind $HOST --port $PORT --save 60 1 --requirepass " + twinPassword, 6380, openRedis, true},
	{"postgres", "nobody", twinPostgres, 5433, openPostgres, false},
}

// twinSide is the client of a service or of its twin, with the account of the rounds so far.
type twinSide struct {
	twinClient
	next    int    // the first number of this round
	process string // the one that answered last before it
	lost    []int
	total   twinTally
}

// twinPair is a service and its twin.
type twinPair struct {
	twinService
	host          *Node
	service, twin *twinSide
	pid           int         // of the service on its host, when the round began
	loop          *os.Process // the twin's restart loop
}

// twins is one cluster of the twin test.
type twins struct {
	t     *testing.T
	c     *Cluster
	pairs []*twinPair
}

func startTwins(t *testing.T, hosts int) *twins {
	// With the default of --bind, agents find their addresses themselves.
	c := Start(t, hosts, WithSyncCounters(), WithAgentArgs("--bind", fmt.Sprint("0.0.0.0:", meshPort)))
	w := &twins{t: t, c: c}
	c.AddProgram(TestService(t), "testservice")
	deployed(t, c.Node(0).DeployDir(writeModel(t,
		map[string]string{"services.hcl": twinModel, "postgres.sh": twinPostgres, "db/1.sql": twinSchema},
		map[string]string{"web/bin/testservice": TestService(t)})))
	instances := c.AwaitSettled(smokeTimeout, 1).Instances
	var clients sync.WaitGroup
	t.Cleanup(func() {
		clients.Wait()
		for _, p := range w.powered() {
			syscall.Kill(-p.loop.Pid, syscall.SIGKILL)
		}
	})
	for _, s := range twinServices {
		i := instances[slices.IndexFunc(instances, func(i Instance) bool { return i.Service == s.name })]
		p := &twinPair{twinService: s, host: c.NodeNamed(i.Node)}
		side := func(port int) *twinSide {
			side := &twinSide{c: c, address: fmt.Sprint(p.host.Address(), ":", port), open: s.open}
			clients.Go(func() { side.run(t.Context()) })
			return side
		}
		w.startLoop(p)
		p.service, p.twin = side(i.Ports["main"]), side(s.port)
		w.pairs = append(w.pairs, p)
	}
	w.settle()
	for _, p := range w.pairs { // the first start does not count
		w.endRound(p.service)
		w.endRound(p.twin)
	}
	return w
}

// startLoop starts the twin. Its syncs pass the same filter as an agent's, so that a stalled disk hits it too.
func (w *twins) startLoop(p *twinPair) {
	cmd := exec.Command(binDir+"/hostinit", "run", "--syncs", "/bin/sh", "-c", restartLoop, p.script)
	cmd.Env = append(agentEnv(), "STATE_DIRECTORY="+filepath.Join(etcDir, p.name), "USER="+p.user, "SCHEMA="+twinSchema,
		fmt.Sprint("HOST=", p.host.Address()), fmt.Sprint("PORT=", p.port))
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	listen, err := (&agent{cmd: cmd, syncs: CountSyncs()}).interpose(p.host)
	if err == nil {
		err = w.hostOf(p).start(cmd, allSpaces)
		listen(err == nil)
	}
	if err != nil {
		w.t.Fatalf("start the twin of %s: %v", p.name, err)
	}
	p.loop = cmd.Process
	go cmd.Wait()
}

func (w *twins) hostOf(p *twinPair) *host {
	h, err := p.host.machine.running()
	succeeded(w.t, err)
	return h
}

// twinFile returns the end of a file of the restart loop.
func (p *twinPair) twinFile(name string) string {
	content, _ := os.ReadFile(filepath.Join(p.host.machine.etc, p.name, name))
	return tail(content, reportKeeperLines)
}

// powered returns the pairs whose host is switched on.
func (w *twins) powered() []*twinPair {
	return slices.DeleteFunc(slices.Clone(w.pairs), func(p *twinPair) bool {
		_, err := p.host.machine.running()
		return err != nil
	})
}

// boot switches a machine on. Agent and twins start together; PowerOn would wait for the agent.
func (w *twins) boot(n *Node) {
	w.c.observer.Fault(n.Name, "power on")
	succeeded(w.t, n.machine.switchOn(n.Name))
	n.Launch()
	for _, p := range w.pairs {
		if p.host == n {
			w.startLoop(p)
		}
	}
}

func (w *twins) pair(name string) *twinPair {
	return w.pairs[slices.IndexFunc(w.pairs, func(p *twinPair) bool { return p.name == name })]
}

func (w *twins) crash(pairs ...*twinPair) { w.signal(syscall.SIGKILL, pairs...) }

// signal signals the main processes of services and twins.
func (w *twins) signal(sig syscall.Signal, pairs ...*twinPair) {
	for _, p := range pairs {
		twin, err := strconv.Atoi(p.twinFile("pid"))
		if err == nil {
			err = errors.Join(w.hostOf(p).signal(p.pid, sig), w.hostOf(p).signal(twin, sig))
		}
		if err != nil {
			w.t.Errorf("%s or its twin had ended by itself: %v", p.name, err)
		}
	}
}

// catchUp waits until each twin answers, and its service does too or has fallen too far behind.
func (w *twins) catchUp(pairs ...*twinPair) {
	type numbers struct{ service, twin int }
	from := map[*twinPair]numbers{}
	for _, p := range pairs {
		from[p] = numbers{p.service.count(), p.twin.count()}
	}
	for p, first := range from {
		Await(w.t, "the twin of "+p.name, smokeTimeout, func() error {
			service, twin := p.service.from(first.service), p.twin.from(first.twin)
			if err := answering(twin); err != nil {
				return fmt.Errorf("%w\n%s", err, p.twinFile("log"))
			}
			if leadOf(twin, service) > twinLeadAtRestart {
				return nil // worseThanTwin reports it
			}
			return answering(service)
		})
	}
}

// answering is nil if the latest requests succeeded, and one of them on a new connection.
func answering(answers []twinAnswer) error {
	if len(answers) <= twinRequestsPerConn {
		return errors.New("too few requests")
	}
	for _, a := range answers[len(answers)-twinRequestsPerConn-1:] {
		if a.err != nil {
			return a.err
		}
	}
	return nil
}

// settle waits until the cluster has done all that a fault made it do, and all services are at their first addresses.
func (w *twins) settle() {
	w.c.awaitMembers(len(w.c.Nodes()), settleTimeout)
	w.c.AwaitVoters(wantedVoters(len(w.c.Nodes())))
	w.c.AwaitSettled(settleTimeout, 1)
	w.catchUp(w.pairs...)
	for _, p := range w.pairs {
		Await(w.t, p.name+" on "+p.host.Name, settleTimeout, func() error {
			s, err := p.host.Status()
			var seen []string
			for _, i := range s.Instances {
				say(&seen, "%s on %s is %s", i.Service, i.Node, i.Phase)
				if i.Service == p.name && i.Node == p.host.Name && i.PID > 0 {
					p.pid = i.PID
					return answering(p.service.from(0))
				}
			}
			return errors.Join(err, fmt.Errorf("no process: %q", seen))
		})
	}
}

// endRound returns what a client has seen since the last call.
func (w *twins) endRound(s *twinSide) twinRound {
	r := twinRound{process: s.process, answers: s.from(s.next)}
	var lost []int
	Await(w.t, "the data of "+s.address, ReadyTimeout, func() (err error) {
		lost, err = s.missing()
		return err
	})
	r.lost = slices.DeleteFunc(lost, func(number int) bool { return slices.Contains(s.lost, number) })
	s.lost = append(s.lost, r.lost...)
	s.next += len(r.answers)
	for _, a := range r.answers {
		s.process = cmp.Or(a.process, s.process)
	}
	return r
}

// run injects all faults in random order, again and again until the time is over.
func (w *twins) run(faults []twinFault, random *rand.Rand, length time.Duration) {
	round := 0
	for end := time.Now().Add(length); time.Now().Before(end); round++ {
		if round%len(faults) == 0 {
			random.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
		}
		fault, strike := faults[round%len(faults)], w.newStrike(random, round >= len(twinFaults))
		w.t.Logf("%s fault %d: %s, %v, victim %s, others %v, leader %s", time.Now().Format(time.TimeOnly), round+1,
			fault.name, strike.length, strike.victim.Name, strike.otherNames(), w.c.WaitLeader().Name)
		w.awaitUnsavedWrites()
		fault.inject(strike)
		w.settle()
		w.compare(fmt.Sprintf("fault %d (%s)", round+1, fault.name))
	}
	var table strings.Builder
	for _, p := range w.pairs {
		fmt.Fprintf(&table, "\n%s", p.sideBySide(p.service.total, p.twin.total))
	}
	w.t.Logf("after %d faults:%s", round, &table)
}

// awaitUnsavedWrites gives the next fault something to lose.
func (w *twins) awaitUnsavedWrites() {
	for _, p := range w.pairs {
		Await(w.t, "requests to "+p.name, ReadyTimeout, func() error {
			if len(p.service.from(p.service.next)) < 3 {
				return errors.New("too few")
			}
			return nil
		})
	}
}

func (w *twins) compare(fault string) {
	database := w.pair("postgres")
	databaseFailed := twinRound{answers: database.twin.from(database.twin.next)}.tally().failed
	for _, p := range w.pairs {
		service, twin := w.endRound(p.service), w.endRound(p.twin)
		if p.name == "web" && p.host == database.host {
			twin.databaseFailed = databaseFailed
		}
		ours, theirs := service.tally(), twin.tally()
		p.service.total, p.twin.total = p.service.total.plus(ours), p.twin.total.plus(theirs)
		if ours.failed+theirs.failed > 0 {
			w.t.Logf("  %s | twin ahead by %d", p.sideBySide(ours, theirs), leadOf(twin.answers, service.answers))
		}
		for _, worse := range worseThanTwin(service, twin, p.volatile) {
			w.t.Errorf("%s: %s on %s %s", fault, p.name, p.host.Name, worse)
		}
	}
}

func (p *twinPair) sideBySide(service, twin twinTally) string {
	return fmt.Sprintf("%-8s on %s: %v | twin: %v", p.name, p.host.Name, service, twin)
}
