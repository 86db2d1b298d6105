// Package locks provides mutexes that are identified by name.
package locks

import "sync"

// ByName is a set of locks. The zero value is ready.
type ByName struct {
	mu    sync.Mutex // guards locks, and users in them
	locks map[string]*lock
}

type lock struct {
	held  chan struct{} // no mutex, on which virtual time would stand still
	users int           // goroutines that hold the lock or wait for it
}

// Lock waits for the lock of a name and returns the function that releases it.
func (b *ByName) Lock(name string) (unlock func()) {
	b.mu.Lock()
	if b.locks == nil {
		b.locks = map[string]*lock{}
	}
	l := b.locks[name]
	if l == nil {
		l = &lock{held: make(chan struct{}, 1)}
		b.locks[name] = l
	}
	l.users++
	b.mu.Unlock()
	l.held <- struct{}{}
	return func() {
		<-l.held
		b.mu.Lock()
		defer b.mu.Unlock()
		if l.users--; l.users == 0 {
			delete(b.locks, name)
		}
	}
}
