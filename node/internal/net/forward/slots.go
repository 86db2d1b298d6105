package forward

import (
	"sync"
	"syscall"

	"github.com/isonomia-mesh/isonomia/internal/linux/capacity"
)

const (
	maxConnections = 65536
	// memoryPerConnection is how much of the machine's memory allows one. It takes about 25 kB, and a service gets half of all.
	memoryPerConnection = 64 << 10
)

// affordable returns how many connections fit the memory and the limit of descriptors. Each takes two of those, and a third of all
// are left to the ingress.
func affordable() int {
	most := min(capacity.Memory()/memoryPerConnection, maxConnections)
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil {
		return int(most)
	}
	return int(min(limit.Cur/3, uint64(most)))
}

// slots bounds the connections that a node forwards. A service may have as many as are still free, so the clients of one
// cannot lock out those of another.
type slots struct {
	mu    sync.Mutex // guards what follows
	free  int
	taken map[[2]string]int // by system and service
}

// take reports whether a service gets a slot. If so, the caller must call release.
func (s *slots) take(system, service string) (release func(), ok bool) {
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

func (s *slots) left() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.free
}
