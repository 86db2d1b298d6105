package agent

import (
	"errors"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/reconcile"
	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestPermitsOutliveTheAgent(t *testing.T) {
	t.Parallel()
	p := &leaseRecordStore{dir: filepath.Join(t.TempDir(), "leases")}
	var held []state.HeldLease
	for _, key := range []string{"s/early", "s/marked", "s/shorter", "s/released", "s/revoked"} {
		held = append(held, state.HeldLease{Key: key, Term: state.Unlimited})
	}
	next := &leaseRecordStore{dir: p.dir}
	err := errors.Join(p.loadRecords(), p.recordClaimLogIndex([]string{"s/early", "s/none"}, 8), p.storeGrantedLeases(held, 7), p.recordClaimLogIndex([]string{"s/marked"}, 9),
		p.shortenOrDeleteLeases([]state.HeldLease{{Key: "s/shorter", Term: time.Minute}, {Key: "s/released"}, {Key: "s/new", Term: time.Minute}}, []string{"s/revoked"}),
		os.WriteFile(filepath.Join(p.dir, leaseRecordFileName("s/shorter", reconcile.Permit{Term: state.Unlimited, Mark: 7})), nil, 0o600),
		os.WriteFile(filepath.Join(p.dir, "notes.txt"), nil, 0o600), next.loadRecords())
	want := reconcile.Permits{"s/early": {Term: state.Unlimited, Mark: 8}, "s/marked": {Term: state.Unlimited, Mark: 9}, "s/shorter": {Term: time.Minute, Mark: 7}}
	if err != nil || !maps.Equal(p.currentRecords(), want) || !maps.Equal(next.currentRecords(), want) {
		t.Errorf("%v in memory, %v on disk: %v", p.currentRecords(), next.currentRecords(), err)
	}
}

func FuzzPermitName(f *testing.F) {
	f.Add(int64(state.Unlimited), uint64(12), "shop", "db-1")
	f.Fuzz(func(t *testing.T, term int64, mark uint64, system, service string) {
		key, permit := state.LeaseKey(system, service), reconcile.Permit{Term: time.Duration(term), Mark: mark}
		gotKey, got, ok := parseLeaseRecordFileName(leaseRecordFileName(key, permit))
		if state.ValidName(system) && state.ValidName(service) && (ok != (term > 0) || gotKey != key || got != permit) {
			t.Errorf("%q %+v is read as %q %+v, %t", key, permit, gotKey, got, ok)
		}
	})
}
