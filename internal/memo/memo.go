// Package memo caches the last result of a function, for loops that repeat a computation after each change of State.
package memo

import "sync/atomic"

// Last holds one result. The zero Last has none. It is safe for concurrent use.
type Last[K comparable, V any] struct{ last atomic.Pointer[result[K, V]] }

type result[K comparable, V any] struct {
	key   K
	value V
}

// Get returns compute(key). It does not call compute if key is the one of the last call.
func (l *Last[K, V]) Get(key K, compute func(K) V) V {
	r := l.last.Load()
	if r == nil || r.key != key {
		r = &result[K, V]{key, compute(key)}
		l.last.Store(r)
	}
	return r.value
}
