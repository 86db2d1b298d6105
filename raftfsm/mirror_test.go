package raftfsm

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

var simMirror = state.MirrorKey(simSystem)

// simDRBD is one node's copy of a mirror. It is worse than the real one: it lets any primary overwrite its peer, and the agent never
// stops a primary that goes on without a failed peer.
type simDRBD struct {
	reconcile.MirrorCopy
	last    int  // record of simWAL on its disk
	partial bool // its disk says so, also after a boot

	peer    *simNode // while it is connected
	hold    bool
	unheld  bool // its last peer was not up to date, so that it ignores hold
	serves  bool
	head    int   // the last record that its programs wrote
	waiting []int // writes that are not acknowledged yet
	apart   time.Time
}

func (d *simDRBD) down() {
	*d = simDRBD{MirrorNotes: d.MirrorNotes, Disk: min(d.Disk, reconcile.DiskDown), last: d.last, partial: d.partial}
}

// losePower also ends the trust in the copy.
func (d *simDRBD) losePower() {
	d.down()
	d.Partner = ""
}

func (d *simDRBD) bringUp() {
	if d.Disk > reconcile.DiskDown {
		return
	}
	d.hold = true
	d.Disk = reconcile.DiskWhole
	if d.partial {
		d.Disk = reconcile.DiskPartial
	}
}

func (d *simDRBD) adopt(st *state.State, node string) {
	d.Rule = state.CommitRuleOf(st, simMirror, node)
	d.Lineage = st.Replication.At(simMirror).Lineage()
}

func (s *sim) nodeWithID(id string) *simNode {
	if i := slices.IndexFunc(s.nodes, func(n *simNode) bool { return n.id == id }); i >= 0 {
		return s.nodes[i]
	}
	return nil
}

// diskOf returns where an instance saves and restores its state. The writes on a mirror are checked by writeMirrored.
func (s *sim) diskOf(n *simNode, r state.Instance) map[string]int {
	if r.OnMirror() {
		return s.mirrored
	}
	return n.disk
}

// mirror gives each kernel and each agent a turn.
func (s *sim) mirror() {
	if !s.mirrors {
		return
	}
	for _, n := range s.nodes {
		if n.paused {
			continue
		}
		s.connect(n)
		s.writeMirrored(n)
		if (n.up || n.alone) && s.rng.IntN(3) > 0 {
			s.keepMirror(n)
		}
	}
}

// connect needs no agent.
func (s *sim) connect(n *simNode) {
	d, m := &n.drbd, s.nodeWithID(n.drbd.Partner)
	d.peer = nil
	d.Link = min(d.Link, reconcile.LinkSeeks)
	if d.Link == reconcile.Unlinked || m == nil || n.alone || m.alone || m.paused {
		return
	}
	peer := &m.drbd
	if peer.Link == reconcile.Unlinked || peer.Partner != n.id || d.Primary && peer.Primary {
		return
	}
	d.peer = m
	d.Link = reconcile.LinkUp
	canSend := d.Primary && d.Disk == reconcile.DiskCurrent && peer.Disk != reconcile.DiskFailed
	resends := peer.Disk == reconcile.DiskCurrent && len(d.waiting) > 0 && s.wal.parents[d.waiting[0]] == peer.last
	switch {
	case !canSend:
	case resends, peer.partial && s.rng.IntN(10) == 0:
		peer.last = d.last
		peer.partial = false
		peer.Disk = reconcile.DiskCurrent
	case peer.last != d.last || peer.Disk != reconcile.DiskCurrent:
		peer.last = 0
		peer.partial = true
		peer.Disk = reconcile.DiskPartial
	}
	d.unheld = peer.Disk != reconcile.DiskCurrent
	if d.Disk == reconcile.DiskCurrent && !d.unheld && d.last == peer.last {
		d.Link = reconcile.LinkInSync
	}
}

