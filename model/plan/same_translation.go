package plan

import (
	"regexp"

	"github.com/isonomia-mesh/isonomia/model/state"
)

var (
	// laterAttributes are the lines that the translation of a Compose file has gained with state.SidecarVersion.
	laterAttributes = regexp.MustCompile(`(?m)^ *(writable|create_paths) *= .*\n`)
	alignment       = regexp.MustCompile(`(?m)^( *\w+) +=`)
)

// IsSameTranslation reports whether two translated Compose projects differ only in attributes that take effect when a container is
// replaced. If no container is, the second one is no change.
func IsSameTranslation(a, b state.Source) bool {
	essence := func(source state.Source) string {
		return alignment.ReplaceAllString(laterAttributes.ReplaceAllString(string(source.Files[composeModel]), ""), "$1 =")
	}
	return IsComposeProject(a) && IsComposeProject(b) && essence(a) == essence(b)
}
