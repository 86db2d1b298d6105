//go:build linux

package testcluster

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

var measuredSetup = failoverSetup{nodes: 3, replicas: 1, measured: true}

// BenchmarkPostgreSQLPowerOff times how long no commit is acknowledged after the primary's machine dies, beside Patroni.
func BenchmarkPostgreSQLPowerOff(b *testing.B) {
	theirs := startPatroni(b)
	l, m := startFailoverLab(b, measuredSetup, WithoutInvariants()), medians{}
	for range benchRounds {
		leader := theirs.awaitPair()
		time.Sleep(rand.N(patroniLoop)) // its outage depends on when it last renewed its key
		oursOff, theirsOff := l.timeOutage(l.primary.PowerOff), theirs.timeOutage(leader.PowerOff)
		m.add("ours-s", oursOff().Seconds())
		m.add("patroni-s", theirsOff().Seconds())
		l.primary.PowerOn()
		leader.PowerOn()
		theirs.boot(leader)
		l.verify()
	}
	b.Logf("%.1f", m["ours-s"])
	b.Logf("%.1f (Patroni)", m["patroni-s"])
	m.add("ours/patroni", m.of("ours-s")/m.of("patroni-s"))
	m.report(b)
}

// BenchmarkPostgreSQLFailedDisk takes turns with a disk whose syncs fail, and a power cut.
func BenchmarkPostgreSQLFailedDisk(b *testing.B) {
	l, m := startFailoverLab(b, measuredSetup, WithoutInvariants(), WithSyncCounters()), medians{}
	for range benchRounds {
		m.add("disk-s", l.timeOutage(l.primary.BreakDisk)().Seconds())
		l.primary.PowerOff()
		l.primary.PowerOn()
		l.verify()
		m.add("power-off-s", l.timeOutage(l.primary.PowerOff)().Seconds())
		l.primary.PowerOn()
		l.verify()
	}
	b.Logf("%.1f after a failed disk, %.1f after a power cut", m["disk-s"], m["power-off-s"])
	m.add("disk/power-off", m.of("disk-s")/m.of("power-off-s"))
	m.report(b)
}

// BenchmarkPostgreSQLImagePowerOff cuts the power of a server from an image and of one from the node's programs, at the same moment.
func BenchmarkPostgreSQLImagePowerOff(b *testing.B) {
	setup := measuredSetup
	setup.image = true
	image, plain, m := startFailoverLab(b, setup, WithoutInvariants()), startFailoverLab(b, measuredSetup, WithoutInvariants()), medians{}
	for range benchRounds {
		imageOff, plainOff := image.timeOutage(image.primary.PowerOff), plain.timeOutage(plain.primary.PowerOff)
		m.add("image-s", imageOff().Seconds())
		m.add("plain-s", plainOff().Seconds())
		image.primary.PowerOn()
		plain.primary.PowerOn()
		image.verify()
		plain.verify()
	}
	m.report(b)
}

// timeOutage strikes a primary. The result waits for the first commit of another server.
func (j *commitJournal) timeOutage(strike func()) (outage func() time.Duration) {
	before, began := j.history(), time.Now()
	strike()
	return func() (took time.Duration) {
		old := before.servers()
		Await(j.t, "a commit of the next primary", failoverTimeout, func() error {
			for _, a := range j.history()[len(before):] {
				if took = a.At.Sub(began); a.Server > old[len(old)-1] {
					return nil
				}
			}
			return errors.New("there is none")
		})
		return took
	}
}

// BenchmarkPostgreSQLMove times the longest pause of any node's writer while the primary moves to a node that has no copy yet.
func BenchmarkPostgreSQLMove(b *testing.B) {
	l, m := startFailoverLab(b, measuredSetup, WithoutInvariants()), medians{}
	for _, scale := range []string{"5", "50"} {
		succeeded(b, l.pgbench(l.primary, "-i -I dtGvp -s "+scale).Failure())
		name := "scale" + scale
		for range benchRounds {
			l.verify()
			from, to := len(l.history()), l.bystanders()[0]
			l.awaitWrites(l.c.Nodes()...)
			m.add(name+"-move-s", milliseconds(func() { l.deploy(to) })/1000)
			if l.verify(); l.primary != to {
				b.Fatalf("the primary is on %s, not on %s", l.primary.Name, to.Name)
			}
			m.add(name+"-pause-s", l.history()[from:].longestPause().Seconds())
		}
		b.Logf("pauses at scale %s: %.2f", scale, m[name+"-pause-s"])
	}
	m.report(b)
}

