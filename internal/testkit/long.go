package testkit

import (
	"flag"
	"os"
	"slices"
	"strings"
)

// SkipLongByDefault leaves the tests named *_Long out of a go test without -run or -skip. TestMain calls it first.
func SkipLongByDefault() {
	isChoice := func(arg string) bool { return strings.HasPrefix(arg, "-test.run") }
	if !slices.ContainsFunc(os.Args, isChoice) {
		_ = flag.Set("test.skip", "_Long$") // cannot fail, because package testing declares the flag
	}
}
