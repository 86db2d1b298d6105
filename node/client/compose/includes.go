package compose

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/dotenv"
	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v4"

	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/model/config"
)

// The Compose loader reads whatever include and extends name, without any limit. So this file follows them first, as the loader will.

const (
	maxIncludes     = 1000 // a file counts each time that it is included
	maxExtendsDepth = 100
)

const needsCheckoutHint = "Deploy from a directory that has the project's files, such as a Git checkout."

// fileScope is what the paths in a Compose file depend on.
type fileScope struct {
	dir      string
	env      types.Mapping
	envFiles string // names the env files that have added to env, so that two scopes can be compared
}

// interpolate returns the text of a path, a name or a port. The Compose loader reports what cannot be substituted, or exceeds a limit.
func (s fileScope) interpolate(n *yaml.Node) string {
	if n == nil || hasTooManyDefaults(cmp.Or(n.Alias, n).Value) {
		return ""
	}
	size := 0
	text, _ := template.Substitute(cmp.Or(n.Alias, n).Value, func(name string) (string, bool) {
		if size += len(s.env[name]); size > maxExpandedBytes {
			return "", false
		}
		return s.env.Resolve(name)
	})
	return text
}

func (s fileScope) path(n *yaml.Node) string { return resolvePath(s.dir, s.interpolate(n)) }

// fileUse is a Compose file in one scope. The loader reads a file again for each scope.
type fileUse struct{ file, dir, envFiles string }

type serviceInFile struct{ file, name string }

// followReferences reads the files that a document includes or extends, and counts its ports.
func (p *Project) followReferences(doc yamlDocument, scope fileScope) {
	for _, item := range yamlItems(p.docs.valueAtSteps(doc.root, "include")) {
		if p.docs.includes++; p.docs.includes == maxIncludes+1 {
			p.addErrorAtNode(doc, item, "Include each file only once, and from one place.", "the project has more than %d includes, counting those of a file each time that it is included", maxIncludes)
		}
		paths := yamlItems(cmp.Or(p.docs.valueAtSteps(item, "path"), item))
		if p.diagnostics.HasErrors() || len(paths) == 0 { // the loader refuses an entry without a path
			return
		}
		inner := p.scopeOfInclude(doc, item, paths[0], scope)
		for _, n := range paths {
			p.readReferencedFile(doc, n, scope, inner)
		}
	}
	for _, s := range p.docs.serviceNodes(doc) {
		if p.diagnostics.HasErrors() {
			return
		}
		if p.docs.ports[s] = p.docs.portsInRanges(s, scope); !p.countPorts(doc, p.docs.valueAtSteps(s, "ports"), s) {
			return
		}
		extends := p.docs.valueAtSteps(s, "extends")
		if extends == nil {
			continue
		}
		base := serviceInFile{doc.file, scope.interpolate(cmp.Or(p.docs.valueAtSteps(extends, "service"), extends))}
		if n := p.docs.valueAtSteps(extends, "file"); n != nil {
			base.file = scope.path(n)
			p.readReferencedFile(doc, n, scope, fileScope{filepath.Dir(base.file), scope.env, scope.envFiles})
		}
		p.docs.bases[s] = base
	}
}

func (p *Project) readReferencedFile(doc yamlDocument, n *yaml.Node, outer, inner fileScope) {
	switch name, file := outer.interpolate(n), outer.path(n); {
	case isRemoteURL(name):
		p.addErrorAtNode(doc, n, "Download the file into the project directory, and include that copy.", "only local files can be included")
	case !p.mayLoaderReadFile(file):
		p.addErrorAtNode(doc, n, needsCheckoutHint, "a project that is deployed from the files stored in the cluster cannot include a file by its absolute path")
	case p.copyFiles.withholdsFile(file):
		p.addErrorAtNode(doc, n, p.copyFiles.hintToName(file), notTrackedMessage, name)
	case name != "" && isFile(file): // the Compose loader reports missing files
		p.readDocument(file, sourceRange(doc.file, n), inner)
	}
}

