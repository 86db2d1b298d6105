package oci

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/isonomia-mesh/isonomia/model/state"
)

func TestExtentsMapEachIDOnce(t *testing.T) {
	for _, main := range []uint32{0, 1, 999, IDs - 1} {
		m, next := Mapping{Main: main, Service: 70000, Base: firstIDRangeBase}, 0
		for _, e := range m.Extents(DiskBase) {
			if e.ContainerID != DiskBase+next || e.Size < 1 || uint32(e.HostID) != m.Outside(uint32(next)) {
				t.Errorf("main %d: %+v after %d ids", main, e, next)
			}
			next += e.Size
		}
		if next != IDs {
			t.Errorf("main %d: %d ids", main, next)
		}
	}
}

func TestServicesShareNoRange(t *testing.T) {
	const one, other = 70000, 70000 + idRangeCount
	var r, successor Ranges
	first, _ := r.Take(one, 0)
	if sibling, _ := r.Take(one, 0); sibling != first {
		t.Errorf("a second start has %d, not %d", sibling, first)
	}
	r.Release(first)
	second, _ := r.Take(other, 0)
	if kept, _ := successor.Take(other, second); second == first || kept != second {
		t.Errorf("beside %d: %d, and %d after an upgrade", first, second, kept)
	}
	r.Release(first)
	if again, _ := r.Take(other, 0); again != first {
		t.Errorf("%d was not freed", first)
	}
}

func TestCapabilities(t *testing.T) {
	for _, c := range []struct{ add, drop, has, lacks string }{
		{"", "", "SETUID", "SYS_ADMIN"},
		{"NET_ADMIN", "KILL", "NET_ADMIN", "KILL"},
		{"CHOWN", "ALL", "CHOWN", "SETUID"},
		{"ALL", "CHOWN", "SYS_ADMIN", "CHOWN"},
	} {
		got := grantedCapabilities(state.Container{Capabilities: c.add, DropCapabilities: c.drop})
		if !slices.Contains(got, "CAP_"+c.has) || slices.Contains(got, "CAP_"+c.lacks) {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

func TestPingRangeFitsTheMappedGroups(t *testing.T) {
	const name = "net.ipv4.ping_group_range"
	for written, want := range map[string]string{
		"0 2147483647": "20 65535", "0\t65535": "20 65535", "20 30": "20 30", "100 2147483647": "100 65535", "1 0": "1 0", "all": "all",
	} {
		c := Config{GIDs: Mapping{Main: 20}, Options: state.Container{Sysctls: name + "=" + written}}
		if got := c.sysctls()[name]; got != want {
			t.Errorf("%q becomes %q, want %q", written, got, want)
		}
	}
}

func TestUlimitsStayBelowTheKeepers(t *testing.T) {
	for given, want := range map[string]string{
		"memlock -1 -1":  "[{RLIMIT_MEMLOCK 500 500} {RLIMIT_NOFILE 500 500}]",
		"nofile 10 9000": "[{RLIMIT_NOFILE 500 10}]",
	} {
		if got := fmt.Sprint(parseRlimits(given, func(string) uint64 { return 500 })); got != want {
			t.Errorf("%s: %s", given, got)
		}
	}
}

func TestATmpfsInsideAVolume(t *testing.T) {
	all := Config{Options: state.Container{Tmpfs: "/srv/data/cache/:exec,size=1m"}}.mounts([]specs.Mount{bindMount("/from", "/srv/data")})
	if last := all[len(all)-1]; last.Destination != "/srv/data/cache" || strings.Join(last.Options, ",") != "exec,size=1m,nosuid,nodev" {
		t.Errorf("%+v", all)
	}
}
