package volumes

// The user id ranges of running containers lie in the span that systemd reserves for containers, above those of /etc/subuid and LXD. In a host path
// without the node's ids, a container's main user is stored as its service's user id, and any other as an id of its range.
const (
	FirstIDRangeBase = 0x40000000
	IDRangeCount     = 0x3000
)

// usualRangeBase returns the first id of the range that a service with this user id gets, unless it collides with another.
func usualRangeBase(service uint32) uint32 { return FirstIDRangeBase + service%IDRangeCount*IDs }

func isInSomeRange(id uint32) bool {
	return id >= FirstIDRangeBase && id < FirstIDRangeBase+IDRangeCount*IDs
}

// Renumber returns the id on the node that id becomes when a service's user id changes from was to now. ok is false if id is not one of that service's.
func Renumber(id, was, now uint32) (_ uint32, ok bool) {
	switch {
	case id == was:
		return now, true
	case id/IDs == usualRangeBase(was)/IDs:
		return usualRangeBase(now) + id%IDs, true
	}
	return id, false
}
