//go:build linux

package testcluster

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// returner is a mover whose state is taken over, and returns to nodes that have old copies.
type returner struct {
	*mover
	t       *testing.T
	service string // the one with the state
}

func newReturner(t *testing.T, kind movable, options ...Option) *returner {
	needs(t, kind.needs...)
	c := real(t, 3, options...)
	c.AwaitVoters(3)
	r := &returner{t: t, mover: &mover{movable: kind, c: c, leader: c.Node(0), from: c.Node(1), to: c.Node(2), w: &writer{}}}
	deployed(t, r.pin(r.from))
	deployed(t, r.pin(r.from, r.to))
	r.write()
	deployed(t, cli(t, r.leader, "snapshot", r.service))
	Await(t, "copies", smokeTimeout, func() error {
		if newest := snapshots(t, r.leader, r.service)[0]; len(newest.Holders) < 3 {
			return fmt.Errorf("held by %v", newest.Holders)
		}
		return nil
	})
	return r
}

// pin deploys the kind's model with three copies, and the state on any of the nodes.
func (r *returner) pin(nodes ...*Node) Result {
	dir := r.model(r.t, r.mover, "NODES")
	files, _ := filepath.Glob(dir + "/*.hcl")
	var content []byte
	for _, file := range files {
		part, err := os.ReadFile(file)
		succeeded(r.t, err)
		succeeded(r.t, os.Remove(file))
		content = append(content, part...)
	}
	var names []string
	for _, n := range nodes {
		names = append(names, n.Name)
	}
	r.service = string(regexp.MustCompile(`(\w+) = \["NODES"\]`).FindSubmatch(content)[1])
	head := fmt.Sprintf("service %q {\n", r.service)
	text := regexp.MustCompile(`state \{[^}]*\}`).ReplaceAllString(string(content), "")
	text = strings.NewReplacer("NODES", strings.Join(names, `", "`), head, head+"state { copies = 3 }\n").Replace(text)
	succeeded(r.t, os.WriteFile(dir+"/services.hcl", []byte(text), 0o644))
	return r.leader.DeployDir(dir)
}

// write adds lines, and returns all that there are.
func (r *returner) write() string {
	r.w = startWriterAt(r.t, r.c, r.leader, r.writer, r.w)
	r.w.moreWrites(r.t, 3)
	r.w.end()
	return stateOf(r.t, r.w)
}

// takeOverFrom has the service go on from a snapshot while its node is off.
func (r *returner) takeOverFrom(holder *Node) {
	holder.PowerOff()
	Await(r.t, "the take-over", smokeTimeout, func() error {
		return cli(r.t, r.leader, "restore", r.service, "--take-over", "--force", "--yes").Failure()
	})
	awaitElsewhere(r.t, r.leader, r.writer, holder)
	holder.Revive()
	r.c.awaitMembers(3, smokeTimeout)
	r.c.AwaitSettled(smokeTimeout, 0)
}

// wantStrays restores each stray snapshot, newest first, and compares its lines.
func (r *returner) wantStrays(want ...string) {
	r.t.Helper()
	strays := slices.DeleteFunc(snapshots(r.t, r.leader, r.service), func(s api.Snapshot) bool { return !s.Stray })
	if len(strays) != len(want) {
		r.t.Fatalf("want %d strays, got %+v", len(want), strays)
	}
	for i, stray := range strays {
		deployed(r.t, cli(r.t, r.leader, "restore", fmt.Sprintf("%s@%d", r.service, stray.Generation), "--yes"))
		if got := stateOf(r.t, r.w); got != want[i] {
			r.t.Errorf("stray %d has %q, want %q", stray.Generation, got, want[i])
		}
	}
}

// TestOldCopiesAreSaved_Long returns to a node with lost writes by a take-over and by a move, and then to one without any.
//
//ci:core
func TestOldCopiesAreSaved_Long(t *testing.T) {
	Require(t)
	t.Parallel()
	for _, kind := range movables {
		t.Run(kind.name, func(t *testing.T) {
			r := newReturner(t, kind)
			lostFirst := r.write()
			r.takeOverFrom(r.from)
			lostSecond := r.write()
			r.takeOverFrom(r.to)
			deployed(t, r.pin(r.to))
			deployed(t, r.pin(r.from))
			r.wantStrays(lostSecond, lostFirst)
		})
	}
}

func TestOldCopyWithoutRoomStays_Long(t *testing.T) {
	const diskSize, uploadSize = 500 << 20, 280 << 20
	r := newReturner(t, movables[0], WithDisk(diskSize))
	lost := r.write()
	upload := filepath.Join(r.from.DataDir(), "state/default/db/upload")
	runHere(t, "sh", "-c", `head -c $1 /dev/urandom > "$0"`, upload, fmt.Sprint(uploadSize))
	r.takeOverFrom(r.from)
	pid := pidOn(t, r.to, "db")
	says(t, r.pin(r.from), ExitRolledBack, "the old copy of the data on "+r.from.Name, "cannot be saved")
	if pidOn(t, r.to, "db") != pid {
		t.Error("the service was stopped for a move that could not succeed")
	}
	succeeded(t, os.Remove(upload))
	Await(t, "the move", smokeTimeout, func() error { return r.pin(r.from).Failure() })
	r.wantStrays(lost)
}

// TestGCKeepsCopiesWithoutTheirHolder_Long runs gc at once after the death of an undeployed server's primary, and again later.
func TestGCKeepsCopiesWithoutTheirHolder_Long(t *testing.T) {
	p := startServerPair(t, "")
	deployed(t, cli(t, p.home, "snapshot", "postgres"))
	addItem(t, p.home, 1000)
	deployed(t, cli(t, p.home, "undeploy", "--yes"))
	p.primary.PowerOff()
	for range 2 {
		says(t, cli(t, p.home, "gc", "--yes"), ExitDone, "data of postgres on "+p.replica.Name+" is kept: "+p.primary.Name)
	}
	Await(t, "the removal", smokeTimeout, func() error { return cli(t, p.home, "remove", p.primary.Name, "--yes").Failure() })
	again := carriedModel(t, carrierService("")+carriedClient)
	Await(t, "the end of the primary's lease", smokeTimeout, func() error { return p.home.DeployDir(again).Failure() })
	addItem(t, p.home, 1001)
}

// A replica that is given up during its first copy leaves a directory without data.
func TestGCDeletesAnUnfinishedReplica_Long(t *testing.T) {
	p := startServerPair(t, "")
	p.deploy("")
	const dir = dataDir + "/state/default/postgres"
	Await(t, "the replica's end", smokeTimeout, func() error {
		return p.replica.Exec(t.Context(), "/bin/sh", "-ec", `test -z "$(pgrep -x postgres)"; rm -r `+dir+"*/live").Failure()
	})
	says(t, cli(t, p.home, "gc", "--yes"), ExitDone, "data of postgres on "+p.replica.Name, "deleted")
	addItem(t, p.home, 1000)
}
