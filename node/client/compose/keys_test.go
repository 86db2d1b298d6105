package compose

import (
	"encoding/json"
	"flag"
	"fmt"
	"path"
	"strings"
	"testing"

	"github.com/compose-spec/compose-go/v2/schema"

	"github.com/isonomia-mesh/isonomia/internal/testkit"
)

var update = flag.Bool("update", false, "write the table of docs/appendix/COMPOSE-KEYS.md")

// schemaKeys adds the keys of a JSON schema, but for those below a key that does not work.
func schemaKeys(node any, parent string, definitions map[string]any, found map[string]bool) {
	object, _ := node.(map[string]any)
	for keyword, value := range object {
		entries, _ := value.(map[string]any)
		switch keyword {
		case "$ref":
			schemaKeys(definitions[path.Base(fmt.Sprint(value))], parent, definitions, found)
		case "oneOf", "anyOf", "allOf", "items":
			for _, inner := range asList(value) {
				schemaKeys(inner, parent, definitions, found)
			}
		case "additionalProperties":
			schemaKeys(value, parent+"*.", definitions, found)
		case "patternProperties":
			for _, inner := range entries {
				schemaKeys(inner, parent+"*.", definitions, found)
			}
		case "properties":
			for key, inner := range entries {
				if found[parent+key] = true; composeRulesByKeyPath()[parent+key].verdict == keyWorks {
					schemaKeys(inner, parent+key+".", definitions, found)
				}
			}
		}
	}
}

func TestEveryKeyHasARule(t *testing.T) {
	t.Parallel()
	var root map[string]any
	testkit.Check(t, json.Unmarshal([]byte(schema.Schema), &root))
	definitions, _ := root["$defs"].(map[string]any)
	found := map[string]bool{}
	schemaKeys(root, "", definitions, found)
	for key := range found {
		if _, ok := composeRulesByKeyPath()[key]; !ok {
			t.Errorf("%s has no rule", key)
		}
	}
	for key, r := range composeRulesByKeyPath() {
		if !found[key] || r.verdict != keyWorks && r.note == "" {
			t.Errorf("%s is not in the schema, or has no way out", key)
		}
	}
}

func TestKeysAreDocumented(t *testing.T) {
	t.Parallel()
	var want strings.Builder
	want.WriteString("| in | keys | | note |\n|---|---|---|---|\n")
	for _, r := range composeKeyRules {
		in, note := map[string]string{"": "the file", serviceKeyPrefix: "a service"}[r.parent], r.note
		if in == "" {
			in = "`" + strings.TrimRight(strings.Replace(r.parent, serviceKeyPrefix, "SERVICE.", 1), ".*") + "`"
		}
		if r.harmlessValues != "" && r.harmlessValues != "false" {
			note += " Accepted: `" + strings.ReplaceAll(r.harmlessValues, " ", "`, `") + "`."
		}
		fmt.Fprintf(&want, "| %s | `%s` | %s | %s |\n", in, strings.ReplaceAll(r.keys, " ", "` `"), r.verdict, note)
	}
	testkit.CheckGenerated(t, "../../../docs/appendix/COMPOSE-KEYS.md", testkit.GeneratedTables, want.String(), *update)
}
