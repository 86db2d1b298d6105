package config

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"

	"github.com/isonomia-mesh/isonomia/model/config/syntax"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Known has the names that a model may use without defining them.
type Known struct {
	Modules []string // names of the modules that there are: the values of a service's type
	// Text reads a file that the model names with file or template, and which is then added to the Source. With nil, all files are
	// in the Source.
	Text func(name string) ([]byte, error)
	// Templates returns the files *.tmpl below a directory, with names as Text takes them; nil as for Text.
	Templates func(dir string) []string
	// Deployed lifts the limits on the steps of expressions, which earlier releases did not have.
	Deployed bool
	// Mirrored names services whose states lie on the mirror, whatever the model says.
	Mirrored []string
}

// Parse reads and validates a model: the *.hcl and *.hcl.json files of a Source, as a whole. The order of files and
// blocks does not matter. If a diagnostic is an error the model is nil; warnings may come with a model. A source beyond
// the limits of this package is refused.
func Parse(src state.Source, known Known) (m *Model, diags Diagnostics) {
	defer func() {
		if cause := recover(); cause != nil { // a panic in HCL must not crash one leader after another
			m, diags = nil, Diagnostics{{Severity: SeverityError, Summary: fmt.Sprintf("the model cannot be read: %v", cause),
				Hint: "Simplify your latest change to the model, and report this error as a bug in Isonomia."}}
		}
	}()
	return parseSource(src, known)
}

// Parser is a way to parse a source.
type Parser func(state.Source) (*Model, Diagnostics)

// ParseKnown is Parse with all existing types.
func ParseKnown(src state.Source) (*Model, Diagnostics) {
	return Parse(src, Known{Modules: Types()})
}

func parseSource(src state.Source, known Known) (*Model, Diagnostics) {
	p := newParser(src, known)
	p.rep.runAbortable(func() {
		if files := readFiles(src, p.rep); !p.failed() {
			p.readInventories()
			p.decode(files)
			p.validate()
		}
	})
	if p.failed() {
		return nil, p.templates.hint(p.rep.Result())
	}
	p.model.redactor = p.rep.redactor()
	return p.model, append(p.rep.Result(), p.read.verbatim...)
}

// parser turns one Source into a Model.
type parser struct {
	src       state.Source
	known     Known
	rep       *Reporter
	read      *reader
	model     *Model
	services  map[string]*serviceDecl // by name; of two with one name the first
	nodes     map[string]*NodeDecl
	templates templates
	idBlocks  []located // the names of ids blocks
	common    []common  // constraints of the distribution
	// systemGiven is the system's name from a file with values of variables. It overrides the name in the model.
	systemGiven *attribute
	once        map[string]hcl.Range // blocks that may occur only once, by their header
}

func newParser(src state.Source, known Known) *parser {
	rep := &Reporter{budget: &Budget{Unlimited: known.Deployed}, language: LanguageOf(src)}
	read := &reader{src: src, rep: rep, text: known.Text}
	return &parser{
		src: src, known: known, rep: rep, read: read,
		model:    &Model{Language: rep.language, IDs: map[string]IDRanges{}, Inventory: map[string]*NodeDecl{}, Distribution: emptyDistribution()},
		services: map[string]*serviceDecl{}, nodes: map[string]*NodeDecl{}, once: map[string]hcl.Range{}, templates: templates{read, known.Templates, map[string][]string{}},
	}
}

func (p *parser) failed() bool { return p.rep.dropped+p.rep.told > 0 || p.rep.list.HasErrors() }

// readFiles parses the syntax of all files. Their meaning is checked only if all are well-formed.
func readFiles(src state.Source, rep *Reporter) []*hcl.File {
	total := 0
	for _, text := range src.Files {
		total += len(text)
	}
	if total > MaxSourceBytes {
		rep.fail(NoRange, "Put data and programs into packages instead of the model's files.", "the model has %d bytes; the limit is %d", total, MaxSourceBytes)
		return nil
	}
	var files []*hcl.File
	for _, name := range state.SortedKeys(src.Files) {
		if IsModelFile(name) {
			files = append(files, readFile(src, rep, name))
		}
	}
	if len(files) == 0 {
		rep.fail(NoRange, "Create services.hcl, or give the directory that contains the model.", "there is no model: no *.hcl or *.hcl.json file")
	}
	return files
}

// IsModelFile reports whether a file of a Source has a part of the model: others have values of variables, or texts.
func IsModelFile(name string) bool {
	return !strings.Contains(name, "/") && !IsVarsFile(name) && (strings.HasSuffix(name, ".hcl") || strings.HasSuffix(name, ".hcl.json"))
}

// readFile parses the syntax of one file. It returns nil if the file is refused.
func readFile(src state.Source, rep *Reporter, name string) *hcl.File {
	if strings.HasSuffix(name, ".json") {
		return readJSON(src, rep, name)
	}
	return readNative(src, rep, name)
}

// unixLines converts CRLF to LF, so that multi-line strings are right even if the model was saved on Windows.
func unixLines(text []byte) []byte { return bytes.ReplaceAll(text, []byte("\r\n"), []byte("\n")) }

func readNative(src state.Source, rep *Reporter, name string) *hcl.File {
	text := unixLines(src.Files[name])
	f, diags, too := syntax.Parse(text, name)
	if rep.within(too) {
		rep.addSyntaxErrors(diags, text)
	}
	return f
}

