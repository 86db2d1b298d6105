package reconcile_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// oldCopy is on n2 of a rescue.
var oldCopy = state.InstanceSpec{System: "default", Service: "db", Container: "process", Node: "id-n2"}

func TestReceiptCovers(t *testing.T) {
	t.Parallel()
	nothing := func(*rescue) {}
	takeOver := func(o *rescue) { o.takeOver(false, false) }
	for name, x := range map[string]struct {
		snapshot string
		stray    bool
		then     func(*rescue)
		want     bool
	}{
		"moved, and the snapshot has expired": {"expired", false, nothing, true},
		"the same, and a take-over":           {"expired", false, takeOver, false},
		"the same, and a removal":             {"expired", false, func(o *rescue) { o.Must(state.RemoveNode{ID: "id-n3"}) }, false},
		"a take-over, with the snapshot kept": {"a", false, takeOver, true},
		"the same, on nodes that are down":    {"a", false, func(o *rescue) { takeOver(o); o.Down("n4") }, false},
		"a stray that is kept":                {"a", true, nothing, true},
		"a stray that was dropped":            {"expired", true, nothing, false},
	} {
		o := newRescue(t)
		receipt := reconcile.MoveReceipt(o.S, oldCopy, x.snapshot)
		if x.stray {
			receipt = reconcile.StrayReceipt(oldCopy, x.snapshot)
		}
		x.then(o)
		if got := receipt.Covers(o.S, oldCopy); got != x.want {
			t.Errorf("%s: covered: %t", name, got)
		}
		inServer := oldCopy
		inServer.Carrier = modeltest.Server
		if receipt.Covers(o.S, inServer) || (reconcile.Receipt{}).Covers(o.S, oldCopy) {
			t.Errorf("%s: a copy without a receipt of its own is covered", name)
		}
	}
}

func TestNeedsStray(t *testing.T) {
	t.Parallel()
	o := newRescue(t)
	o.Must(state.TakeSnapshot{Epoch: 1, Snapshot: state.Snapshot{System: "default", Service: "db", Container: "process", ID: "uncopied", Node: "id-n1", At: o.now}})
	o.takeOver(false, false)
	host := o.reach(state.Active).InstanceSpec
	o.Up("n1")
	for id, want := range map[string]bool{"c": false, "uncopied": true, "unknown": true} {
		if got := reconcile.NeedsStray(o.S, host, id); got != want {
			t.Errorf("a copy equal to %s needs a stray: %t", id, got)
		}
	}
}

func TestWhyKept(t *testing.T) {
	t.Parallel()
	inSnapshot := func(o *rescue) {
		o.Down("n1")
		o.S.Custody = o.S.Custody.Set(dbCustody, state.Custody{Snapshot: "c", From: "id-n1"})
	}
	for name, x := range map[string]struct {
		then                  func(*rescue)
		silent, service, want string
	}{
		"all are up":                 {},
		"another node is down":       {then: func(o *rescue) { o.Down("n4") }},
		"the holder is down":         {then: func(o *rescue) { o.Down("n1") }, want: "n1"},
		"the holder has just died":   {silent: "id-n1", want: "n1"},
		"a take-over is under way":   {then: func(o *rescue) { o.takeOver(false, false) }, want: "n1"},
		"a take-over has succeeded":  {then: func(o *rescue) { o.takeOver(false, false); o.reach(state.Active) }},
		"a snapshot within reach":    {then: inSnapshot},
		"a snapshot out of reach":    {then: inSnapshot, silent: "id-n4", want: "n1"},
		"a sick holder that serves":  {then: func(o *rescue) { o.Sick("n1", "disk full") }},
		"a sick holder, undeployed":  {then: func(o *rescue) { o.Run(modeltest.Service("web", "")); o.Sick("n1", "disk fails") }, want: "n1"},
		"a former name":              {service: "former"},
		"a former name, holder dead": {service: "former", silent: "id-n1", want: "n1"},
	} {
		o, r := newRescue(t), oldCopy
		if x.then != nil {
			x.then(o)
		}
		if x.service != "" {
			r.Service = x.service
		}
		why := reconcile.WhyKept(o.S, r, func(node string) bool { return node != x.silent })
		if node, _, _ := strings.Cut(why, ","); node != x.want {
			t.Errorf("%s: %q, want a reason that names %q", name, why, x.want)
		}
	}
}

func TestRetentionKeepsASnapshotInReach(t *testing.T) {
	t.Parallel()
	o := newRescue(t)
	o.Must(state.TakeSnapshot{Epoch: 1, Snapshot: state.Snapshot{System: "default", Service: "db", Container: "process", ID: "d", Node: "id-n1", At: o.now}})
	o.Run(modeltest.Service("web", "")) // so that no rollback needs one
	o.Run(modeltest.Service("other", ""))
	copied, _ := o.S.SnapshotByID(dbCustody, "c")
	isSurplus := func() bool {
		return slices.Contains(snapshots.Surplus(o.S, "default", func(string) state.StatePolicy { return state.StatePolicy{Keep: 1} }), copied.Key())
	}
	if !isSurplus() {
		t.Error("an older snapshot stays while the newest is within reach")
	}
	o.Down("n1")
	if isSurplus() {
		t.Error("the last snapshot within reach may be dropped")
	}
}
