package network

import (
	"context"
	"net/netip"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestSlowNameServer(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		want := []netip.Addr{netip.MustParseAddr("192.0.2.1")}
		h, s, slow := newHostAddressCache(), &state.State{}, make(chan []netip.Addr)
		s.Nodes = s.Nodes.Set("far", state.Node{Host: "far.test"})
		h.lookUp = func(context.Context, string) []netip.Addr { return <-slow }
		expect := func(when string, want []netip.Addr, after time.Duration) {
			t.Helper()
			began := time.Now()
			if got := h.resolve(t.Context(), s)["far.test"]; !slices.Equal(got, want) || time.Since(began) != after {
				t.Errorf("%s: %v after %v, want %v after %v", when, got, time.Since(began), want, after)
			}
		}
		expect("before the answer", nil, maxLookupWait)
		slow <- want
		<-h.answered
		expect("after it", want, 0)

		h.expiry = time.Time{}
		expect("during the next look-up", want, 0)
		slow <- nil
		synctest.Wait()
		expect("after that has failed", want, 0)
	})
}
