package health

import (
	"flag"
	"fmt"
	"maps"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

var update = flag.Bool("update", false, "write the tables of docs/appendix/PROBLEMS.md")

func TestProblemsAreDocumented(t *testing.T) {
	t.Parallel()
	var sections []string
	declared := map[Code]Severity{}
	for _, group := range testkit.DocumentedConstants(t, "codes.go") {
		var table strings.Builder
		fmt.Fprintf(&table, "### %s\n\n| code | severity | meaning and remedy |\n|---|---|---|\n", group.Doc)
		for _, c := range group.Constants {
			severity := defaultSeverities[Code(c.Value)]
			declared[Code(c.Value)] = severity
			fmt.Fprintf(&table, "| `%s` | %s | %s |\n", c.Value, severity, c.Doc)
		}
		sections = append(sections, table.String())
	}
	if !maps.Equal(declared, defaultSeverities) {
		t.Fatalf("each code needs a severity: codes.go declares\n%v\nand severities has\n%v", declared, defaultSeverities)
	}
	testkit.CheckGenerated(t, "../../docs/appendix/PROBLEMS.md", testkit.GeneratedSections, strings.Join(sections, "\n"), *update)
}
