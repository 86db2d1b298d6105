package cgroup

import "testing"

func TestDirectory(t *testing.T) {
	t.Parallel()
	const mounts = "30 23 0:26 / /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu,cpuacct\n" +
		"31 23 0:27 /a /sys/fs/cgroup/memory rw - cgroup cgroup rw,memory\n" +
		"41 31 0:38 / /sys/fs/cgroup/unified rw,relatime shared:9 - cgroup2 cgroup2 rw\n"
	const inner = "41 31 0:38 /docker/x /sys/fs/cgroup rw,relatime - cgroup2 cgroup2 rw\n"
	for _, c := range []struct{ mounts, own, controller, want string }{
		{mounts, "4:memory:/a\n0::/\n", "", "/sys/fs/cgroup/unified"},
		{mounts, "0::/system.slice/isonomia.service\n", "", "/sys/fs/cgroup/unified/system.slice/isonomia.service"},
		{mounts, "4:memory:/a\n", "", ""},
		{"", "0::/\n", "", ""},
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
	f.Add("41 31 0:38 / /sys/fs/cgroup rw - cgroup2 cgroup2 rw\n", "0::/a\n", "")
	f.Add("30 23 0:26 / /sys/fs/cgroup/cpu rw - cgroup cgroup rw,cpu\n", "2:cpu:/a\n", "cpu")
	f.Fuzz(func(_ *testing.T, mounts, own, controller string) { findCgroupDirectory(mounts, own, controller) })
}