// writeMirrored has a program write, wherever one runs. Each acknowledged write must follow from the one before.
func (s *sim) writeMirrored(n *simNode) {
	d := &n.drbd
	writes := func(key string) bool {
		return n.procs[key].Running && n.specs[key].Service == "user" && n.specs[key].Mirrored
	}
	reachesPeer := d.peer != nil && !d.unheld
	if !d.Primary || d.Disk == reconcile.DiskFailed && !reachesPeer {
		return
	}
	if slices.ContainsFunc(sorted(n.procs), writes) && s.rng.IntN(3) == 0 {
		record := len(s.wal.parents) + 1
		s.wal.parents[record] = d.head
		d.head = record
		d.waiting = append(d.waiting, record)
	}
	if d.Disk != reconcile.DiskFailed {
		d.last = d.head
	}
	if reachesPeer {
		d.peer.drbd.last = d.head
	} else if d.hold && !d.unheld {
		return
	}
	for _, record := range d.waiting {
		if !s.wal.contains(record, s.truth[simMirror]) {
			s.wal.lost = fmt.Sprintf("%s acknowledges write %d without write %d", n.id, record, s.truth[simMirror])
		}
		s.truth[simMirror] = record
	}
	d.waiting = nil
	if s.wal.lost != "" && !s.wal.mayLose {
		s.fatal("%s", s.wal.lost)
	}
}

// keepMirror does what the agent's guard and passes do.
func (s *sim) keepMirror(n *simNode) {
	d, st := &n.drbd, s.log[n.seen]
	me, _ := st.Replication.At(simMirror).Replica(n.id)
	withdraw := state.MarkReplica{Component: simMirror, Node: n.id, Replica: n.id, Base: me.Revision, Status: state.Async}
	switch step := reconcile.NextForMirror(st, simMirror, n.id, d.MirrorCopy); step {
	case reconcile.MirrorUnlink:
		d.Link = reconcile.Unlinked
	case reconcile.MirrorLead:
		s.leadMirror(n)
	case reconcile.MirrorAbandon:
		s.note("%s: abandons the mirror", n.id)
		maps.DeleteFunc(n.procs, func(key string, _ reconcile.Process) bool { return n.specs[key].Mirrored })
		d.down()
	case reconcile.MirrorPromote:
		d.Link = reconcile.Unlinked
		if cmd, _, _ := reconcile.Promotion(st, simMirror, n.id); s.propose(n, cmd) {
			s.wal.promotions++
		}
	case reconcile.MirrorWithdraw:
		s.propose(n, withdraw)
	case reconcile.MirrorFollow:
		if from := s.nodeWithID(st.Replication.At(simMirror).Primary); s.offers(from, n) && (d.Link == reconcile.Unlinked || d.Partner != from.id) && s.propose(n, withdraw) {
			d.down()
			d.bringUp()
			d.adopt(st, n.id)
			d.Partner = from.id
			d.Link = reconcile.LinkSeeks
		}
	case reconcile.MirrorDown:
		d.down()
	case reconcile.MirrorSalvage, reconcile.MirrorDelete:
		s.note("%s: %s", n.id, step)
		*d = simDRBD{}
	case reconcile.MirrorRest, reconcile.MirrorDecline, reconcile.MirrorSave:
	}
}

func (s *sim) leadMirror(n *simNode) {
	d, st := &n.drbd, s.log[n.seen]
	all := st.Replication.At(simMirror)
	if reconcile.MountsUnclaimed(st, simMirror, n.id) {
		s.mounts(n)
	}
	if !d.Primary {
		return
	}
	if d.Disk == reconcile.DiskFailed && all.Failure == "" {
		s.propose(n, state.ReportPrimary{Component: simMirror, Node: n.id, Epoch: st.Custody.At(simMirror).Epoch, Failure: "its disk fails", Cause: reconcile.MirrorDiskFails})
	}
	if all.Cause == reconcile.MirrorYields { // its replica has failed meanwhile, and the agent says that the primary serves
		s.propose(n, state.ReportPrimary{Component: simMirror, Node: n.id, Epoch: st.Custody.At(simMirror).Epoch})
	}
	d.hold = !reconcile.WritesAlone(st, simMirror, n.id)
	d.adopt(st, n.id)
	d.serves = !all.Promoting
	d.apart = cmp.Or(d.apart, s.now)
	for _, cmd := range reconcile.MirrorMarks(st, simMirror, n.id, d.MirrorCopy, reconcile.Stream{Stalled: s.now.Sub(d.apart)}, false) {
		s.propose(n, cmd)
	}
	if d.Link == reconcile.LinkInSync {
		d.apart = time.Time{}
	}
}