// pgbench runs as a dependent of the database.
func (l *failoverLab) pgbench(n *Node, args string) Result {
	return n.CLI(l.t.Context(), "exec", "writer@"+n.Name, "--", "/bin/sh", "-c", postgresBin(l.t)+"/pgbench "+args+` "$DATABASE_URL"`)
}

// BenchmarkPostgreSQLTransactions compares pgbench with a primary and a synchronous standby that are set up by hand on the same hosts.
func BenchmarkPostgreSQLTransactions(b *testing.B) {
	l, m := startFailoverLab(b, failoverSetup{nodes: 3, replicas: 1}, WithoutInvariants()), medians{}
	l.replicateByHand()
	sides := map[string]func(*Node, string) Result{"ours": l.pgbench, "hand": func(n *Node, args string) Result {
		return n.Exec(b.Context(), inNodeCgroup, strings.Fields("run "+postgresBin(b)+"/pgbench "+args+" "+l.handURL(n))...)
	}}
	for _, pgbench := range sides {
		succeeded(b, pgbench(l.primary, "-i -I dtGvp -s 10").Failure())
	}
	for place, n := range map[string]*Node{"local": l.primary, "remote": l.bystanders()[0]} {
		for range benchRounds {
			for side, pgbench := range sides {
				l.awaitSync()
				r := pgbench(n, "-n -c 8 -T 5")
				found := regexp.MustCompile(`tps = (\S+)`).FindStringSubmatch(r.Stdout)
				if r.Failure() != nil || found == nil {
					b.Fatalf("%s: %s%s", side, r.Stdout, r.Stderr)
				}
				tps, err := strconv.ParseFloat(found[1], 64)
				succeeded(b, err, l.inSync())
				m.add(place+"-"+side+"-tps", tps)
			}
		}
		m.add(place+"-ours/hand", m.of(place+"-ours-tps")/m.of(place+"-hand-tps"))
	}
	m.report(b)
}

// peerDir is where the servers that Isonomia is compared with keep their files.
const peerDir = etcDir + "/peer"

// inNodeCgroup runs a program with its node's share of the processors. Outside, each of its processes would get as much as a whole node.
const inNodeCgroup = binDir + "/hostinit"

// spawnPeer runs a script in peerDir as the user nobody, with PostgreSQL's programs on its path.
func spawnPeer(n *Node, script string) {
	const nobody = 65534
	t, dir := n.c.t, filepath.Join(n.machine.etc, filepath.Base(peerDir))
	succeeded(t, os.MkdirAll(dir, 0o700), os.Chown(dir, nobody, nobody))
	task, err := n.Spawn([]string{"HOME=" + peerDir}, inNodeCgroup, "run", "/usr/bin/setpriv",
		fmt.Sprint("--reuid=", nobody), fmt.Sprint("--regid=", nobody), "--clear-groups",
		"/bin/sh", "-ec", "cd; PATH="+postgresBin(t)+":$PATH\n"+script)
	succeeded(t, err)
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("=== peer on %s\n%s", n.Name, tail([]byte(task.Output()), reportLines))
		}
	})
}

// askPeer returns nil if a query's answer is true.
func askPeer(n *Node, url, query string) error {
	r := n.Exec(n.c.t.Context(), postgresBin(n.c.t)+"/psql", "-XAtc", query, url)
	if r.Stdout != "t\n" {
		return fmt.Errorf("%s: %s%s", query, r.Stdout, r.Stderr)
	}
	return nil
}

func peerURL(n *Node) string {
	return fmt.Sprintf("postgres://postgres@%s:15432/postgres?sslmode=disable", n.Address())
}

// handURL is that of the hand-made primary for a client on a node. As with ours, what leaves a host is encrypted.
func (l *failoverLab) handURL(client *Node) string {
	if client == l.primary {
		return peerURL(l.primary)
	}
	return strings.Replace(peerURL(l.primary), "sslmode=disable", "sslmode=require", 1)
}

