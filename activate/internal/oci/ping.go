package oci

import "fmt"

// pingRange adapts a value of net.ipv4.ping_group_range to a mapping of groups. The kernel refuses an end that is not mapped, and
// compares the node's ids. The main group has the lowest of those, so a range that contains it must begin with it. Such a range
// then also admits the groups below its written start.
func (m Mapping) pingRange(written string) string {
	var first, last uint32
	if _, err := fmt.Sscan(written, &first, &last); err != nil {
		return written // the kernel reports the mistake
	}
	if last = min(last, IDs-1); first <= m.Main && m.Main <= last {
		first = m.Main
	}
	return fmt.Sprintf("%d %d", first, last)
}
