package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestMirrorDuringItsFirstCopy(t *testing.T) {
	t.Parallel()
	disk := api.Instance{Service: "mirror-disk", Node: "n1", Role: api.RolePrimary, Mirrored: true, Mirror: &api.MirrorDisk{Size: 2e9, Held: true}}
	if note := instanceNote(disk, time.Time{}); !strings.HasPrefix(note, "primary; writes are held; 2") {
		t.Error(note)
	}
	if note := replicaStatusNote(api.Replica{Mirror: true, Reason: "5% copied", Lag: &api.ReplicaLag{Bytes: 9}}, time.Time{}); note != "replica; 5% copied" {
		t.Error(note)
	}
	for _, inSync := range []bool{false, true} {
		disk.Replicated = inSync
		if line := unsyncedMirrorWarning(api.Status{Instances: []api.Instance{disk}}); strings.Contains(line, "not in sync") == inSync {
			t.Errorf("in sync is %v, and a deployment says %q", inSync, line)
		}
	}
}
