package change

import (
	"testing"

	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestRefusedRunNamesWhatTheJobDoes(t *testing.T) {
	t.Parallel()
	for _, c := range []struct {
		phase state.Phase
		run   state.Run
		want  string
	}{
		{state.Sleeping, state.Run{}, ""},
		{state.Active, state.Run{}, "report is already running"},
		{state.Saving, state.Run{}, "report is saving its data"},
		{state.Restoring, state.Run{}, "report is restoring its data"},
		{state.Restoring, state.Run{Generation: 2}, "report is already running"},
	} {
		var r state.Instance
		r.Service, r.Job, r.Phase, r.Run = "report", true, c.phase, c.run
		got := ""
		if err := checkRun(r); err != nil {
			got = err.Error()
		}
		if got != c.want {
			t.Errorf("%s, %+v: %q, not %q", c.phase, c.run, got, c.want)
		}
	}
}
