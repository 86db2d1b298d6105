package cgroup

import (
	"testing"

	"github.com/moby/sys/mountinfo"
)

func TestDirectory(t *testing.T) {
	t.Parallel()
	mounts := []*mountinfo.Info{
		{Root: "/", Mountpoint: "/sys/fs/cgroup/cpu", FSType: "cgroup", VFSOptions: "rw,cpu,cpuacct"},
		{Root: "/a", Mountpoint: "/sys/fs/cgroup/memory", FSType: "cgroup", VFSOptions: "rw,memory"},
		{Root: "/", Mountpoint: "/sys/fs/cgroup/unified", FSType: "cgroup2", VFSOptions: "rw"},
	}
	inner := []*mountinfo.Info{{Root: "/docker/x", Mountpoint: "/sys/fs/cgroup", FSType: "cgroup2", VFSOptions: "rw"}}
	for _, c := range []struct {
		mounts                []*mountinfo.Info
		own, controller, want string
	}{
		{mounts, "4:memory:/a\n0::/\n", "", "/sys/fs/cgroup/unified"},
		{mounts, "0::/system.slice/isonomia.service\n", "", "/sys/fs/cgroup/unified/system.slice/isonomia.service"},
		{mounts, "4:memory:/a\n", "", ""},
		{nil, "0::/\n", "", ""},
		{inner, "0::/docker/x/y\n", "", "/sys/fs/cgroup/y"},
		{inner, "0::/elsewhere\n", "", ""},
		{mounts, "0::/../..\n", "", ""},
		{mounts, "4:memory:/a/b\n0::/\n", "memory", "/sys/fs/cgroup/memory/b"},
		{mounts, "3:cpu,cpuacct:/x\n4:memory:/a/b\n0::/\n", "cpu", "/sys/fs/cgroup/cpu/x"},
		{mounts, "0::/\n", "memory", ""},
		{inner, "4:memory:/a\n0::/docker/x/y\n", "memory", ""},
	} {
		if got := findCgroupDirectory(c.mounts, c.own, c.controller); got != c.want {
			t.Errorf("%q, %q: %q, want %q", c.own, c.controller, got, c.want)
		}
	}
}

// FuzzDirectory: what the kernel writes there may name paths that a container has chosen.
func FuzzDirectory(f *testing.F) {
	f.Add("/", "cgroup2", "0::/a\n", "")
	f.Add("/", "cgroup", "2:cpu:/a\n", "cpu")
	f.Fuzz(func(_ *testing.T, root, fsType, own, controller string) {
		findCgroupDirectory([]*mountinfo.Info{{Root: root, Mountpoint: "/sys/fs/cgroup", FSType: fsType, VFSOptions: "rw,cpu"}}, own, controller)
	})
}
