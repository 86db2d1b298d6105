package testkit

import (
	"flag"
	"os"
	"slices"
	"strings"
)

// SkipLongByDefault makes go test skip the tests named *_Long, unless -run or -skip is given. TestMain must call it first.
func SkipLongByDefault() {
	isChoice := func(arg string) bool { return strings.HasPrefix(arg, "-test.run") }
	if !slices.ContainsFunc(os.Args, isChoice) {
		_ = flag.Set("test.skip", "_Long$") // cannot fail, because package testing declares the flag
	}
}
