package config

import (
	"path"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2/hclsyntax"
	"github.com/zclconf/go-cty/cty"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// IgnoredTemplatesFile, in a Source below a package's directory, lists the *.tmpl files of the Source that this package
// leaves out, one on a line. They are there for another package, or for a call of template.
const IgnoredTemplatesFile = ".isonomiaignore.templates"

// templates are the files *.tmpl in the packages of a model.
type templates struct {
	read  *reader
	list  func(dir string) []string // Known.Templates
	found map[string][]string       // by the directory of a package
}

// files returns the attribute files of a run block, with an entry for each template in the service's package. The entry for
// conf/web.conf.tmpl is "conf/web.conf" = template("PACKAGE/conf/web.conf.tmpl").
func (t templates) files(d *serviceDecl, c content, built bool) *attribute {
	given := c.has("files")
	if !t.read.boolOf(c.has("templates"), !built) || len(d.Packages) != 1 || d.HasImage() || d.Packages[0].Remote() || d.Packages[0].InNixStore() {
		return given
	}
	dir, at := d.Packages[0].Location, d.Packages[0].Range
	text := func(s string) hclsyntax.Expression {
		return &hclsyntax.LiteralValueExpr{Val: cty.StringVal(s), SrcRange: at}
	}
	call := func(name string, args ...hclsyntax.Expression) *hclsyntax.FunctionCallExpr {
		return &hclsyntax.FunctionCallExpr{Name: name, Args: args, NameRange: at, OpenParenRange: at, CloseParenRange: at}
	}
	var names []string
	all := &hclsyntax.ObjectConsExpr{SrcRange: at, OpenRange: at}
	for _, file := range t.in(dir) {
		name := strings.TrimSuffix(strings.TrimPrefix(file, dir+"/"), state.TemplateSuffix)
		names, t.read.names.nodes = append(names, name), 0
		all.Items = append(all.Items, hclsyntax.ObjectConsItem{KeyExpr: text(name), ValueExpr: t.read.names.text(call("template", text(file)))})
	}
	if len(names) == 0 {
		return given
	}
	d.Run.Launch.Templates = strings.Join(names, "\n")
	if given == nil {
		return &attribute{name: "files", nameAt: at, expr: all}
	}
	return &attribute{name: "files", nameAt: given.nameAt, expr: call("merge", all, given.expr)}
}

// in returns the templates below a directory of the model, in order. The command line finds them on its disk, and a node in the Source.
func (t templates) in(dir string) []string {
	files, known := t.found[dir]
	if known {
		return files
	}
	if files = state.SortedKeys(t.read.src.Files); t.list != nil {
		files = slices.Sorted(slices.Values(t.list(dir)))
	}
	ignored := map[string]bool{}
	for file := range strings.SplitSeq(string(t.read.src.Files[path.Join(dir, IgnoredTemplatesFile)]), "\n") {
		ignored[file] = true
	}
	t.found[dir] = slices.DeleteFunc(files, func(file string) bool {
		rest, below := strings.CutPrefix(file, dir+"/")
		inner, name := path.Split(rest)
		return !below && dir != "." || path.Ext(name) != state.TemplateSuffix || name == state.TemplateSuffix || strings.Contains(rest, "\n") ||
			slices.ContainsFunc(strings.Split(inner, "/"), HasNoTemplates) || ignored[file]
	})
	return t.found[dir]
}

// HasNoTemplates reports whether a directory of that name holds third-party files, whose *.tmpl are not meant for Isonomia.
func HasNoTemplates(name string) bool {
	return strings.HasPrefix(name, ".") || slices.Contains([]string{"node_modules", "site-packages", "vendor"}, name)
}

// hint adds TemplatesHint to errors in a package's *.tmpl files, which may be meant for the program itself.
func (t templates) hint(diags Diagnostics) Diagnostics {
	for i, d := range diags {
		for _, files := range t.found {
			if slices.Contains(files, d.Subject.File) {
				diags[i].Hint = strings.TrimSpace(d.Hint + " " + TemplatesHint)
			}
		}
	}
	return diags
}

// TemplatesHint says how to keep the templates of a package as they are.
const TemplatesHint = "If the package's *.tmpl files are not meant for Isonomia, write templates = false in the run block."
