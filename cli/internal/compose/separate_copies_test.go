package compose

import (
	"strings"
	"testing"
)

func TestWarnsThatADependencyWritesToItsOwnCopy(t *testing.T) {
	t.Parallel()
	for _, test := range []struct {
		option, dependsOn string
		warns             bool
	}{{"", "setup", true}, {"", "between", true}, {"", "", false}, {":ro", "setup", false}, {":rw", "setup", false}} {
		p := load(t, web+"    volumes: ['./gen.conf:/a:ro']\n    depends_on: ["+test.dependsOn+"]\n"+
			"  between: {image: web, depends_on: [setup]}\n  setup: {image: web, volumes: ['./gen.conf:/a"+test.option+"']}", files{"gen.conf": "x"})
		p.WritableFiles = true
		m := p.Translate(nil)
		if has(t, m); strings.Contains(m.Diagnostics.Text(p.Source, 0, false), "web does not see what setup writes") != test.warns {
			t.Errorf("%+v: %v", test, m.Diagnostics)
		}
	}
}
