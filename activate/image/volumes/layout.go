// Package volumes decides which volumes a container gets, and which existing data a deployment would hide from it.
package volumes

import (
	"errors"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Of returns a container's volumes: those in its model, plus those that its image declares and the model does not override.
func Of(l state.Launch, declared []string) []state.Bind {
	binds := allMountsOf(l)
	all := slices.DeleteFunc(slices.Clone(binds), func(b state.Bind) bool { return !b.IsVolume() })
	for _, at := range declared {
		if !slices.ContainsFunc(binds, func(b state.Bind) bool { return overridesImageVolume(b, at) }) {
			all = append(all, state.Bind{At: at, Own: image.VolumeDir(at)})
		}
	}
	return all
}

// Covers returns the non-volume mounts, which may hide part of a volume. It omits files defined in the model, which hide data on purpose.
func Covers(l state.Launch) (all []state.Bind) {
	for _, b := range allMountsOf(l) {
		if !b.IsVolume() && b.File == "" {
			all = append(all, state.Bind{At: path.Clean(b.At)})
		}
	}
	return all
}

func allMountsOf(l state.Launch) []state.Bind {
	binds := l.Binds.List()
	for _, m := range rights.Mounts(l) {
		binds = append(binds, state.Bind{At: m.At})
	}
	for line := range strings.Lines(l.Container.Tmpfs) {
		at, _, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ":")
		binds = append(binds, state.Bind{At: path.Clean(at)})
	}
	return binds
}

// overridesImageVolume reports whether b replaces a volume that the image declares. A volume at a parent path does too, because users expect it to hold all data
// below it.
func overridesImageVolume(b state.Bind, declared string) bool {
	return b.At == declared || b.IsVolume() && !b.ReadOnly && !b.NoSeed && strings.HasPrefix(declared, b.At+"/")
}

// Check returns an error if two volumes would use the same directory, or one has no path.
func Check(all []state.Bind) error {
	first := map[string]string{}
	for _, v := range all {
		if !v.IsVolume() {
			return errors.New("the image has a volume without a path")
		}
		if at, taken := first[v.Own]; taken && v.Own != "" {
			return fmt.Errorf("volume %q at %s has the same name as Isonomia gives to the image's volume %s: give one of them another name in a volume block", v.Own, at, v.At)
		}
		first[v.Own] = v.At
	}
	return nil
}

// Locate sets each volume's Own to its directory's name. A volume without a directory yet reuses that of the image's VOLUME at the same path.
func Locate(all []state.Bind, exists func(dir string) bool) []state.Bind {
	out := slices.Clone(all)
	for i, v := range all {
		byPath := image.VolumeDir(v.At)
		claimed := slices.ContainsFunc(all, func(o state.Bind) bool { return o.Own == byPath })
		if v.Own != "" && !claimed && !exists(v.Own) && exists(byPath) {
			out[i].Own = byPath
		}
	}
	return out
}
