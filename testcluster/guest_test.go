//go:build linux

package testcluster

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit/soak"
)

const guestServices = `
  web:
    image: ./image.tar
    command: ["exec httpd -f -h /data"]
    stop_signal: SIGKILL
    volumes: ["data:/data"]
    mem_limit: 64m
    deploy: {placement: {constraints: [node.hostname == %s]}}
volumes: {data: }
`

// TestGuests has two guests beside an ordinary node. A container's volume survives a power cut of one, and moves to the other.
//
//soak:kernel
func TestGuests(t *testing.T) {
	soak.Only(t)
	t.Setenv(RaceEnv, "") // emulation is slow enough
	needs(t, "/bin/busybox")
	c := Start(t, 3, WithGuests(2, 1024))
	first := c.Node(1)
	second := c.Node(2)
	const facts = "cat /etc/debian_version /sys/module/apparmor/parameters/enabled /proc/1/comm; stat -fc %T /sys/fs/cgroup"
	says(t, first.Exec(t.Context(), "/bin/sh", "-ec", facts), 0, "13.", "\nY\nsystemd\ncgroup2fs")
	deployed(t, second.Exec(t.Context(), "/bin/sh", "-ec", "ln -s /bin/false /usr/local/sbin/runc; sync"))

	p := newComposeProject(t, c.Node(0), "shop")
	deployed(t, p.up(fmt.Sprintf(guestServices, first.Name)))
	p.prints("web", "echo kept > /data/page; busybox sync; cat /sys/fs/cgroup/memory.max", fmt.Sprint(64<<20))
	first.KillAgent()
	first.Start()

	deployed(t, first.Exec(t.Context(), "/bin/sh", "-ec", "echo lost > /root/unsynced"))
	first.PowerOff()
	first.PowerOn()
	deployed(t, first.Exec(t.Context(), "/bin/sh", "-ec", "test ! -s /root/unsynced"))
	Await(t, "the container", guestBootTimeout, func() error { return p.cli("exec", "web", "--", "id").Failure() })

	c.Partition([]*Node{c.Node(0), first})
	Await(t, "the partition to show", guestBootTimeout, func() error {
		members, err := first.Members()
		if !slices.ContainsFunc(members, func(m Member) bool { return m.Name == second.Name && m.Status != "alive" }) {
			return fmt.Errorf("%+v: %w", members, err)
		}
		return nil
	})
	c.Heal()
	c.awaitMembers(3, guestBootTimeout)
	Await(t, "the move", guestBootTimeout, func() error { return p.up(fmt.Sprintf(guestServices, second.Name)).Failure() })
	p.prints("web", "cat /data/page", "kept")
	for _, n := range []*Node{first, second} {
		if log := n.LogTail(10_000); strings.Contains(log, "runtime=none") {
			t.Errorf("a trial on %s has failed", n.Name)
		}
	}
	if used := runtimesInUse(t, second); !strings.Contains(used, "crun") {
		t.Errorf("beside a broken runc, %s uses %q", second.Name, used)
	}
}

// TestWithoutMemoryController boots as Raspberry Pi OS does. There a container runs as under Docker: without its limit of
// memory, and with a warning.
//
//soak:guests
func TestWithoutMemoryController(t *testing.T) {
	soak.Only(t)
	t.Setenv(RaceEnv, "")
	needs(t, "/bin/busybox")
	c := Start(t, 1, WithUserModeGuests(1, 1024, "cgroup_disable=memory"))
	n := c.Node(0)
	p := newComposeProject(t, n, "shop")
	services := strings.Replace(fmt.Sprintf(guestServices, n.Name), "mem_limit: 64m", "mem_limit: 64m\n    pids_limit: 77", 1)
	says(t, p.up(services), 0, n.Name+" cannot limit the memory")
	const limits = "echo $(cat /sys/fs/cgroup/pids.max) $(grep -c 'data size *unlimited' /proc/1/limits)"
	p.prints("web", limits, "77 1")
	awaitFindings(t, n, binDir+"/isonomia doctor --json --data "+dataDir, "ok containers", "warning limits")
}