// scopeOfInclude returns the scope of the files of one entry of include, and records its env files.
func (p *Project) scopeOfInclude(doc yamlDocument, item, firstPath *yaml.Node, outer fileScope) fileScope {
	inner := fileScope{filepath.Dir(outer.path(firstPath)), outer.env, outer.envFiles}
	if own := p.docs.valueAtSteps(item, "project_directory"); own != nil {
		inner.dir = outer.path(own)
	}
	var files []string
	for _, n := range yamlItems(p.docs.valueAtSteps(item, "env_file")) {
		files = append(files, absPath(outer.path(n)))
		_, isKept := p.deployedEnvFile(absPath(outer.path(n)), envFileForInclude, "")
		if isKept && !p.fromCluster && !slices.Contains(p.missingIncludeEnvs[doc.file], n) {
			p.missingIncludeEnvs[doc.file] = append(p.missingIncludeEnvs[doc.file], n)
		}
	}
	if len(files) == 0 {
		files = []string{absPath(filepath.Join(inner.dir, defaultEnvFile))}
	}
	added := types.Mapping{}
	for _, file := range files {
		if !p.mayLoaderReadFile(file) {
			p.addErrorAtNode(doc, item, needsCheckoutHint, "a project that is deployed from the files stored in the cluster cannot include an env file by its absolute path")
			continue
		}
		if p.copyFiles.withholdsValues(file) { // the Compose loader would read it by itself
			p.addErrorAtNode(doc, item, "Run the command in a fresh checkout, or give this include an env_file that git tracks. "+p.copyFiles.hintToName(file), notTrackedMessage, p.storedPathKey(file))
			continue
		}
		if !slices.Contains(p.includedEnvFiles, file) {
			p.includedEnvFiles = append(p.includedEnvFiles, file)
		}
		if file != os.DevNull && isFile(file) {
			p.parseIncludedEnvFile(doc, item, file, outer.env, added)
		}
	}
	if maps.DeleteFunc(added, func(name, _ string) bool { _, isSet := outer.env[name]; return isSet }); len(added) > 0 {
		inner.env, inner.envFiles = added.Merge(outer.env), fmt.Sprint(outer.envFiles, files)
	}
	return inner
}

// parseIncludedEnvFile adds the variables of an env file to env.
func (p *Project) parseIncludedEnvFile(doc yamlDocument, item *yaml.Node, file string, outer, env types.Mapping) {
	text, err := readTextFile(file)
	if err != nil {
		p.addErrorAtNode(doc, item, envFileHint, "%v", err)
		return
	}
	// The loader reads the file as it is. It would take lines that end with CR for one line, and quote UTF-16 in its error.
	if raw, _ := readRegularFile(file, maxFileBytes); textfile.IsUTF16(raw) || bytes.Count(raw, []byte("\n")) != bytes.Count(text, []byte("\n")) {
		p.addErrorAtNode(doc, item, "Save the file as UTF-8, with LF or CRLF line ends.", "%s is UTF-16, or its lines end with CR, which the env file of an include cannot have", file)
		return
	}
	if !p.countLoadedBytes(doc, item, len(text)) || !p.checkDefaultsPerLine(string(text), func() config.Range { return startOfFile(file) }) {
		return
	}
	err = dotenv.ParseWithFormat(bytes.NewReader(text), "", env, func(name string) (string, bool) {
		value, ok := firstValue(name, outer, env)
		return p.enforceExpansionLimit(value, func() config.Range { return startOfFile(file) }), ok
	}, "")
	if _, mayBeStored := errors.AsType[*template.MissingRequiredError](err); err != nil && !mayBeStored { // only the loader has the deployed variables
		p.reportEnvError(file, strings.Split(string(text), "\n"), err)
	}
}

// serviceNodes returns the definitions of a document's services, and of its jobs, which the loader treats alike.
func (d *yamlDocuments) serviceNodes(doc yamlDocument) (all []*yaml.Node) {
	for _, section := range []string{"services", "jobs"} {
		for _, entry := range d.entriesOf(d.valueAtSteps(doc.root, section)) {
			all = append(all, entry.value)
		}
	}
	slices.SortFunc(all, func(a, b *yaml.Node) int { return cmp.Or(a.Line-b.Line, a.Column-b.Column) })
	return all
}

// checkExtends limits the chains of extends, and counts the copies that they make. The loader reports missing services and loops.
func (p *Project) checkExtends(doc yamlDocument) {
	for _, s := range p.docs.serviceNodes(doc) {
		at := p.docs.valueAtSteps(s, "extends")
		var chain []*yaml.Node
		for base := p.docs.extendedService(s); base != nil && !slices.Contains(chain, base); base = p.docs.extendedService(base) {
			if chain = append(chain, base); len(chain) > maxExtendsDepth {
				p.addErrorAtNode(doc, at, "Let the services extend one common service.", "this service extends a chain of more than %d services", maxExtendsDepth)
				return
			}
			if !p.countLoadedBytes(doc, at, sizeWithAliasesExpanded(base, p.docs.sizes)) || !p.countPorts(doc, at, base) {
				return
			}
		}
	}
}

// extendedService returns the service that a service extends, or nil. If the named file lacks it, that file may include it from another.
func (d *yamlDocuments) extendedService(service *yaml.Node) (found *yaml.Node) {
	base, extends := d.bases[service]
	if !extends {
		return nil
	}
	for _, doc := range d.all {
		if n := cmp.Or(d.valueAtSteps(doc.root, "services", base.name), d.valueAtSteps(doc.root, "jobs", base.name)); n != nil && (found == nil || doc.file == base.file) {
			found = n
		}
	}
	return found
}
