//go:build linux

package testcluster

import "strings"

// wasOvertaken reports whether one of two commands that were typed at once was refused in favour of the other, which was not.
func wasOvertaken(i int, results []Result) bool {
	isRefused := func(r Result) bool { return strings.Contains(r.Stderr, "began after this one and was accepted first") }
	return len(results) == 2 && isRefused(results[i]) && !isRefused(results[1-i])
}
