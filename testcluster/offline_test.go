//go:build linux

package testcluster

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/journal"
)

// awaitTerms awaits that a node has so many leases on its disk, each as its model asks, and a journal that shows them.
func awaitTerms(t *testing.T, n *Node, want int) {
	t.Helper()
	Await(t, "the leases of "+n.Name, smokeTimeout, func() error {
		s, err := journal.File(filepath.Join(n.DataDir(), "journal.state")).Read()
		if err != nil {
			return err
		}
		held := 0
		for _, l := range s.Leases.All() {
			if s.NodeName(l.Holder) == n.Name && l.Term == l.Wanted.Term {
				held++
			}
		}
		permits, _ := os.ReadDir(filepath.Join(n.DataDir(), "leases")) // it appears with the first one
		if held != want || len(permits) != want || state.CanSettle(s, "default") != "" {
			return fmt.Errorf("%d in the journal, %d on the disk", held, len(permits))
		}
		return nil
	})
}

func awaitServes(t *testing.T, n *Node, s Status, services ...string) {
	t.Helper()
	for _, service := range services {
		Await(t, "an answer of "+service, smokeTimeout, func() error { _, err := fetch(n, urlOf(s, service, "/healthz")); return err })
	}
}

func awaitEnded(t *testing.T, n *Node, service string) {
	t.Helper()
	Await(t, "the end of "+service+" on "+n.Name, smokeTimeout, func() error {
		w, err := n.World()
		if err == nil && len(w.Service(service)) > 0 {
			err = fmt.Errorf("%v", w.Service(service))
		}
		return err
	})
}

// TestServesWithoutQuorum_Long: the voter of two nodes dies. On the other, only the service with a lease ends. The rest runs
// on, wakes, and comes back after a crash and after a reboot.
func TestServesWithoutQuorum_Long(t *testing.T) {
	c := real(t, 2)
	voter := c.WaitLeader()
	alone := c.Node(1 - voter.index)
	here := []string{alone.Name}
	deployed(t, voter.Deploy(Model{Services: []Service{
		{Name: "db", Exclusive: true, Pin: here},
		{Name: "web", DependsOn: []string{"db"}, Pin: here},
		{Name: "nap", Exclusive: true, Pin: here, Extra: sleepy},
		{Name: "leased", Exclusive: true, Pin: here, Copies: 2, Policy: "take_over = \"1s\"\n", Extra: "exclusive = true\n"},
	}}))
	awaitEnded(t, alone, "nap")
	s, db := c.AwaitSettled(smokeTimeout, 1), pidOn(t, alone, "db")
	awaitTerms(t, alone, 3)
	awaitJournals(t, c)

	voter.PowerOff()
	awaitServes(t, alone, s, "nap")
	awaitEnded(t, alone, "leased")
	if now := pidOn(t, alone, "db"); now != db {
		t.Errorf("db has pid %d, not %d", now, db)
	}
	deployed(t, alone.Exec(t.Context(), "/bin/kill", "-9", strconv.Itoa(db)))
	awaitServes(t, alone, s, "db")

	alone.PowerOff()
	alone.switchOnUnready(t)
	awaitServes(t, alone, s, "web", "db", "nap")
	if w, err := alone.World(); err != nil || len(w.Service("leased")) > 0 {
		t.Errorf("what needs a lease runs without: %v, %v", w.Service("leased"), err)
	}
	db = pidOn(t, alone, "db")
	voter.PowerOn()
	awaitServes(t, alone, s, "leased")
	if c.AwaitSettled(smokeTimeout, 1); pidOn(t, alone, "db") != db {
		t.Error("db was restarted when the quorum came back")
	}
}

