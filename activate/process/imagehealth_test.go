package process

import (
	"context"
	"errors"
	"os"
	"testing"
	"testing/synctest"
	"time"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/activate/keeper"
)

func TestReadinessBeyondTheMainProcess(t *testing.T) {
	ports, closed := probeAllPorts(activate.Instance{}), errors.New("refused")
	starting, gone, ready := keeper.Delegate{PID: os.Getpid()}, keeper.Delegate{PID: 1 << 23}, keeper.Delegate{PID: os.Getpid(), Ready: true}
	for name, c := range map[string]struct {
		r        readiness
		delegate keeper.Delegate
		want     bool
	}{
		"temporary server":        {readiness{probe: ports, last: closed}, ready, false},
		"wrapped server loads":    {readiness{probe: ports, well: true}, starting, false},
		"wrapped server is ready": {readiness{probe: ports, last: partlyOpenError{closed}}, ready, true},
		"wrapped, only notify":    {readiness{notify: true, alive: time.Hour}, ready, true},
		"helper has ended":        {readiness{probe: ports, well: true}, gone, true},
		"process lacks a port":    {readiness{probe: ports, last: partlyOpenError{closed}}, keeper.Delegate{}, false},
		"container lacks a port":  {readiness{probe: ports, last: partlyOpenError{closed}, container: true}, keeper.Delegate{}, true},
	} {
		if got := c.r.is(keeper.Status{Delegate: c.delegate}, time.Minute); got != c.want {
			t.Errorf("%s: ready is %t", name, got)
		}
	}
}

func TestImageCheckWaitsForAPort(t *testing.T) {
	for _, ofImage := range []bool{true, false} {
		spec := activate.Spec{Host: ownHost(), Ports: map[string]int{"sql": freePort()}, Health: &activate.Health{Command: []string{"true"}, OfImage: ofImage}}
		err := checkOnceListening(activate.Instance{Spec: spec}, func(context.Context, int) error { return nil })(t.Context(), 0)
		if errors.As(err, &notListeningError{}) != ofImage {
			t.Errorf("of the image: %t; %v", ofImage, err)
		}
	}
}

func TestHealthIsCheckedSoonAfterThePortOpens(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		opens := time.Now().Add(5 * time.Second)
		r := readiness{health: true, timeout: time.Second, probe: func(context.Context, int) error {
			if time.Now().Before(opens) {
				return notListeningError{errors.New("refused")}
			}
			return nil
		}}
		r.probeUntilWell(t.Context(), func() time.Duration { return 0 }, make(chan error, 1000))
		if late := time.Since(opens); late > knockAtMost {
			t.Errorf("checked %v after the port opened", late)
		}
	})
}
