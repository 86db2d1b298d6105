package node

import (
	"reflect"
	"runtime/debug"
	"strings"
)

// unsetVersion is the value of Version unless the linker sets another, as it does in the Makefile.
const unsetVersion = "0.1.0-dev"

func init() {
	if info, ok := debug.ReadBuildInfo(); ok {
		Version = versionOf(Version, info.Main)
	}
}

// versionOf falls back on the tag or commit that the go command recorded: go install passes nothing to the linker.
func versionOf(linked string, main debug.Module) string {
	ours := strings.HasPrefix(reflect.TypeFor[Config]().PkgPath(), main.Path+"/")
	if linked == unsetVersion && ours && strings.HasPrefix(main.Version, "v") {
		return main.Version
	}
	return linked
}
