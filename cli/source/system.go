package source

import (
	"encoding/json"
	"regexp"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// System returns the system that the model in dir names; "" if there is no model, or it names none. A model that has
// mistakes or lacks values still has its system, if that is written out. Otherwise known is false.
func System(dir string, getenv func(string) string) (name string, known bool) {
	src, err := Read(dir)
	if len(src.Files) == 0 {
		return "", true
	}
	name, known = writtenSystem(src)
	if err == nil && AddValues(src, nil, getenv) == nil {
		if m, _ := config.Parse(src, Known(dir, src)); m != nil {
			return m.System, true
		}
	}
	return name, known
}

// writtenSystem looks for the attribute without the parser. Files with values override the model.
func writtenSystem(src state.Source) (name string, known bool) {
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
