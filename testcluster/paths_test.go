package testcluster

import (
	"fmt"
	"testing"
)

// The leader loses its path to a voter, and the MTU shrinks under the open links.
func TestBrokenPathKillsNobody_Long(t *testing.T) {
	c := real(t, 3)
	leader := c.WaitLeader()
	far := c.Node(0)
	if far == leader {
		far = c.Node(1)
	}
	c.ShapeAll(Path{MTU: 1280})
	c.Cut(leader, far)
	relayed := func(want bool) func() error {
		return func() error {
			members, err := leader.Members()
			for _, m := range members {
				if m.Name == far.Name && m.Status == "alive" && (m.Via != "") == want {
					return nil
				}
			}
			return fmt.Errorf("%+v: %w", members, err)
		}
	}
	Await(t, "a relay", smokeTimeout, relayed(true))
	deployed(t, far.Deploy(Model{Services: []Service{{Name: "web", Instances: "3"}}}))
	c.AwaitSettled(smokeTimeout, 1)
	c.Heal()
	Await(t, "the direct path", smokeTimeout, relayed(false))
	for _, e := range events(t, leader) {
		if e.Kind == "down" {
			t.Errorf("a node was taken for dead: %+v", e)
		}
	}
}
