//go:build linux

package testcluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

const (
	mirrorTimeout = 6 * time.Minute
	imageTimeout  = 25 * time.Minute // a guest fetches 0.4 MB a second
	// mirrorLine keeps the disk small, because most rounds read all of it.
	mirrorLine   = "x-isonomia: {mirror: true, mirror_free: 512MiB}\n"
	labSystem    = "lab"
	labMirrorDir = dataDir + "/state/" + labSystem + "/mirror-disk@mirror"
	onGuests     = "placement: {nodes: [n2, n3]}"

	// labImage takes the writer, and further programs.
	labImage = `cd "$0"; mkdir -p files/bin files/etc files/tmp
cp "$1" files/bin/mirrorwriter; shift
cp -L --parents /bin/busybox "$@" $(ldd /bin/busybox "$@" | grep -o '/lib[^ ]*' | sort -u) files
ln -s busybox files/bin/sh
ln -s busybox files/bin/cat
echo root:x:0:0::/:/bin/sh > files/etc/passwd
tar -C files --numeric-owner -cf layer.tar .
echo '{"config": {}}' > config.json
echo '[{"Config": "config.json", "Layers": ["layer.tar"]}]' > manifest.json
tar -cf image.tar config.json manifest.json layer.tar`

	labWeb = `
  web:
    image: ./image.tar
    entrypoint: [mirrorwriter]
    volumes: ["data:/data"]
    x-isonomia: {ingress: {host: localhost, port: 80, tls: "off"}, ` + onGuests + `}
`
	// labWebAndDatabase has both programs in one container, because containers reach each other only with BPF, which User-Mode Linux lacks.
	labWebAndDatabase = `
  web:
    image: ./image.tar
    entrypoint: [sh, -c, 'mirrorwriter & exec "$$0" "$$@"', mariadbd, --no-defaults, --datadir=/db, --socket=/tmp/socket, --user=root, --skip-grant-tables,
      --skip-networking, --innodb-log-file-size=8M, --innodb-buffer-pool-size=16M, --loose-innodb-buffer-pool-size-max=16M,
      --innodb-temp-data-file-path=../tmp/temp:3M:autoextend, --key-buffer-size=1M, --aria-pagecache-buffer-size=1M]
    volumes: ["data:/data", "db:/db"]
    x-isonomia: {ingress: {host: localhost, port: 80, tls: "off"}, ` + onGuests + `}
`
)

var mirrorWriterOnce = sync.OnceValues(func() (string, error) {
	return build("mirrorwriter", "./testcluster/mirrorwriter", false, "-ldflags=-s -w")
})

// mirrorSite is a system with a mirror on n2 and n3. n1 is the third voter, and takes the owner's commands.
type mirrorSite struct {
	t        *testing.T
	c        *Cluster
	system   string
	patience time.Duration // of await; 0 = mirrorTimeout
	// primary and replica are those of the last awaitPair.
	primary, replica *Node
}

func (s *mirrorSite) status() (Status, error) {
	ctx, cancel := context.WithTimeout(context.Background(), queryTimeout)
	defer cancel()
	return s.c.Node(0).API().Status(ctx, s.system, false)
}

// await is Await at a pace that leaves emulated machines time for their work.
func (s *mirrorSite) await(what string, holds func(Status) bool) {
	s.t.Helper()
	pace := time.Tick(time.Second)
	Await(s.t, what, cmp.Or(s.patience, mirrorTimeout), func() error {
		status, err := s.status()
		if err != nil || !holds(status) {
			<-pace
			return errors.Join(err, fmt.Errorf("%s %+v", phases(status), status.Replicas))
		}
		return nil
	})
}

func isMirrorInSync(status Status) bool {
	return slices.ContainsFunc(status.Replicas, func(r api.Replica) bool { return r.Service == "mirror-disk" && r.Status == "sync" })
}

