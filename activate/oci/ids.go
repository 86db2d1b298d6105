package oci

import (
	"errors"
	"slices"
	"sync"
	"syscall"

	"github.com/isonomia-mesh/isonomia/activate/image/volumes"
)

const (
	// IDs is how many user ids, and group ids, a container has.
	IDs = volumes.IDs
	// DiskBase is the id on disk that a volume stores for id 0 of any container.
	DiskBase = volumes.DiskBase

	firstIDRangeBase = volumes.FirstIDRangeBase
	idRangeCount     = volumes.IDRangeCount
)

// Mapping maps the ids of a container to those of the node: Main is the service's own id, and any other N is Base+N.
type Mapping struct{ Main, Service, Base uint32 }

// Outside maps a user or group id of the container to the corresponding id on the node.
func (m Mapping) Outside(id uint32) uint32 {
	if id == m.Main {
		return m.Service
	}
	return m.Base + id
}

// Extents returns the map of a user namespace in which the container's ids begin at first.
func (m Mapping) Extents(first int) []syscall.SysProcIDMap {
	main, base := int(m.Main), int(m.Base)
	return slices.DeleteFunc([]syscall.SysProcIDMap{
		{ContainerID: first, HostID: base, Size: main},
		{ContainerID: first + main, HostID: int(m.Service), Size: 1},
		{ContainerID: first + main + 1, HostID: base + main + 1, Size: IDs - main - 1},
	}, func(e syscall.SysProcIDMap) bool { return e.Size == 0 })
}

// IDInRange returns the id inside a container for an id of the node, if that lies in the range of some container.
func IDInRange(outside int) (inside int, ok bool) {
	return outside % IDs, outside >= firstIDRangeBase && outside < firstIDRangeBase+idRangeCount*IDs
}

// UsualRange returns the first id of the range that a service gets unless another service has it.
func UsualRange(service int) int { return firstIDRangeBase + service%idRangeCount*IDs }

// Ranges gives each service with a running container a range of ids. The zero value is ready to use.
type Ranges struct {
	mu   sync.Mutex
	held map[uint32]idRangeOwner // keyed by the first id of the range
}

type idRangeOwner struct {
	service uint32
	starts  int
}

// Take reserves an id range for one start of the service with that user id, and returns its first id. It tries wanted first, or else a range computed
// from the user id, so that a service has the same range on every node, unless two services collide.
func (r *Ranges) Take(service, wanted uint32) (uint32, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.held == nil {
		r.held = map[uint32]idRangeOwner{}
	}
	first := service
	if wanted != 0 {
		first = (wanted - firstIDRangeBase) / IDs
	}
	for i := range uint32(idRangeCount) {
		base := firstIDRangeBase + (first+i)%idRangeCount*IDs
		if h := r.held[base]; (h.starts == 0 || h.service == service) && service/IDs != base/IDs {
			r.held[base] = idRangeOwner{service, h.starts + 1}
			return base, nil
		}
	}
	return 0, errors.New("all ranges of user ids for containers are in use")
}

// Release gives back the id range that one call of Take has reserved.
func (r *Ranges) Release(base uint32) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if h := r.held[base]; h.starts > 1 {
		r.held[base] = idRangeOwner{h.service, h.starts - 1}
	} else {
		delete(r.held, base)
	}
}
