package plan_test

import (
	"reflect"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
)

func TestImageHealth(t *testing.T) {
	c := image.Config{Shell: []string{"bash", "-c"}, Health: &image.Health{Test: []string{"CMD-SHELL", "ping"}, Interval: time.Hour, Timeout: -1, StartPeriod: time.Minute}}
	check := func() state.HealthSpec {
		return state.HealthSpec{Command: c.HealthCommand(), Interval: c.Health.Interval, Timeout: c.Health.Timeout, StartPeriod: c.Health.StartPeriod}
	}
	spec := state.Spec{StartWait: types.StartDeadline, Health: &state.HealthSpec{Interval: 10 * time.Second}}
	want := &state.HealthSpec{Command: []string{"bash", "-c", "ping"}, Interval: 10 * time.Second, Timeout: 30 * time.Second, StartPeriod: time.Minute, Retries: 3}
	if got := plan.ImageHealth(spec, check()); !reflect.DeepEqual(got, want) {
		t.Errorf("%+v, want %+v", got, want)
	}
	if got := plan.StartDeadline(spec, want); got != 90*time.Second {
		t.Errorf("the default deadline became %v", got)
	}
	if got := plan.StartDeadline(state.Spec{StartWait: time.Second}, want); got != time.Second {
		t.Errorf("the model's deadline became %v", got)
	}
	c.Health.Test = []string{"NONE"}
	if got := plan.ImageHealth(spec, check()); got != nil {
		t.Errorf("NONE is %+v", got)
	}
}
