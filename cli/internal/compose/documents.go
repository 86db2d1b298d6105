package compose

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"io"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/compose-spec/compose-go/v2/template"
	"github.com/compose-spec/compose-go/v2/types"
	"go.yaml.in/yaml/v4"

	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/model/config"
)

const (
	maxFile      = 1 << 20 // bytes of a YAML or env file
	maxDocuments = 100
	maxExpanded  = 8 << 20 // bytes that aliases, or variables, may expand to
	nodeBytes    = 64      // what a node counts for, beside its text
	maxExtends   = 10      // steps that are followed to find a line
)

// place is a path of keys in a project. An item of a list is named by a part of it, such as a mount's target.
type place []string

func (at place) in(keys ...string) place { return slices.Concat(at, keys) }
func (at place) String() string          { return strings.Join(at, ".") }

// documents has the project as it was written, because the loader keeps no positions.
type documents struct {
	all          []document        // a later one overrides an earlier one
	interpolated map[string]string // by the text as written
}

type document struct {
	file string
	root *yaml.Node
}

// hit is the part of a place that one document has.
type hit struct {
	file       string
	key, value *yaml.Node
	depth      int
}

func readText(file string) ([]byte, error) {
	text, err := readRegular(file, maxFile)
	if err != nil {
		return nil, err
	}
	if text, err = textfile.Decode(text); err == nil {
		err = textfile.CheckUTF8(text)
	}
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return text, nil
}

// readDocument reads a file and those that it names, whose paths begin in dir, and checks the limits.
func (p *Project) readDocument(file, dir string, env types.Mapping) []byte {
	if text, seen := p.Source.Files[file]; seen {
		return text
	}
	text, err := p.textOf(file)
	if err != nil {
		p.add(config.SeverityError, config.Range{}, "", err.Error())
		return nil
	}
	p.Source.Files[file] = text
	for decoder := yaml.NewDecoder(bytes.NewReader(text)); !p.diagnostics.HasErrors(); {
		var doc yaml.Node
		switch err := decoder.Decode(&doc); {
		case errors.Is(err, io.EOF):
			return text
		case err != nil:
			p.add(config.SeverityError, lineIn(file, err), "Indent with spaces, and quote values with special characters.", err.Error())
		case max(len(p.docs.all), len(p.Source.Files)) > maxDocuments:
			p.add(config.SeverityError, rangeOf(file, &doc), "Merge some of the YAML files or documents.", fmt.Sprintf("the project has more than %d YAML documents", maxDocuments))
		case expandedSize(&doc, map[*yaml.Node]int{}) > maxExpanded:
			p.add(config.SeverityError, rangeOf(file, &doc), "Use fewer nested YAML aliases, and no alias that refers to itself.", fmt.Sprintf("with its YAML aliases, the file expands to more than %d MiB", maxExpanded>>20))
		case len(doc.Content) > 0:
			p.readNamed(document{file, doc.Content[0]}, dir, env)
		}
	}
	return text
}

// readNamed adds the files of a document's include and extends, and then the document.
func (p *Project) readNamed(doc document, dir string, env types.Mapping) {
	var names []*yaml.Node
	for _, item := range items(p.docs.value(doc.root, "include")) {
		paths := items(cmp.Or(p.docs.value(item, "path"), item))
		names = append(names, paths...)
		p.noteIncludedEnvFiles(doc, item, paths, dir, env)
	}
	if services := p.docs.value(doc.root, "services"); services != nil {
		for _, s := range services.Content {
			names = append(names, items(p.docs.value(s, "extends", "file"))...)
		}
	}
	for _, n := range names {
		name, _ := template.Substitute(n.Value, env.Resolve) // the loader reports that error, and a missing file
		if file := joined(dir, name); isRemote(name) {
			p.add(config.SeverityError, rangeOf(doc.file, n), "Download the file into the project directory, and include that copy.", "only local files can be included")
		} else if !p.mayInclude(file) {
			p.add(config.SeverityError, rangeOf(doc.file, n), needsCheckout, "a project that is deployed from the files stored in the cluster cannot include a file by its absolute path")
		} else if name != "" && isFile(file) {
			p.readDocument(file, filepath.Dir(file), env)
		}
	}
	p.docs.all = append(p.docs.all, doc)
}

const needsCheckout = "Deploy from a directory that has the project's files, such as a Git checkout."

// noteIncludedEnvFiles finds the env files that the loader will read for an item of include.
func (p *Project) noteIncludedEnvFiles(doc document, item *yaml.Node, paths []*yaml.Node, dir string, env types.Mapping) {
	path := func(n *yaml.Node) string {
		name, _ := template.Substitute(n.Value, env.Resolve) // the loader reports that error
		return absolute(joined(dir, name))
	}
	var files []string
	for _, n := range items(p.docs.value(item, "env_file")) {
		files = append(files, path(n))
		if _, isKept := p.keptEnvFile(path(n), forInclude, ""); isKept && !p.fromCluster {
			p.keptIncludeEnvs[doc.file] = append(p.keptIncludeEnvs[doc.file], n)
		}
	}
	switch own := p.docs.value(item, "project_directory"); {
	case len(files) > 0:
	case own != nil:
		files = append(files, filepath.Join(path(own), ".env"))
	case len(paths) > 0:
		files = append(files, filepath.Join(filepath.Dir(path(paths[0])), ".env"))
	}
	for _, file := range files {
		if !p.mayInclude(file) {
			p.add(config.SeverityError, rangeOf(doc.file, item), needsCheckout, "a project that is deployed from the files stored in the cluster cannot include an env file by its absolute path")
		} else if !slices.Contains(p.includedEnvFiles, file) {
			p.includedEnvFiles = append(p.includedEnvFiles, file)
		}
	}
}