func (s *sim) offers(from, to *simNode) bool {
	d, all := &from.drbd, s.log[from.seen].Replication.At(simMirror)
	replica, named := all.Replica(to.id)
	if !from.up || !to.up || !named || all.Primary != from.id || !d.Primary || d.Disk != reconcile.DiskCurrent {
		return false
	}
	if d.Partner != to.id {
		d.Partner = to.id
		d.Link = reconcile.Unlinked
	}
	if d.Link == reconcile.Unlinked && s.propose(from, state.MarkReplica{Component: simMirror, Node: from.id, Replica: to.id, Base: replica.Revision, Status: state.Async}) {
		d.Link = reconcile.LinkSeeks
	}
	return d.Link != reconcile.Unlinked
}

// mirrorAllows does the mirror's part of a step, and reports whether the rest goes ahead.
func (s *sim) mirrorAllows(n *simNode, r state.Instance, step reconcile.StepKind) bool {
	d, st := &n.drbd, s.log[n.seen]
	all := st.Replication.At(simMirror)
	starts := step == reconcile.StepStart || step == reconcile.StepRepair
	switch to := state.SwitchoverTo(st, r); {
	case r.OnMirror() && step == reconcile.StepRestore:
		s.truth[simMirror] = 0 // the snapshot has the writes, and the disk may be a new one
		return d.serves
	case !r.IsMirror():
		return !r.Mirrored || !starts || d.serves
	case starts:
		return s.mounts(n)
	case step == reconcile.StepPrepare:
		return all.Primary == "" || all.Primary == n.id || slices.Contains(all.Nodes(state.Sync), n.id) || st.Nodes.At(all.Primary).Down
	case step != reconcile.StepSave || to == n.id:
		return true
	case to == "" || d.Link != reconcile.LinkInSync:
		s.mounts(n)
		return false
	}
	d.Primary = false
	d.Mounted = false
	d.serves = false
	return true
}

func (s *sim) mounts(n *simNode) bool {
	d, st := &n.drbd, s.log[n.seen]
	all, exists := st.Replication.Get(simMirror)
	switch {
	case exists && all.Primary != n.id, state.CommitRuleOf(st, simMirror, n.id).OlderThan(d.Rule):
		return false
	case d.Primary:
		return true
	case exists && (d.partial || d.Disk == reconcile.NoDisk):
		s.fatal("%s has the primary, and no whole copy: %+v", n.id, d)
	case d.Disk == reconcile.NoDisk:
		d.adopt(st, n.id)
	case d.Disk != reconcile.DiskCurrent && reconcile.YieldsToReplica(st, simMirror, d.MirrorCopy, s.surveyMirror(n)):
		s.propose(n, state.ReportPrimary{Component: simMirror, Node: n.id, Epoch: st.Custody.At(simMirror).Epoch, Failure: "it yields", Cause: reconcile.MirrorYields})
		return false
	}
	d.bringUp()
	if d.peer == nil || d.peer.drbd.Primary {
		d.Link = reconcile.Unlinked
	}
	d.Primary = true
	d.Mounted = true
	d.Disk = reconcile.DiskCurrent
	d.head = d.last
	d.unheld = false
	return true
}

func (s *sim) surveyMirror(from *simNode) reconcile.Copies {
	copies := reconcile.Copies{}
	for _, n := range s.nodes {
		if from.up && n.up && !n.paused {
			copies[n.id] = state.ServerCopy{Standby: true, Current: n.drbd.Disk == reconcile.DiskCurrent && !n.drbd.Primary}
		}
	}
	return copies
}

// restoreMachine brings a node back at once, with the disk that it had some writes ago.
func (s *sim) restoreMachine(n *simNode) {
	snapshot := n.drbd.last
	s.awaitMirroredWrite()
	s.crash(n)
	n.drbd.last = snapshot
	s.back(n)
}

// deployMirror deploys a mirrored state and its program. pin is "" or a node's name.
func (s *sim) deployMirror(strict bool, pin string) {
	if s.wal.parents == nil {
		s.wal.parents = map[int]int{}
	}
	if !s.mirrors {
		s.mirrored = map[string]int{}
	}
	s.mirrors = true
	model := fmt.Appendf(nil, simFileUser, fmt.Sprintf("mirror = true\nstrict = %t", strict), fmt.Sprint(s.rng.IntN(2)))
	if pin != "" {
		model = fmt.Appendf(model, "distribution { pin = { user = [%q] } }\n", pin)
	}
	s.note("deploy: a mirror, strict %t, on %q", strict, pin)
	s.deploy(fmt.Sprint("mirror", len(s.log)), state.Source{Files: map[string][]byte{"services.hcl": model}})
}

