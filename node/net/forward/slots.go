package forward

import (
	"sync"
	"syscall"

	"github.com/isonomia-mesh/isonomia/internal/linux/capacity"
)

const (
	maxConnections = 65536
	// One connection is allowed per memoryPerConnection bytes of memory. A connection takes about 25 kB, and one service may use half of the limit.
	memoryPerConnection = 64 << 10
)

// defaultMaxConnections returns how many connections fit the machine's memory and file descriptor limit. Each takes two descriptors, and a third of
// the descriptors is left for the ingress.
func defaultMaxConnections() int {
	most := min(capacity.Memory()/memoryPerConnection, maxConnections)
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return int(most)
	}
	return int(min(limit.Cur/3, uint64(most)))
}

// connLimiter limits the connections that a node forwards. A service may hold only as many as are still free, so it cannot lock out the others.
type connLimiter struct {
	mu    sync.Mutex // guards the fields below
	free  int
	taken map[[2]string]int // open connections, by system and service
}

// tryAcquire reserves one connection for a service, and reports whether the limit allows it. If so, the caller must call release.
func (s *connLimiter) tryAcquire(system, service string) (release func(), ok bool) {
	key := [2]string{system, service}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.taken[key] >= s.free {
		return nil, false
	}
	s.free--
	s.taken[key]++
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.free++
		if s.taken[key]--; s.taken[key] == 0 {
			delete(s.taken, key)
		}
	}, true
}

func (s *connLimiter) available() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.free
}
