package memo

import (
	"regexp"
	"sync"
	"testing"
)

// Regexp returns a function that compiles pattern on its first call. An expression that is compiled at start-up costs memory in
// every agent and keeper, and most never use it. In tests it is compiled at once, so that a bad pattern panics there.
func Regexp(pattern string) func() *regexp.Regexp {
	compiled := sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(pattern) })
	if testing.Testing() {
		compiled()
	}
	return compiled
}
