package compose

import (
	"slices"

	"github.com/compose-spec/compose-go/v2/types"
)

// warnOfSeparateCopies warns if a service that waits for writer mounts the same file, because writer may be there to fill that file.
func (t *translator) warnOfSeparateCopies(writer *service, m mount) {
	isSameFile := func(other mount) bool { return other.Type == types.VolumeTypeBind && other.Source == m.Source }
	for _, reader := range t.services {
		if reader != writer && slices.ContainsFunc(t.mountsOf(reader), isSameFile) && t.waitsFor(reader, writer) {
			t.warn(m.at, "If "+writer.Name+" writes to the file, add :rw to this mount, so that the services share one file. Otherwise add :ro.",
				"%s gets its own copy of %s, so %s does not see what %s writes to it", writer.Name, t.displayPath(m.Source), reader.Name, writer.Name)
			return
		}
	}
}

// waitsFor reports whether s depends on another service, directly or through others.
func (t *translator) waitsFor(s, dependency *service) bool {
	reached := []*service{s}
	for i := 0; i < len(reached); i++ {
		for name := range reached[i].DependsOn {
			if next := t.byName[name]; next != nil && !slices.Contains(reached, next) {
				reached = append(reached, next)
			}
		}
	}
	return slices.Contains(reached[1:], dependency)
}
