package doctor

import (
	"flag"
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

var update = flag.Bool("update", false, "write the tables of docs/appendix/DOCTOR.md")

func TestChecksAreDocumented(t *testing.T) {
	t.Parallel()
	var sections []string
	for _, group := range testkit.DocumentedConstants(t, "codes.go") {
		var table strings.Builder
		fmt.Fprintf(&table, "### %s\n\n| code | what the check does |\n|---|---|\n", group.Doc)
		for _, c := range group.Constants {
			fmt.Fprintf(&table, "| `%s` | %s |\n", c.Value, c.Doc)
		}
		sections = append(sections, table.String())
	}
	testkit.CheckGenerated(t, "../../../docs/appendix/DOCTOR.md", testkit.GeneratedSections, strings.Join(sections, "\n"), *update)
}
