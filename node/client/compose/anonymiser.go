package compose

import (
	"slices"

	"github.com/compose-spec/compose-go/v2/types"

	"github.com/isonomia-mesh/isonomia/model/query"
)

const (
	keyAnonymise  = "anonymise"
	keyInPreviews = "in_previews"
)

// NamesAnonymiser reports whether a service of the files, in any profile, has an anonymiser.
func (m *Model) NamesAnonymiser() bool {
	return slices.ContainsFunc(slices.Concat(query.SortedValues(m.project.spec.AllServices()), m.project.scaledToZero), func(s types.ServiceConfig) bool {
		settings, _ := s.Extensions[extensionKey].(map[string]any)
		return settings[keyAnonymise] != nil
	})
}

// writeAnonymiser writes the command that anonymises the copies of a project. A text is a script, which fails if any of its commands does.
func (t *translator) writeAnonymiser(s *service) {
	if script, ok := s.extension.values[keyAnonymise].(string); ok {
		t.writeAttribute(s.extension.at.withKeys(keyAnonymise), keyAnonymise, []string{"/bin/sh", "-ec", script})
	} else {
		t.copyAttributes(s.extension, keyAnonymise)
	}
	t.copyAttributes(s.extension, keyInPreviews)
}