// replicateByHand copies the primary's settings, except those for places and the archive.
func (l *failoverLab) replicateByHand() {
	settings, err := l.ask(l.primary, `SELECT string_agg(format('%s = %L', name, setting), E'\n') FROM pg_file_settings
		WHERE applied AND name !~ '_file$|^data_directory|^unix_socket|^archive_'`)
	succeeded(l.t, err)
	url := peerURL(l.primary)
	spawnPeer(l.primary, `initdb -U postgres -A trust -E UTF8 --locale=C --data-checksums data
echo 'host all,replication all samenet trust' >data/pg_hba.conf
openssl req -x509 -newkey ed25519 -nodes -subj /CN=peer -keyout data/server.key -out data/server.crt
cat >data/postgresql.conf <<'END'
`+settings[0][0]+`
port = 15432
ssl = on
listen_addresses = '*'
unix_socket_directories = ''
synchronous_standby_names = '*'
END
exec postgres -D data`)
	Await(l.t, "the primary", failoverTimeout, func() error { return askPeer(l.primary, url, "SELECT true") })
	spawnPeer(l.replicas[0], "pg_basebackup -R -c fast -C -S standby -D data -d '"+l.handURL(l.replicas[0])+"'; exec postgres -D data")
	Await(l.t, "the standby", failoverTimeout, func() error {
		return askPeer(l.primary, url, "SELECT sync_state = 'sync' FROM pg_stat_replication WHERE application_name = 'walreceiver'")
	})
}

// patroniLab has etcd on three hosts, and Patroni on the first two. The third has a writer for each server, so no proxy adds a delay.
type patroniLab struct {
	*commitJournal
	c *Cluster
}

const patroniLoop = 10 * time.Second

// patroniScript has the settings under bootstrap.dcs that Debian's package proposes.
const patroniScript = `cat >patroni.yml <<END
scope: bench
name: %[1]s
restapi: {listen: "%[2]s:8008", connect_address: "%[2]s:8008"}
etcd3: {hosts: "%[3]s"}
watchdog: {mode: "off"}
bootstrap:
  dcs:
    ttl: 30
    loop_wait: 10
    retry_timeout: 10
    maximum_lag_on_failover: 1048576
    check_timeline: true
    postgresql: {use_pg_rewind: true, use_slots: true, remove_data_directory_on_rewind_failure: true, remove_data_directory_on_diverged_timelines: true}
postgresql:
  listen: "%[2]s:15432"
  connect_address: "%[2]s:15432"
  data_dir: $HOME/data
  pg_hba: ["host all,replication all samenet trust"]
  parameters: {unix_socket_directories: /tmp}
  authentication: {superuser: {username: postgres}, replication: {username: replicator}}
END
rm -f data/postmaster.pid
exec patroni patroni.yml`

func startPatroni(b *testing.B) patroniLab {
	for _, program := range []string{"patroni", "etcd"} {
		if _, err := exec.LookPath(program); err != nil {
			testkit.Missing(b, "no %s (make bench)", program)
		}
	}
	c := New(b, 3)
	p, writer := patroniLab{startCommitJournal(c), c}, c.AddProgram(must(b, pgWriterOnce), "pgwriter")
	for _, n := range c.Nodes() {
		p.boot(n)
	}
	for _, n := range c.Nodes()[:2] {
		spawnPeer(c.Node(2), fmt.Sprintf("DATABASE_URL='%s&connect_timeout=2' REPORT_URL=%s PAUSE_KEPT=100ms PAUSE_NEW=1s exec %s", peerURL(n), commitsURL, writer))
	}
	return p
}

func (p patroniLab) boot(n *Node) {
	var peers, clients []string
	for _, each := range p.c.Nodes() {
		peers, clients = append(peers, fmt.Sprintf("%s=http://%s:2380", each.Name, each.Address())), append(clients, each.Address().String()+":2379")
	}
	spawnPeer(n, fmt.Sprintf("exec etcd --name %s --listen-peer-urls %[2]s:2380 --initial-advertise-peer-urls %[2]s:2380 "+
		"--listen-client-urls %[2]s:2379 --advertise-client-urls %[2]s:2379 --initial-cluster %s", n.Name, "http://"+n.Address().String(), strings.Join(peers, ",")))
	if n != p.c.Node(2) {
		spawnPeer(n, fmt.Sprintf(patroniScript, n.Name, n.Address(), strings.Join(clients, ",")))
	}
}

// awaitPair returns the primary, once it takes writes and its standby streams.
func (p patroniLab) awaitPair() (primary *Node) {
	p.awaitWrites(p.c.Node(2))
	Await(p.t, "Patroni's standby", failoverTimeout, func() (err error) {
		for _, primary = range p.c.Nodes()[:2] {
			if err = askPeer(primary, peerURL(primary), "SELECT state = 'streaming' FROM pg_stat_replication WHERE replay_lsn IS NOT NULL"); err == nil {
				break
			}
		}
		return err
	})
	return primary
}
