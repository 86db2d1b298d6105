package source

import (
	"encoding/json"
	"regexp"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// System returns the system that the model in dir names, or "" if there is no model or it names none. If the model has errors or lacks values, the
// name is still found when it is a literal; otherwise known is false.
func System(dir string, getenv func(string) string) (name string, known bool) {
	src, err := Read(dir)
	if len(src.Files) == 0 {
		return "", true
	}
	name, known = findLiteralSystemName(src)
	if err == nil && AddValues(src, nil, getenv) == nil {
		if m, _ := config.Parse(src, Known(dir, src)); m != nil {
			return m.System, true
		}
	}
	return name, known
}

// findLiteralSystemName searches the files' text for the system attribute, without the parser. Variable files override the model.
func findLiteralSystemName(src state.Source) (name string, known bool) {
	attribute := regexp.MustCompile(`(?m)^system[ \t]*=[ \t]*(?:"([^"\n]*)")?`)
	found := false
	for _, counts := range []func(string) bool{config.IsModelFile, config.IsAutoVarsFile} {
		for _, file := range state.SortedKeys(src.Files) {
			var top struct{ System string }
			switch match := attribute.FindSubmatch(src.Files[file]); {
			case !counts(file):
			case match != nil:
				name, found = string(match[1]), true
			case json.Unmarshal(src.Files[file], &top) == nil && top.System != "":
				name, found = top.System, true
			}
		}
	}
	if !state.ValidSystem(name) {
		return "", !found
	}
	return name, true
}
