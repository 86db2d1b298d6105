package compose

import (
	"slices"
	"strings"
)

var entrypointAndCommandPattern = lazyRegexp(`(?m)^    entrypoint +=(?: false| \[(.*)\])\n(?:    command +=(?: \[(.*)\])\n)?`)

// withEntrypointInCommand rewrites a formatted service block to a form for comparing. Release cb9a0d2 put the entry point into the command, and a
// service that differs only in that has not changed.
func withEntrypointInCommand(block string) string {
	return entrypointAndCommandPattern().ReplaceAllStringFunc(block, func(lines string) string {
		lists := slices.DeleteFunc(entrypointAndCommandPattern().FindStringSubmatch(lines)[1:], func(list string) bool { return list == "" })
		return "    entrypoint = false\n    command = [" + strings.Join(lists, ", ") + "]\n"
	})
}

// hasSameEffect reports whether two blocks of a service give the same containers.
func (b *modelBlock) hasSameEffect(other *modelBlock) bool {
	return withEntrypointInCommand(strings.Join(b.lines, "\n")) == withEntrypointInCommand(strings.Join(other.lines, "\n"))
}
