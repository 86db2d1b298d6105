package plan_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/modeltest"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/snapshots"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// forgetHistory deploys a small model until the history has nothing else.
func (p *project) forgetHistory(inactive ...string) {
	p.t.Helper()
	shortened := *p.S
	shortened.Cluster.Generations = 2
	p.S = &shortened
	for i := range 6 {
		p.up(modeltest.Service(fmt.Sprint("filler", i), ""), inactive...)
	}
}

// wantCollected checks the services whose last files a gc without names would delete.
func (p *project) wantCollected(when, want string) {
	p.t.Helper()
	var got []string
	for component, held := range p.S.Custody.All() {
		r := state.InstanceSpec{Node: held.Node}
		r.System, r.Service, r.Container = state.SplitCustodyKey(component)
		if why, last := reconcile.GarbageCopy(p.S, r); why != "" && !snapshots.AwaitsDeployment(p.S, r, last) {
			got = append(got, r.Service)
		}
	}
	if strings.Join(got, " ") != want {
		p.t.Errorf("%s, gc deletes %q, want %q", when, got, want)
	}
}

func TestGCSparesWhatTheLastFilesName(t *testing.T) {
	t.Parallel()
	p := newProject(t, state.StateVersion)
	db, web := volumeService("a")+imageService("db", mounting("a", "")+"state {}"), volumeService("b")+imageService("web", mounting("b", ""))
	p.up(web)
	p.commit(db + web)
	for state.CanSettle(p.S, "default") != "" {
		for _, r := range p.S.SystemInstances("default") {
			p.Advance(r)
		}
	}
	p.Must(state.Abort{Proposal: "abort", System: "default", By: "ann"})
	p.Decide()
	p.Settle()
	p.wantCollected("after the deployment that added db was aborted", "")
	p.up(db + web)
	p.up("")
	p.wantCollected("after down", "")
	p.forgetHistory("db", "web")
	p.wantCollected("while the profiles are not enabled", "")
	p.commit(web)
	p.wantCollected("while a deployment without db may still fail", "")
	p.Settle()
	p.wantCollected("once the files have lost db", "a db")
	p.up("")
	p.wantCollected("after another down", "a db")
	p.Must(state.SetProject{System: "default", Intent: p.S.Systems.At("default").Intent, Declared: []string{"a", "web"}})
	p.wantCollected("once the files declare the volume again", "db")

	p.forgetHistory()
	if _, kept := p.S.DataRecordOf("default", "filler0"); kept {
		t.Error("the record of a service without data outlasts the history")
	}
}

func TestOnlyANameLetsGCDeleteSparedData(t *testing.T) {
	t.Parallel()
	db := []string{"db"}
	for _, c := range []struct {
		snapshots.Collection
		want bool
	}{
		{snapshots.Collection{Keep: new(0), Strays: true}, false},
		{snapshots.Collection{Services: db, Keep: new(3)}, false},
		{snapshots.Collection{Services: db, Strays: true}, false},
		{snapshots.Collection{Services: db}, true},
		{snapshots.Collection{Services: db, Keep: new(0)}, true},
		{snapshots.Collection{Undeployed: true}, true},
	} {
		if c.NamesData() != c.want {
			t.Errorf("%+v names its data: %t", c.Collection, !c.want)
		}
	}
}

func TestRecordsOfDataOutlastTheHistory(t *testing.T) {
	t.Parallel()
	for _, version := range []int{state.StateVersion - 1, state.StateVersion} {
		p := newProject(t, version)
		p.up(volumeService("a") + imageService("db", mounting("a", "")))
		p.up("")
		check := func(when string) {
			t.Helper()
			if record, _ := p.S.DataRecordOf("default", "a"); record.Label != "volume A" {
				t.Errorf("version %d, %s: the volume's label is %q", version, when, record.Label)
			}
			changes, _, _ := p.plan(volumeService("b") + imageService("db", mounting("b", "")))
			mountedA := func(c plan.ImageChange) bool {
				return c.Old.Spec.Launch.Binds.FirstShared() == "a" && c.Node == "id-n1"
			}
			if found := plan.ImageChanges(&changes, p.S); !slices.ContainsFunc(found, mountedA) {
				t.Errorf("version %d, %s: the service returns unchecked: %+v", version, when, found)
			}
		}
		check("after down")
		p.Upgrade()
		p.wantCollected("after down", "")
		p.forgetHistory()
		check("without its history")
	}
}