func readJSON(src state.Source, rep *Reporter, name string) *hcl.File {
	f, diags, too := syntax.JSON(src.Files[name], name)
	if rep.within(too) {
		rep.addSyntaxErrors(diags, src.Files[name])
	}
	return f
}

// firstSyntaxError drops the errors after the first syntax error of a file, because most follow from it. It keeps those
// about attributes that are set twice.
func firstSyntaxError(diags hcl.Diagnostics) hcl.Diagnostics {
	var out hcl.Diagnostics
	var first *hcl.Diagnostic
	for _, d := range diags {
		switch {
		case d.Severity != hcl.DiagError || d.Subject == nil || d.Summary == "Attribute redefined":
			out = append(out, d)
		case first == nil || d.Subject.Start.Byte < first.Subject.Start.Byte:
			first = d
		}
	}
	if first != nil {
		out = append(out, first)
	}
	return out
}

// decode reads the blocks of all files into the model.
func (p *parser) decode(files []*hcl.File) {
	var blocks []block
	var systems, exposes []*attribute
	services := 0
	for _, f := range files {
		top := p.read.content(f.Body, shape("model", "a model"))
		blocks = append(blocks, top.blocks...)
		if a := top.has("system"); a != nil {
			systems = append(systems, a)
		}
		if a := top.has("expose"); a != nil {
			exposes = append(exposes, a)
		}
	}
	p.namedValues(blocks)
	p.readDefaultExpose(exposes)
	for _, a := range systems {
		p.system(a)
	}
	if a := p.systemGiven; a != nil {
		p.model.System = ""
		p.system(a)
	}
	for _, b := range blocks {
		if b.kind == "service" {
			services++
		}
		if services > MaxServices {
			p.rep.fail(b.at, "Split the model into several systems.", "the model has more than %d services", MaxServices)
			return
		}
	}
	for _, b := range blocks {
		switch b.kind {
		case "service":
			p.service(b)
		case "node":
			p.node(b)
		case "ids":
			p.ids(b)
		case "distribution":
			p.distribution(b)
		case "previews":
			p.readPreviewsBlock(b)
		}
	}
	p.readIngresses(blocks)
	slices.SortFunc(p.model.Services, func(a, b *Service) int { return strings.Compare(a.Name, b.Name) })
	slices.SortFunc(p.model.Nodes, func(a, b *NodeDecl) int { return strings.Compare(a.Name, b.Name) })
}

// system reads the name of the system, which one of the files may give.
func (p *parser) system(a *attribute) {
	a.expr = p.read.named(a.expr)
	name, ok := p.read.stringOf(a, "shop")
	switch {
	case !ok:
	case p.model.System != "":
		p.rep.fail(a.nameAt, "Remove one of the two definitions.", "the model sets the name of its system twice")
	case !state.ValidSystem(name):
		p.rep.fail(a.expr.Range(), NameHint, "%q cannot be the name of a system", name)
	default:
		p.model.System = name
	}
}

// first notes a block that may occur once, and refuses a second one.
func (p *parser) first(b block, what string) bool {
	return firstOf(p.rep, p.once, b, what)
}

func firstOf(rep *Reporter, seen map[string]hcl.Range, b block, what string) bool {
	before, twice := seen[what]
	if !twice {
		seen[what] = b.at
		return true
	}
	hint := "Merge the two blocks into one block."
	if b.name.text != "" && b.kind != "ids" {
		hint = "Rename or remove one of the two definitions."
	}
	rep.add(Diagnostic{Summary: fmt.Sprintf("%s is there twice", what), Hint: hint, Subject: toRange(b.at),
		Related: []Range{Noted(before, "the first")}})
	return false
}

// checkName reports whether a block's label can be a name: a DNS label, as it becomes part of addresses and paths.
func checkName(rep *Reporter, what string, name located) bool {
	if state.ValidName(name.text) {
		return true
	}
	summary := fmt.Sprintf("%q cannot be the name of a %s", name.text, what)
	hint := NameHint
	if len(name.text) > state.MaxNameLength {
		summary = fmt.Sprintf("the name of a %s has %d characters, more than %d", what, len(name.text), state.MaxNameLength)
	} else if s := nearestName(name.text); s != "" {
		hint += fmt.Sprintf(" Use %q?", s)
	}
	rep.fail(name.at, hint, "%s", summary)
	return false
}

// NameHint says which names are valid.
const NameHint = "A name is 1 to 63 characters: a to z, 0 to 9 and, inside, hyphens."

// nearestName turns an invalid name into a valid one, or returns "" if nobody would recognise the result.
func nearestName(s string) string {
	s = strings.Map(func(r rune) rune {
		if r == '_' || r == '.' || r == ' ' {
			return '-'
		}
		return r
	}, strings.ToLower(s))
	if s = strings.Trim(s, "-"); state.ValidName(s) {
		return s
	}
	return ""
}

// CheckSyntax returns the syntax errors of one file of a source.
func CheckSyntax(src state.Source, name string) Diagnostics {
	rep := &Reporter{}
	readFile(src, rep, name)
	return rep.Result()
}

// Format returns the text of a file in the usual layout: two blanks for each level, equal signs below each other.
func Format(text []byte) []byte { return syntax.Format(text) }