func (s *sim) awaitMirroredWrite() {
	newest := len(s.wal.parents)
	s.until("a new write is acknowledged", func() bool { return s.truth[simMirror] > newest })
}

// awaitPair waits until all is settled with the mirror in sync.
func (s *sim) awaitPair() (primary, replica *simNode) {
	s.await(10 * time.Minute)
	s.awaitMirroredWrite()
	s.until("the mirror is in sync", func() bool {
		all := s.state.Replication.At(simMirror)
		primary = s.nodeWithID(all.Primary)
		replica = s.nodeWithID(cmp.Or(all.Nodes(state.Sync)...))
		isSettled := len(s.late) == 0 && state.CanSettle(s.state, simSystem) == "" && s.quiet() == ""
		return replica != nil && primary.drbd.Link == reconcile.LinkInSync && isSettled
	})
	return primary, replica
}

// replacePrimary requires that another node goes on after a single fault.
func (s *sim) replacePrimary(fault func(*simNode)) {
	old, _ := s.awaitPair()
	fault(old)
	s.until("a promotion", func() bool { return s.state.Custody.At(simMirror).Node != old.id })
	s.awaitMirroredWrite()
	s.back(old)
}

func breakDisk(n *simNode) { n.drbd.Disk = reconcile.DiskFailed }

// outdateUnnoticed leaves a replica that lacks writes, although the log has it in sync and its disk has forgotten its fault.
func (s *sim) outdateUnnoticed() (primary, replica *simNode) {
	primary, replica = s.awaitPair()
	breakDisk(replica)
	s.connect(primary)
	for before := s.truth[simMirror]; s.truth[simMirror] == before; {
		s.writeMirrored(primary)
	}
	s.crash(primary)
	s.crash(replica)
	s.back(replica)
	return primary, replica
}

// recordMirror has a mirror fail over, switch over, be deposed, and go.
func (s *sim) recordMirror() {
	s.deployMirror(false, "n1")
	s.replacePrimary(s.crash)
	s.replacePrimary(breakDisk)
	s.replacePrimary(s.restoreMachine)
	s.recordComparison()
	home, _ := s.awaitPair()
	s.deploy("without the mirror", s.simModel(2, "", ""))
	s.await(10 * time.Minute)
	s.mirrors = false
	s.accept(state.GiveUpState{System: simSystem, Service: state.MirrorService, Container: state.MirrorContainer, Node: home.id, Epoch: s.state.Nodes.At(home.id).Epoch})
}

// recordComparison has a clean stop, and a difference with its repair.
func (s *sim) recordComparison() {
	primary, replica := s.awaitPair()
	revision := func() uint64 { return s.state.Replication.At(simMirror).Replicas[0].Revision }
	s.accept(state.StopCopy{Component: simMirror, Node: replica.id, Epoch: s.state.Nodes.At(replica.id).Epoch, Token: "token"})
	s.accept(state.StartCopy{Component: simMirror, Node: replica.id, Token: "token"})
	s.accept(state.ReportComparison{Component: simMirror, Node: primary.id, Replica: replica.id, Base: revision(), At: s.now})
	s.accept(state.ReportComparison{Component: simMirror, Node: primary.id, Replica: replica.id, Base: revision(), At: s.now, Differs: true})
	s.accept(state.ReportCopySaved{Component: simMirror, Node: replica.id, Base: revision()})
}

func simulateMirror(t *testing.T, seed uint64) *sim {
	s := newSim(t, rewiringSeeds+4*seed, 3+int(seed%3))
	anyNode := func() string { return []string{"", "", "n1", "n2", "n3"}[s.rng.IntN(5)] }
	s.deployMirror(seed%5 == 0, anyNode())
	s.replacePrimary(s.strike)
	s.replacePrimary(breakDisk)
	s.replacePrimary(s.restoreMachine)
	for range 2 {
		primary, replica := s.awaitPair()
		pair := []*simNode{primary, replica}
		for _, step := range []func(*simNode){s.strike, s.back} {
			for _, i := range s.rng.Perm(2) {
				step(pair[i])
				s.runFor(time.Duration(s.rng.IntN(20_000)) * time.Millisecond)
			}
		}
		s.awaitPair()
		s.deployMirror(s.rng.IntN(3) == 0, anyNode())
		s.storm(150)
		s.await(10 * time.Minute)
		s.wakeAll()
	}
	s.awaitPair()
	return s
}

