package compose

import (
	"strings"
	"testing"
)

func TestDirectoriesSayThatTheyAreCopies(t *testing.T) {
	t.Parallel()
	const copyOut = "    isonomia cp --system my-shop web:/in/. /"
	for mount, want := range map[string]string{
		"./missing:/in": copyOut,
		"./kept:/in/":   copyOut,
		"{type: bind, source: ./kept, target: /in}": copyOut,
		"./a b:/in":     "/a b/.' web:/in\n",
		"./full:/in":    ":ro",
		"./kept:/in:ro": "next",
		"./full:/in:ro": "",
	} {
		for _, packages := range []bool{false, true} {
			p := load(t, web+"    volumes:\n    - "+mount, files{"kept/new/.gitkeep": "", "full/sub/x": ""})
			p.PackagesData = packages
			m := p.Translate(nil)
			got := m.Diagnostics.Text(m.Source, 40, false)
			if m.Diagnostics.HasErrors() || len(m.Diagnostics) != min(len(want), 1) || !strings.Contains(got, want) {
				t.Errorf("%s: want %q, got\n%s", mount, want, got)
			}
		}
	}
}