func isRemote(name string) bool {
	return strings.Contains(name, "://") || strings.HasPrefix(name, "git@")
}

func expandedSize(n *yaml.Node, known map[*yaml.Node]int) int {
	n = cmp.Or(n.Alias, n)
	if size, ok := known[n]; ok {
		return size
	}
	known[n] = maxExpanded + 1 // if it contains itself
	size := nodeBytes + len(n.Value)
	for _, inner := range n.Content {
		size = min(size+expandedSize(inner, known), maxExpanded+1)
	}
	known[n] = size
	return size
}

// items returns the items of a list. Any other value is a list of one.
func items(n *yaml.Node) []*yaml.Node {
	if n == nil {
		return nil
	}
	if n = cmp.Or(n.Alias, n); n.Kind == yaml.SequenceNode {
		return n.Content
	}
	return []*yaml.Node{n}
}

func (d *documents) text(n *yaml.Node) string {
	if n == nil {
		return ""
	}
	n = cmp.Or(n.Alias, n)
	return cmp.Or(d.interpolated[n.Value], n.Value)
}

// child returns an entry of a mapping, or the item of a list that the step names.
func (d *documents) child(n *yaml.Node, step string) (key, value *yaml.Node) {
	n = cmp.Or(n.Alias, n)
	if n.Kind == yaml.SequenceNode {
		return d.item(n, step)
	}
	for pair := range slices.Chunk(n.Content, 2) {
		switch pair[0].Value {
		case step:
			return pair[0], cmp.Or(pair[1].Alias, pair[1])
		case "<<":
			for _, merged := range items(pair[1]) {
				if key == nil {
					key, value = d.child(merged, step)
				}
			}
		}
	}
	return key, value
}

func (d *documents) item(list *yaml.Node, step string) (key, value *yaml.Node) {
	names := func(n *yaml.Node) bool {
		fields := strings.FieldsFunc(d.text(n), func(r rune) bool { return r == ':' || r == '=' })
		return d.text(n) == step || slices.ContainsFunc(fields, func(f string) bool { return path.Clean(f) == step || f == step+"/udp" || f == step+"/tcp" })
	}
	for _, item := range list.Content {
		item = cmp.Or(item.Alias, item)
		if key, value = d.child(item, step); key != nil {
			return key, value
		}
		if names(item) || slices.ContainsFunc(item.Content, names) {
			return item, item
		}
	}
	return nil, nil
}

func (d *documents) value(n *yaml.Node, steps ...string) *yaml.Node {
	for _, step := range steps {
		if n != nil {
			_, n = d.child(n, step)
		}
	}
	return n
}

// list returns the texts that all documents have at a place.
func (d *documents) list(at ...string) (texts []string) {
	for _, doc := range d.all {
		for _, n := range items(d.value(doc.root, at...)) {
			texts = append(texts, d.text(n))
		}
	}
	return texts
}

// find returns where a place, or as much of it as possible, was written.
func (d *documents) find(at place) (best hit) {
	for range maxExtends {
		base := ""
		for _, doc := range slices.Backward(d.all) {
			if h := d.descend(doc, at); h.depth > best.depth || best.key == nil {
				best = h
			}
			if len(at) > 2 {
				extends := d.value(doc.root, at[0], at[1], "extends")
				base = cmp.Or(base, d.text(cmp.Or(d.value(extends, "service"), extends)))
			}
		}
		if base == "" || best.depth == len(at) {
			break
		}
		at = place{at[0], base}.in(at[2:]...)
	}
	return best
}

func (d *documents) descend(doc document, at place) hit {
	h := hit{doc.file, doc.root, doc.root, 0}
	for _, step := range at {
		key, value := d.child(h.value, step)
		if key == nil {
			break
		}
		h = hit{doc.file, key, value, h.depth + 1}
	}
	return h
}

// written returns the value at exactly this place, or nil.
func (d *documents) written(at place) *yaml.Node {
	if h := d.find(at); h.depth == len(at) {
		return h.value
	}
	return nil
}

func (d *documents) position(at place) config.Range {
	h := d.find(at)
	return rangeOf(h.file, h.key)
}

// search returns the position of the first value that matches.
func (d *documents) search(matches func(string) bool) config.Range {
	for _, doc := range d.all {
		for queue := []*yaml.Node{doc.root}; len(queue) > 0; queue = append(queue[1:], queue[0].Content...) {
			if n := queue[0]; n.Value != "" && matches(n.Value) {
				return rangeOf(doc.file, n)
			}
		}
	}
	return config.Range{}
}

func rangeOf(file string, n *yaml.Node) config.Range {
	if n == nil {
		return config.Range{}
	}
	return config.Range{File: file, Line: n.Line, Column: n.Column}
}