// TestGivenAwayStaysDown_Long: a node boots alone with a journal from before its state moved.
func TestGivenAwayStaysDown_Long(t *testing.T) {
	c := real(t, 2)
	voter := c.WaitLeader()
	former := c.Node(1 - voter.index)
	on := func(n *Node) Model {
		return Model{Services: []Service{{Name: "db", Exclusive: true, Pin: []string{n.Name}}, {Name: "stays", Exclusive: true, Pin: []string{former.Name}}}}
	}
	deployed(t, voter.Deploy(on(former)))
	awaitTerms(t, former, 2)
	file := journal.File(filepath.Join(former.DataDir(), "journal.state"))
	old, err := file.Read()
	succeeded(t, err)
	deployed(t, voter.Deploy(on(voter)))
	s := c.AwaitSettled(smokeTimeout, 2)
	c.Partition([]*Node{former}, []*Node{voter})
	former.PowerOff()
	succeeded(t, file.Write(old))
	former.switchOnUnready(t)
	awaitServes(t, former, s, "stays")
	if w, err := former.World(); err != nil || len(w.Service("db")) > 0 {
		t.Errorf("the old copy runs: %v, %v", w.Service("db"), err)
	}
	c.Heal()
	c.AwaitMembers(2)
	c.AwaitSettled(smokeTimeout, 2)
}

// TestThawsAfterAPause_Long: a machine is paused until its lease is over. There is no copy to take over from, so the process goes on.
func TestThawsAfterAPause_Long(t *testing.T) {
	c := real(t, 2)
	voter := c.WaitLeader()
	paused := c.Node(1 - voter.index)
	deployed(t, voter.Deploy(Model{Services: []Service{
		{Name: "db", Exclusive: true, Pin: []string{paused.Name}, Copies: 2, Policy: "take_over = \"1s\"\n", Extra: "exclusive = true\n"}}}))
	awaitTerms(t, paused, 1)
	db := pidOn(t, paused, "db")
	paused.Freeze()
	Await(t, "the end of the lease", smokeTimeout, func() error {
		if all := events(t, voter); !slices.ContainsFunc(all, func(e api.Event) bool { return e.Kind == "lease" }) {
			return fmt.Errorf("%v", all)
		}
		return nil
	})
	paused.Thaw()
	c.AwaitMembers(2)
	awaitServes(t, paused, c.AwaitSettled(smokeTimeout, 1), "db")
	log, err := os.ReadFile(filepath.Join(paused.DataDir(), "keeper.log"))
	if now := pidOn(t, paused, "db"); err != nil || now != db || !strings.Contains(string(log), "resuming the frozen processes") {
		t.Errorf("db has pid %d after %d: %v\n%s", now, db, err, log)
	}
}

// TestForcedTakeOver_Long: a person takes a state without a lease from a node that is only cut off.
func TestForcedTakeOver_Long(t *testing.T) {
	c := real(t, 2, WithoutRule(RuleHolder)) // the owner forces a second writer
	voter := c.WaitLeader()
	holder := c.Node(1 - voter.index)
	for _, pin := range [][]string{{holder.Name}, nil} {
		deployed(t, voter.Deploy(Model{Services: []Service{{Name: "db", Exclusive: true, Copies: 2, Pin: pin}}}))
	}
	w, _ := copied(t, c, voter)
	w = startWriterAt(t, c, voter, "db", w)
	w.moreWrites(t, 5)
	w.end()
	awaitTerms(t, holder, 1)
	db := pidOn(t, holder, "db")
	c.Partition([]*Node{holder}, []*Node{voter})
	awaitMember(t, voter, holder.Name, "failed")
	var done api.Restored
	Await(t, "the take-over", smokeTimeout, func() error { return voter.Query(t.Context(), &done, "restore", "db", "--take-over", "--yes") })
	if awaitElsewhere(t, voter, "db", holder); done.MayRunOn != holder.Name || pidOn(t, holder, "db") != db {
		t.Errorf("the person was told %+v", done)
	}
	c.Heal()
	awaitEnded(t, holder, "db")
	awaitTerms(t, holder, 0)
	deployed(t, cli(t, voter, "gc", "--yes"))
	if list := snapshots(t, voter, "db"); !slices.ContainsFunc(list, func(s api.Snapshot) bool { return s.Stray }) {
		t.Errorf("what only %s had is gone: %+v", holder.Name, list)
	}
}
