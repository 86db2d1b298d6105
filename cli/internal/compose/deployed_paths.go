package compose

import (
	"fmt"
	"os"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// seenPath is a file or a directory that a translation has looked at.
type seenPath struct {
	kind    pathKind
	content string // with tokens; "" unless the file became a secret or a part of the model
}

// keptPath returns what the last deployment had at a path that is missing now.
func (p *Project) keptPath(path string) (kept storedPath, ok bool) {
	kept, ok = p.deployed.Paths[p.stored(path)]
	return kept, ok && p.isMissing(path)
}

// kindOf returns what a path of the project is. If it is missing, that is what it was in the last deployment.
func (t *translator) kindOf(path string) (kind pathKind) {
	kept, isKept := t.project.keptPath(path)
	switch info, err := os.Stat(path); {
	case isKept:
		kind = kept.Kind
	case err != nil || t.project.fromCluster:
		return missingPath
	case info.IsDir():
		kind = directoryPath
	default:
		kind = filePath
	}
	seen := t.paths[t.project.stored(path)]
	seen.kind = kind
	t.paths[t.project.stored(path)] = seen
	return kind
}

func (t *translator) isFile(path string) bool { return t.kindOf(path) == filePath }

// readSmallFile reads a file whose content becomes a secret or a part of the model. read is only called if the file is here.
func (t *translator) readSmallFile(at place, path string, read func(string) ([]byte, error)) (string, error) {
	if kept, ok := t.project.keptPath(path); ok && kept.Kind == filePath {
		known := len(t.project.diagnostics)
		t.project.needDeployedValues()
		t.diagnostics = append(t.diagnostics, t.project.diagnostics[known:]...)
	}
	if kept, ok := t.project.keptPath(path); ok && kept.Content != "" {
		t.noteKept(at, t.relative(path), "content")
		known := len(t.project.diagnostics)
		content := t.variables.reveal(t.project.restore(kept.Content, nil))
		t.diagnostics = append(t.diagnostics, t.project.diagnostics[known:]...)
		return content, nil
	}
	if t.project.fromCluster {
		return "", os.ErrNotExist
	}
	raw, err := read(path)
	return string(raw), err
}

func readSecretFile(path string) ([]byte, error) { return readRegular(path, state.MaxSecret) }

// remember notes the content of a file from readSmallFile, with tokens, and returns it.
func (t *translator) remember(path, content string) string {
	t.paths[t.project.stored(path)] = seenPath{kind: filePath, content: content}
	return content
}

// keepPackages gives a service of the model the packages that it had in the last deployment. It reports whether there are any.
func (t *translator) keepPackages(service string) bool {
	trees := map[string]string{}
	for key, id := range t.project.deployed.Packages {
		if name, _ := config.SplitPackageKey(key); name == service {
			trees[key] = id
		}
	}
	if len(trees) > 0 {
		t.KeptPackages[service] = trees
	}
	return len(trees) > 0
}

// noteKept warns of something that is missing in a checkout. Without a checkout, that is expected of everything.
func (t *translator) noteKept(at place, missing, what string) {
	if !t.project.fromCluster {
		t.add(config.SeverityWarning, t.docs.position(at), "", fmt.Sprintf("%s is missing here, so the %s that was deployed in generation %d is kept", missing, what, t.project.deployed.Generation))
	}
}
