package compose

import (
	"fmt"
	"os"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// recordedPath is a file or directory that was examined while translating the Compose project into a model.
type recordedPath struct {
	kind    pathKind
	content string // the file's text, with tokens in place of passwords; empty unless the file became a secret or part of the model
}

// deployedRecordOfMissingPath returns the last deployment's record of a path, if the path is now missing locally.
func (p *Project) deployedRecordOfMissingPath(path string) (kept storedPath, ok bool) {
	kept, ok = p.deployed.Paths[p.storedPathKey(path)]
	return kept, ok && p.isFileMissingLocally(path)
}

// recordPathKind returns and records whether a path is a file or a directory. A missing path keeps its kind from the last deployment.
func (t *translator) recordPathKind(path string) (kind pathKind) {
	kept, isKept := t.project.deployedRecordOfMissingPath(path)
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
	seen := t.paths[t.project.storedPathKey(path)]
	seen.kind = kind
	t.paths[t.project.storedPathKey(path)] = seen
	return kind
}

func (t *translator) isFile(path string) bool { return t.recordPathKind(path) == filePath }

// readSmallFile returns the content of a file that becomes a secret or part of the model. If the file is missing locally, it returns the deployed
// content without calling read.
func (t *translator) readSmallFile(at keyPath, path string, read func(string) ([]byte, error)) (string, error) {
	if kept, ok := t.project.deployedRecordOfMissingPath(path); ok && kept.Kind == filePath {
		known := len(t.project.diagnostics)
		t.project.fetchDeployedValues()
		t.diagnostics = append(t.diagnostics, t.project.diagnostics[known:]...)
	}
	if kept, ok := t.project.deployedRecordOfMissingPath(path); ok && kept.Content != "" {
		t.warnMissingPathKeepsContent(at, t.displayPath(path), "content")
		known := len(t.project.diagnostics)
		content := t.variables.revealPasswords(t.project.restoreDeployedValue(kept.Content, nil))
		t.diagnostics = append(t.diagnostics, t.project.diagnostics[known:]...)
		return content, nil
	}
	if t.project.fromCluster {
		return "", os.ErrNotExist
	}
	if t.project.copyFiles.withholdsValues(path) {
		t.addError(at, t.project.copyFiles.hintToName(path), notTrackedMessage, t.displayPath(path))
		return "", nil
	}
	raw, err := read(path)
	return string(raw), err
}

func readSecretFile(path string) ([]byte, error) { return readRegularFile(path, state.MaxSecret) }

// recordFileContent records a file's content (with tokens in place of passwords) for the next deployment, and returns it.
func (t *translator) recordFileContent(path, content string) string {
	t.paths[t.project.storedPathKey(path)] = recordedPath{kind: filePath, content: content}
	return content
}

// keepDeployedPackages makes a service reuse the packages of its last deployment, and reports whether it had any.
func (t *translator) keepDeployedPackages(service string) bool {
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

// warnMissingPathKeepsContent warns that a missing path keeps its deployed content. It is silent for a project from the cluster, which has no local files.
func (t *translator) warnMissingPathKeepsContent(at keyPath, missing, what string) {
	if !t.project.fromCluster {
		t.addDiagnostic(config.SeverityWarning, t.docs.sourcePosition(at), "Restore the file, or remove it from the Compose file.", fmt.Sprintf("%s is missing here, so the %s that was deployed in generation %d is kept", missing, what, t.project.deployed.Generation))
	}
}
