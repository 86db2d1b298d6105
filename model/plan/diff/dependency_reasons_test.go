package diff

import (
	"slices"
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestReasonOfAJobThatOutlivedItsDependency(t *testing.T) {
	done, next := state.InstanceSpec{DependsOn: []string{"n1/failed"}}, state.InstanceSpec{DependsOn: []string{"n2/promoted"}}
	running := instanceSpecsByKey{"n2/promoted": {Service: "db"}}
	if got := describeDependencyChanges(done, next, running, running); !slices.Equal(got, []string{"db, which it depends on, is replaced"}) {
		t.Errorf("%q", got)
	}
}
