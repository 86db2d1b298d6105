package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestMembersShowRoundTripAndClock(t *testing.T) {
	t.Parallel()
	n := newFakeNode(t)
	n.answer("GET /v1/members", api.Members{Members: []api.Member{
		{Name: "silent"},
		{Name: "near", RTT: 312 * time.Microsecond, ClockOffset: new(-40 * time.Microsecond)},
		{Name: "old", RTT: 301400 * time.Microsecond},
		{Name: "ahead", RTT: 20 * time.Microsecond, ClockOffset: new(90*time.Second + time.Millisecond)},
		{Name: "behind", RTT: 1234 * time.Millisecond, ClockOffset: new(-2500 * time.Millisecond)},
	}})
	table := strings.Join(strings.Fields(invoke(t, n, []string{"members"}).out), " ")
	wantContains(t, table, "RTT CLOCK silent near 0.3ms 0ms old 301ms ahead 0.1ms +1m30s behind 1.2s -2.5s")
	text := strings.Join(strings.Fields(invoke(t, n, []string{"members", "--json"}).out), "")
	wantContains(t, text, `"rtt":312000,"clock_offset":-40000}`)
	wantContains(t, text, `"rtt":301400000}`)
}