// TestSimulatedMirrors_Long takes a mirror through single and double faults, switchovers and storms. No lease stops a former primary.
//
//soak:promotions
func TestSimulatedMirrors_Long(t *testing.T) {
	hasOneThread(t)
	t.Parallel()
	promotions, switchovers := 0, 0
	for seed := range soak.Rounds(t, 6, 40, 1000) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			s := simulateMirror(t, uint64(seed))
			promotions += s.wal.promotions
			switchovers += s.wal.switchovers
		})
	}
	if t.Logf("%d promotions, %d switchovers", promotions, switchovers); promotions == 0 || switchovers == 0 {
		t.Error("the simulation shows nothing of one of them")
	}
}

// TestSimulatedMirrorThatHasRebooted shows that the log's word alone does not promote a copy, and that writes are lost if it does.
func TestSimulatedMirrorThatHasRebooted(t *testing.T) {
	hasOneThread(t)
	t.Parallel()
	for _, deceived := range []bool{false, true} {
		s := newSim(t, rewiringSeeds, 3)
		s.deployMirror(false, "")
		_, replica := s.outdateUnnoticed()
		s.wal.mayLose = true
		if deceived {
			replica.drbd.Disk = reconcile.DiskCurrent
		}
		s.runFor(time.Minute)
		if promoted := s.state.Custody.At(simMirror).Node == replica.id; promoted != deceived || (s.wal.lost != "") != deceived {
			s.fatal("deceived: %t; promoted: %t; the checker says %q", deceived, promoted, s.wal.lost)
		}
	}
}

// simulateConversion adds the line or takes it out, may abort that, and strikes the node of the data at any moment.
// It reports whether the data have stayed on a mirror that the model does not ask for.
func (s *sim) simulateConversion() (stayed bool) {
	plain := state.Source{Files: map[string][]byte{"services.hcl": fmt.Appendf(nil, simFileUser, "", "0")}}
	deploys := []func(){func() { s.deploy(fmt.Sprint("plain", len(s.log)), plain) }, func() { s.deployMirror(false, "") }}
	adds := s.rng.IntN(3) > 0
	if !adds {
		slices.Reverse(deploys)
	}
	deploys[0]()
	s.await(10 * time.Minute)
	s.runFor(10 * time.Second)
	files := state.CustodyKey(simSystem, "files", "sqlite-database")
	before := s.state.Custody.At(files)
	deploys[1]()
	if s.rng.IntN(3) > 0 {
		s.until("the data have moved", func() bool { return s.state.Custody.At(files).Carrier != before.Carrier })
		s.apply(state.Abort{Proposal: "abort", System: simSystem, By: "ann"})
	}
	for range s.rng.IntN(1 << s.rng.IntN(7)) {
		s.turn()
	}
	home := s.nodeWithID(before.Node)
	s.strike(home)
	s.runFor(time.Duration(s.rng.IntN(40)) * time.Second)
	s.back(home)
	s.await(10 * time.Minute)

	in, _ := s.state.Intent(simSystem, s.state.Systems.At(simSystem).Intent)
	stayed = adds && in.Kind == state.KindAuto && s.state.Custody.At(files).Carrier != ""
	s.deploy("plain at last", plain)
	s.await(10 * time.Minute)
	if held := s.state.Custody.At(files); held.Carrier != "" || held.Timeline != before.Timeline {
		s.fatal("the data have not left the mirror whole: %+v", held)
	}
	return stayed
}

// TestSimulatedMirrorConversions_Long requires that no fault leaves a site down while its data move onto a mirror or off it.
//
//soak:promotions
func TestSimulatedMirrorConversions_Long(t *testing.T) {
	hasOneThread(t)
	t.Parallel()
	stays := 0
	for seed := range soak.Rounds(t, 30, 60, 1000) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			if newSim(t, rewiringSeeds+4*uint64(seed), 3).simulateConversion() {
				stays++
			}
		})
	}
	if stays == 0 {
		t.Error("no rollback has lost its mirror")
	}
}
