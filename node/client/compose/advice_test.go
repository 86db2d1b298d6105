package compose

import (
	"fmt"
	"strings"
	"testing"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

// TestWrongSettingsAreExplainedInYAML gives every key of x-isonomia values of every kind. The model's parser judges most of them.
func TestWrongSettingsAreExplainedInYAML(t *testing.T) {
	t.Parallel()
	keysByPlace := map[string][]string{
		"{ingress: {host: HOST, port: 80, SETTING}}":        append(blockAttributeNames("ingress"), "path", "exact", "strip_prefix"),
		"{ingress: {host: HOST, port: 80, dns: {SETTING}}}": blockAttributeNames("dns"),
		"{backups: {SETTING}}":                              blockAttributeNames("state"),
		"{on_demand: {SETTING}}":                            blockAttributeNames("on_demand"),
		"{schedule: '0 3 * * *', on_demand: {SETTING}}":     blockAttributeNames("on_demand"),
		"{placement: {SETTING}}":                            {"nodes", "instances", "constraints", "spread", "apart_from"},
		"{database: {SETTING}}":                             {"replicas", "strict"},
		"{SETTING}":                                         {"copies", "mirror", "mirror_free", "strict", "schedule", "start_deadline", "database", "shared_paths", "path_owners"},
	}
	seen := map[string]bool{}
	for place, keys := range keysByPlace {
		for _, key := range keys {
			for _, value := range []string{"true", "2", "own", "page.html", "[x]", "{x: y}"} {
				settings := strings.NewReplacer("HOST", "a.test", "SETTING", key+": "+value).Replace(place)
				yaml := fmt.Sprintf("%s    volumes: [my_data:/v]\n    x-isonomia: %s\nvolumes: {my_data: }", web, settings)
				for _, d := range load(t, yaml, nil).Translate(nil).Diagnostics {
					text := d.Summary + " " + d.Detail + " " + d.Hint
					if !seen[text] && (testkit.HCLAdvice.MatchString(text) || strings.Contains(text, "volume-my-data")) {
						t.Errorf("%s: %s", settings, text)
					}
					seen[text] = true
				}
			}
		}
	}
	if len(seen) < 100 {
		t.Errorf("only %d problems were reported", len(seen))
	}
}
