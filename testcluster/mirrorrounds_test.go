//go:build linux

package testcluster

import (
	"fmt"
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// beyondLease is longer than a primary's lease and its patience together.
const beyondLease = 20 * time.Second

// mirrorFault begins with a pair in sync. Where one node could go on, it lasts until that has.
type mirrorFault struct {
	name   string
	strike func(*mirrorLab)
}

var mirrorFaults = []mirrorFault{
	{"power cut of the primary", (*mirrorLab).cutPrimary},
	{"power cut of the replica", func(l *mirrorLab) { l.without(l.replica, l.replica.PowerOff) }},
	{"power cut of both", func(l *mirrorLab) { succeeded(l.t, l.c.each([]*Node{l.primary, l.replica}, (*Node).powerOff)) }},
	{"partition of the primary", func(l *mirrorLab) { l.without(l.primary, func() { l.cutOff(l.primary) }) }},
	{"partition of the replica", func(l *mirrorLab) { l.without(l.replica, func() { l.cutOff(l.replica) }) }},
	{"pause of the primary", func(l *mirrorLab) {
		defer l.primary.Pause()()
		l.without(l.primary, func() {})
	}},
	{"dead agent of the primary", func(l *mirrorLab) { l.without(l.primary, l.primary.KillAgent) }},
	{"dead proxies, relays and syncer", (*mirrorLab).killHelpers},
	{"lost quorum", (*mirrorLab).loseQuorum},
	{"failing disk of the primary", func(l *mirrorLab) { l.failDisk(l.primary) }},
	{"failing disk of the replica", func(l *mirrorLab) { l.failDisk(l.replica) }},
	{"hung disk of the primary", func(l *mirrorLab) { l.hangDisk(l.primary) }},
	{"hung disk of the replica", func(l *mirrorLab) { l.hangDisk(l.replica) }},
	{"replica restored to a snapshot of its running machine", func(l *mirrorLab) { l.restoreMachine(l.replica, false) }},
	{"replica restored to a snapshot of its stopped machine", func(l *mirrorLab) { l.restoreMachine(l.replica, true) }},
	{"primary restored to a snapshot of its running machine", func(l *mirrorLab) { l.restoreMachine(l.primary, false) }},
	{"primary restored to a snapshot of its stopped machine", func(l *mirrorLab) { l.restoreMachine(l.primary, true) }},
	{"power cut of the replica while it catches up on a quiet site", (*mirrorLab).cutWhileCatchingUp},
	{"full disk of the primary", func(l *mirrorLab) { l.fillDisk(l.primary) }},
	{"full disk of the replica", func(l *mirrorLab) { l.fillDisk(l.replica) }},
	{"death of the primary during a resynchronisation", func(l *mirrorLab) { l.dieInResync(l.primary) }},
	{"death of the replica during a resynchronisation", func(l *mirrorLab) { l.dieInResync(l.replica) }},
	{"death during growth", (*mirrorLab).dieInGrowth},
	{"death during a conversion", (*mirrorLab).dieInConversion},
	{"drain", func(l *mirrorLab) {
		l.without(l.primary, func() { deployed(l.t, cli(l.t, l.c.Node(0), "drain", l.primary.Name, "--yes", "--no-wait")) })
		deployed(l.t, cli(l.t, l.c.Node(0), "drain", l.primary.Name, "--undo"))
	}},
	{"shutdown of the primary", func(l *mirrorLab) { l.reboot(l.primary) }},
	{"shutdown of the replica", func(l *mirrorLab) { l.reboot(l.replica) }},
	{"shutdown while writes are held", (*mirrorLab).shutDownHeld},
}

// without strikes a node of the pair, and waits until the other one takes writes alone.
func (l *mirrorLab) without(n *Node, strike func()) {
	l.t.Helper()
	strike()
	if n == l.primary {
		l.awaitHeir()
	} else {
		l.await("the replica to be given up", func(status Status) bool { return !isMirrorInSync(status) })
	}
	l.awaitAcks()
}

// cutOff separates a node of the pair from the two others.
func (l *mirrorLab) cutOff(n *Node) { l.c.Partition([]*Node{l.c.Node(0), l.c.Node(3 - n.index)}) }

// cutPrimary cuts right after an upload was answered, so that no sync by the clock comes between.
func (l *mirrorLab) cutPrimary() {
	Await(l.t, "an upload", mirrorTimeout, func() error { return l.writers.write(l.browser, byUpload) })
	l.without(l.primary, l.primary.PowerOff)
}

// servesOn requires that one process takes writes for longer than a lease.
func (l *mirrorLab) servesOn(since time.Time) {
	l.t.Helper()
	l.writers.awaitAcks(l.t, time.Now().Add(beyondLease))
	acks, _ := l.writers.since(since)
	if slices.ContainsFunc(acks, func(a mirrorAck) bool { return a.process != acks[0].process }) {
		l.t.Fatal("the application was restarted")
	}
}

// writeInVain requires that a write waits for longer than a lease lasts.
func (l *mirrorLab) writeInVain(b *appBrowser) {
	l.t.Helper()
	b.client.Timeout = beyondLease
	if err := l.writers.write(b, bySQLite); !os.IsTimeout(err) {
		l.t.Errorf("a write was not held: %v", err)
	}
}

// killHelpers takes one at a time: an emulated processor that starts all at once lets the lease lapse.
func (l *mirrorLab) killHelpers() {
	began := time.Now()
	l.awaitAcks()
	for _, n := range []*Node{l.replica, l.primary} {
		for _, helper := range []string{`-f '^[^ ]* proxy'`, "isonomia-relay"} {
			l.sh(n, "pkill -9 "+helper)
			l.awaitOn(n, "pgrep "+helper)
			l.awaitAcks()
			l.awaitPair()
		}
	}
	l.sh(l.primary, "pkill -9 isonomia-sync")
	l.servesOn(began)
}

func (l *mirrorLab) loseQuorum() {
	began := time.Now()
	l.awaitAcks()
	l.c.Node(0).KillAgent()
	l.replica.KillAgent()
	l.servesOn(began)
	l.primary.KillAgent()
	l.servesOn(began)
}

// failDisk makes each write to a node's copy fail, also to its metadata.
func (l *mirrorLab) failDisk(n *Node) {
	const chattr = "for file in " + labMirrorDir + "/*.img; do xfs_io -rc 'chattr %si' $file; done"
	l.without(n, func() { l.sh(n, fmt.Sprintf(chattr, "+")) })
	l.sh(n, fmt.Sprintf(chattr, "-"))
}

func (l *mirrorLab) hangDisk(n *Node) {
	resume := n.HangDisk()
	defer resume()
	l.awaitAcks()
	l.without(n, func() {})
	resume()
	l.awaitPair()
	l.await("the node to take new work again", func(status Status) bool {
		return !slices.ContainsFunc(status.Problems, func(p api.Problem) bool { return p.Code == "node_sick" })
	})
}

// reboot requires that a copy which was stopped cleanly is not read in full.
func (l *mirrorLab) reboot(n *Node) {
	l.without(n, n.ShutDown)
	l.repair()
	l.awaitPair()
	if log := l.sh(n, "dmesg | grep drbd"); !strings.Contains(log, "Resync done") || strings.Contains(log, "full sync required") {
		l.t.Errorf("after a clean shutdown of %s:\n%s", n.Name, log)
	}
}

// restoreMachine puts a machine back to a provider's snapshot, after more has been written, and in the role that it has now.
func (l *mirrorLab) restoreMachine(n *Node, wasOff bool) {
	wasPrimary := n == l.primary
	if wasOff {
		l.without(n, n.ShutDown)
	}
	n.SnapshotDisk()
	l.repair()
	l.awaitAcks()
	l.awaitPair()
	if wasPrimary && n != l.primary {
		l.without(l.primary, func() { deployed(l.t, l.project.cli("promote", "web", "--yes")) })
		l.awaitPair()
	}
	succeeded(l.t, l.browser.submit("/write/5", ""))
	l.awaitAcks()
	n.RestoreDisk()
}

// cutWhileCatchingUp cuts when DRBD has recorded progress that no flush has followed. The blocks are new to the replica's image.
func (l *mirrorLab) cutWhileCatchingUp() {
	l.writers.resting.Store(true)
	l.without(l.replica, func() { l.cutOff(l.replica) })
	succeeded(l.t, l.browser.submit("/write/240", ""))
	const written = "$(sed -n 's/.* dw:\\([0-9]*\\).*/\\1/p' /proc/drbd)"
	l.c.Heal()
	l.awaitOn(l.replica, "grep -q SyncTarget /proc/drbd")
	l.awaitOn(l.replica, "! grep -q SyncTarget /proc/drbd || [ "+written+" -gt 130000 ]")
	l.replica.PowerOff()
	l.repair()
	l.awaitPair()
	l.compareDisks()
	succeeded(l.t, l.browser.submit("/write/0", ""))
}

// crowd leaves the mirror so little room that it must grow, and returns its size.
func (l *mirrorLab) crowd() (megabytes int) {
	const left = 450
	succeeded(l.t, l.browser.get("/fill/0", nil))
	size, free := l.room(l.primary)
	succeeded(l.t, l.browser.get(fmt.Sprint("/fill/", free-left), nil))
	return size
}

func (l *mirrorLab) room(n *Node) (size, free int) {
	_, err := fmt.Sscan(l.sh(n, "df -m --output=size,avail "+labMirrorDir+"/mount | tail -n 1"), &size, &free)
	succeeded(l.t, err)
	return size, free
}

func (l *mirrorLab) awaitGrowth(n *Node, from int) {
	l.await("growth", func(Status) bool {
		size, _ := l.room(n)
		return size > from
	})
	Await(l.t, "the room to be freed", mirrorTimeout, func() error { return l.browser.get("/fill/0", nil) })
}

// fillDisk leaves a node no byte. The application writes on, and its owner hears that the mirror cannot grow.
func (l *mirrorLab) fillDisk(n *Node) {
	l.sh(n, "fallocate -l 100G /filler || true")
	size := l.crowd()
	l.await("a problem", func(Status) bool { return strings.Contains(l.project.cli("status").Stdout, "grow") })
	l.awaitAcks()
	l.sh(n, "rm /filler")
	l.awaitPair()
	l.awaitGrowth(l.primary, size)
}

// awaitOn returns as soon as a condition holds on a node. It asks there, for a login would take longer than the moment lasts.
func (l *mirrorLab) awaitOn(n *Node, condition string) {
	l.t.Helper()
	l.sh(n, "until "+condition+"; do sleep 0.1; done")
}

func (l *mirrorLab) dieInResync(n *Node) {
	l.without(l.replica, func() { l.cutOff(l.replica) })
	succeeded(l.t, l.browser.submit("/write/30", ""))
	l.c.Heal()
	l.awaitOn(l.replica, "grep -q SyncTarget /proc/drbd")
	n.PowerOff()
}

func (l *mirrorLab) dieInGrowth() {
	const reserved = "stat -c %s " + labMirrorDir + "/data.img"
	before, err := strconv.Atoi(strings.TrimSpace(l.sh(l.replica, reserved)))
	succeeded(l.t, err)
	size := l.crowd()
	l.awaitOn(l.replica, fmt.Sprintf("[ $(%s) != %d ]", reserved, before))
	l.without(l.primary, l.primary.PowerOff)
	l.awaitGrowth(l.replica, size)
}

// dieInConversion cuts while the data move back onto the mirror. Uploads that were answered without one are synced by their stop.
func (l *mirrorLab) dieInConversion() {
	succeeded(l.t, l.browser.submit("/write/0", ""))
	deployed(l.t, l.deploy(""))
	l.awaitOn(l.primary, "[ ! -e "+labMirrorDir+" ]")
	l.awaitAcks()
	deployed(l.t, l.deploy(mirrorLine, "--no-wait"))
	l.awaitOn(l.primary, "[ -e "+labMirrorDir+"/mount/state/volume-data ]")
	l.primary.PowerOff()
}

// shutDownHeld also kills the agent in every other round: nothing of Isonomia releases the writes then.
func (l *mirrorLab) shutDownHeld() {
	l.c.Node(0).KillAgent()
	l.agentless = !l.agentless
	if l.agentless {
		l.primary.KillAgent()
	}
	l.cutOff(l.primary)
	l.awaitOn(l.primary, "! grep -q cs:Connected /proc/drbd")
	began := time.Now()
	l.primary.ShutDown()
	l.t.Logf("  the shutdown took %v", time.Since(began).Round(time.Second))
}

// TestMirrorRounds takes SQLite, MariaDB and unsynced uploads through each fault, and through some twice, on real DRBD.
// The writers rest in every third round.
//
//soak:mirror
func TestMirrorRounds(t *testing.T) {
	soak.Only(t)
	chosen := regexp.MustCompile(os.Getenv("ISONOMIA_MIRROR_FAULTS"))
	faults := slices.DeleteFunc(slices.Clone(mirrorFaults), func(f mirrorFault) bool { return !chosen.MatchString(f.name) })
	rounds := 40
	if len(faults) < len(mirrorFaults) {
		rounds = len(faults)
	}
	random := rand.New(rand.NewPCG(testkit.Seed(t), 0))
	l := newMirrorLab(t, startUserModePair(t), mirrorLine, byUpload, bySQLite, byMariaDB)
	for round := range soak.Rounds(t, 1, 2, rounds) {
		if round%len(faults) == 0 {
			random.Shuffle(len(faults), func(i, j int) { faults[i], faults[j] = faults[j], faults[i] })
		}
		fault := faults[round%len(faults)]
		name := fmt.Sprintf("round %d: %s", round+1, fault.name)
		if l.writers.resting.Store(round%3 == 2); l.writers.resting.Load() {
			name += ", with resting writers"
		}
		l.round(name, fault.strike)
	}
	l.judge(time.Time{})
}

// TestMirrorNeedsTheIngressSync shows that the rounds would notice a lost upload.
//
//soak:mirror
func TestMirrorNeedsTheIngressSync(t *testing.T) {
	soak.Only(t)
	newMirrorLab(t, startUserModePair(t), mirrorLine, byUpload).loseUploads()
}

// TestMirrorPowerCut is the shortest run with a real power cut, and with a machine that returns with an older disk.
//
//soak:guests
func TestMirrorPowerCut(t *testing.T) {
	soak.Only(t)
	l := newMirrorLab(t, startUserModePair(t), mirrorLine, byUpload, bySQLite)
	l.round("restored replica", func(l *mirrorLab) { l.restoreMachine(l.replica, false) })
	l.cutPrimary()
	l.judge(time.Time{})
}

// loseUploads cuts the primary's power behind an ingress that does not hold its answers.
func (l *mirrorLab) loseUploads() {
	t := l.t
	l.c.Node(0).Restart(WithEnv("ISONOMIA_TEST_UNSYNCED_ANSWERS=1"))
	for range 3 { // a sync by the clock may come just in time
		l.repair()
		l.awaitPair()
		began := time.Now()
		l.awaitAcks()
		l.cutPrimary()
		acks, _ := l.writers.since(began)
		if lost := l.writers.lost(t, l.browser, acks); len(lost) > 0 {
			t.Log("lost without the sync:", lost)
			return
		}
	}
	t.Error("no upload was lost")
}

// TestMirror_Long takes the agents through a switchover and two failovers, on the fake of DRBD.
//
//ci:core
func TestMirror_Long(t *testing.T) {
	needs(t, "/usr/*bin/runc")
	c := real(t, 3, WithFakeDRBD())
	c.AwaitVoters(3)
	l := newMirrorLab(t, c, mirrorLine, byUpload, bySQLite)
	l.round("switchover", func(l *mirrorLab) {
		l.without(l.primary, func() { deployed(t, l.project.cli("promote", "web", "--yes")) })
	})
	says(t, l.project.cli("rollback", "--dry-run"), 0, "mirror-disk") // it would undo the line, not the switchover
	if r := l.project.cli("restore", "web", "--dry-run"); !strings.Contains(r.Stderr, "Name its volumes: volume data") {
		t.Errorf("restore of a program: %s", r.Stderr)
	}
	l.round("power cut", (*mirrorLab).cutPrimary)
	l.round("only the replica returns", func(l *mirrorLab) {
		succeeded(t, c.each([]*Node{l.primary, l.replica}, (*Node).powerOff))
		l.replica.PowerOn()
		l.await("the replica to withdraw", func(status Status) bool { return !isMirrorInSync(status) })
		l.project.takeOverAsStatusSays()
		l.awaitHeir()
	})
}
