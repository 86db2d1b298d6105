//go:build linux

package testcluster

import (
	"fmt"
	"testing"

	"github.com/isonomia-mesh/isonomia/node/api"
)

func TestMembersAreMeasured_Long(t *testing.T) {
	t.Parallel()
	c := Start(t, 2)
	await := func(what string, right func(other api.Member) bool) {
		Await(t, what, ReadyTimeout, func() error {
			var list []api.Member
			if err := c.Node(0).Query(t.Context(), &list, "members"); err != nil {
				return err
			}
			if list[0].RTT != 0 || !right(list[1]) {
				return fmt.Errorf("%+v", list)
			}
			return nil
		})
	}
	await("a round trip, and the same clock", func(m api.Member) bool { return m.ClockOffset != nil && m.ClockOffset.Abs() < m.RTT })
	c.Node(1).Unplug()
	await("no figures of a silent node", func(m api.Member) bool { return m.ClockOffset == nil && m.RTT == 0 })
}
