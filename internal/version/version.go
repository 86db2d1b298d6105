// Package version finds the version of the program.
package version

import (
	"reflect"
	"runtime/debug"
	"strings"
)

// Unset is the version unless the linker sets another, as it does in the Makefile.
const Unset = "0.1.0-dev"

// packageMarker exists only so that reflection can find this package's import path.
type packageMarker struct{}

// Of returns the version, given the value of a variable that the linker may have set.
func Of(linked string) string {
	if info, ok := debug.ReadBuildInfo(); ok {
		return versionOf(linked, info.Main)
	}
	return linked
}

// versionOf falls back on the tag or commit that the go command recorded: go install passes nothing to the linker.
func versionOf(linked string, main debug.Module) string {
	ours := strings.HasPrefix(reflect.TypeFor[packageMarker]().PkgPath(), main.Path+"/")
	if linked == Unset && ours && strings.HasPrefix(main.Version, "v") {
		return main.Version
	}
	return linked
}