// awaitPair waits until all is active, and the mirror in sync.
func (s *mirrorSite) awaitPair() {
	s.t.Helper()
	s.await("a mirror in sync", func(status Status) bool {
		for _, r := range status.Instances {
			if r.Phase != phaseActive || r.Obsolete {
				return false
			}
			if r.Service == "mirror-disk" {
				s.primary = s.c.NodeNamed(r.Node)
			}
		}
		return isMirrorInSync(status) && !slices.ContainsFunc(status.Replicas, func(r api.Replica) bool { return r.Reason != "" })
	})
	s.replica = s.c.Node(3 - s.primary.index)
}

func (s *mirrorSite) awaitHeir() {
	s.t.Helper()
	s.await("all on "+s.replica.Name, func(status Status) bool {
		return !slices.ContainsFunc(status.Instances, func(r Instance) bool { return !r.Obsolete && (r.Node != s.replica.Name || r.Phase != phaseActive) })
	})
}

func (s *mirrorSite) sh(n *Node, script string) string {
	s.t.Helper()
	ctx, cancel := context.WithTimeout(s.t.Context(), mirrorTimeout)
	defer cancel()
	r := n.Exec(ctx, "/bin/sh", "-ec", script)
	deployed(s.t, r)
	return r.Stdout
}

// favourAgents keeps a busy first start from costing its node the lease. Under emulation agent and keeper need more than their shares.
func (s *mirrorSite) favourAgents() {
	for _, n := range s.c.Nodes()[1:] {
		s.sh(n, "systemctl set-property --runtime "+guestSystemdUnit+" CPUWeight=400; echo 10000 | tee /sys/fs/cgroup/system.slice/isonomia.*/keeper/cpu.weight")
	}
}

func (s *mirrorSite) explainFailure() {
	if !s.t.Failed() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	for _, command := range []string{"status", "events"} {
		r := s.c.Node(0).CLI(ctx, command, "--system", s.system)
		s.t.Log(r.Stdout[max(0, len(r.Stdout)-9000):], r.Stderr)
	}
	for _, n := range s.c.Nodes()[1:] {
		s.t.Log(n.Name, n.Exec(ctx, "/bin/sh", "-c", "cat /proc/drbd; dmesg | tail -n 50").Stdout)
	}
}

// mirrorLab is a mirrorSite with writers.
type mirrorLab struct {
	mirrorSite
	project  volumeProject
	services string
	browser  *appBrowser
	writers  *mirrorWriters

	agentless bool // see shutDownHeld
}

func startGuestPair(t *testing.T, options ...Option) *Cluster {
	t.Setenv(RaceEnv, "") // emulation is slow enough
	c := Start(t, 3, append([]Option{WithGuests(2, 1024)}, options...)...)
	c.AwaitVoters(3)
	return c
}

func startUserModePair(t *testing.T, options ...Option) *Cluster {
	t.Helper()
	return startGuestPair(t, append(options, WithUserModeGuests(2, 1024))...)
}

// idleMirrorLab has the project for some kinds of writes, and nothing deployed.
func idleMirrorLab(t *testing.T, c *Cluster, kinds ...writeKind) *mirrorLab {
	needs(t, "/bin/busybox")
	l := &mirrorLab{t: t, c: c, system: labSystem, services: labWeb, browser: ingressAt(t, c.Node(0))}
	l.browser.client.Timeout = time.Minute
	t.Cleanup(l.explainFailure)
	l.project = volumeProject{t, c.Node(0), writeModel(t, nil, nil), labSystem}
	programs := []string{must(t, mirrorWriterOnce)}
	c.AddProgram(programs[0], "mirrorwriter")
	if slices.Contains(kinds, byMariaDB) {
		l.services = labWebAndDatabase
		programs = append(programs, "/usr/sbin/mariadbd", "/usr/bin/mariadb")
	}
	makeImage(t, labImage, l.project.dir, programs...)
	return l
}

// newMirrorLab deploys the writer without a mirror, and adds the line while it is in use.
func newMirrorLab(t *testing.T, c *Cluster, line string, kinds ...writeKind) *mirrorLab {
	l := idleMirrorLab(t, c, kinds...)
	deployed(t, l.deploy(""))
	l.writers = startMirrorWriters(t, c, kinds)
	l.round("the line is added", func(l *mirrorLab) {
		r := l.deploy(line)
		deployed(t, r)
		t.Log(r.Stdout, r.Stderr)
	})
	return l
}

func (l *mirrorLab) deploy(line string, args ...string) Result {
	return l.project.up(l.services+"volumes: {data: , db: }\n"+line, args...)
}

// awaitAcks makes a write of each kind.
func (l *mirrorLab) awaitAcks() {
	l.t.Helper()
	pace := time.Tick(time.Second)
	for _, kind := range l.writers.kinds {
		Await(l.t, "a write by "+string(kind), mirrorTimeout, func() error {
			err := l.writers.write(l.browser, kind)
			if err != nil {
				<-pace
			}
			return err
		})
	}
}

// repair ends the faults of network and machines.
func (l *mirrorLab) repair() {
	l.c.Heal()
	succeeded(l.t, l.c.each(l.c.Nodes(), func(n *Node) error {
		if _, err := n.machine.running(); err != nil {
			return errors.Join(n.machine.switchOn(n.Name), n.startAgent())
		}
		if !n.agentAlive() {
			return n.startAgent()
		}
		return nil
	}))
}

// round makes a fault, repairs it, and judges what the writers were told, and what both disks have.
func (l *mirrorLab) round(name string, fault func(*mirrorLab)) {
	l.t.Helper()
	began := time.Now()
	l.t.Logf("%s %s", began.Format(time.TimeOnly), name)
	l.awaitAcks()
	fault(l)
	l.repair()
	l.awaitAcks()
	acks, _ := l.writers.since(began)
	l.awaitPair()
	l.compareDisks()
	l.judge(began.Add(-time.Minute))

	var longest time.Duration
	last := began
	for _, a := range acks {
		longest = max(longest, a.ended.Sub(last))
		last = a.ended
	}
	l.t.Logf("  %d writes in %v, none for %v; the primary is on %s", len(acks), time.Since(began).Round(time.Second), longest.Round(100*time.Millisecond), l.primary.Name)
}

// compareDisks requires that both images have the same bytes. The fake of DRBD copies only when a pair parts.
func (s *mirrorSite) compareDisks() {
	s.t.Helper()
	if s.primary.machine.guest == nil {
		return
	}
	const digest = binDir + "/mirrorwriter " + labMirrorDir + "/data.img"
	s.sh(s.primary, "fsfreeze --freeze "+labMirrorDir+"/mount")
	defer s.sh(s.primary, "fsfreeze --unfreeze "+labMirrorDir+"/mount")
	digests := map[*Node]*Result{s.primary: {}, s.replica: {}}
	succeeded(s.t, s.c.each([]*Node{s.primary, s.replica}, func(n *Node) error {
		*digests[n] = n.Exec(s.t.Context(), "/bin/sh", "-c", digest)
		return digests[n].Failure()
	}))
	if own, peer := digests[s.primary].Stdout, digests[s.replica].Stdout; own != peer || own == "" {
		s.t.Fatalf("the replica is sync, and the disks differ. On %s:\n%s\nOn %s:\n%s", s.primary.Name, own, s.replica.Name, peer)
	}
}

// events returns those of the system, as its owner reads them.
func (l *mirrorLab) events() string { return l.project.cli("events", "--tail=-1").Stdout }

func (l *mirrorLab) judge(since time.Time) {
	l.t.Helper()
	acks, _ := l.writers.since(since)
	if lost := l.writers.lost(l.t, l.browser, acks); len(lost) > 0 {
		l.t.Fatalf("acknowledged and lost: %s", strings.Join(lost, ", "))
	}
	if twice := acksAtOnce(acks); twice != "" {
		l.t.Fatalf("two nodes acknowledge: %s", twice)
	}
}
