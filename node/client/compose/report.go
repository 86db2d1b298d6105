package compose

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/compose-spec/compose-go/v2/template"

	"github.com/isonomia-mesh/isonomia/internal/startup"
	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/node/api"
)

const maxDiagnostics = 1000

type diagnosticReport struct {
	docs        *yamlDocuments
	diagnostics config.Diagnostics

	emptyVariables []string // the variables that the Compose files use although they are not set
}

func (r *diagnosticReport) addError(at keyPath, hint, format string, args ...any) {
	r.addDiagnostic(config.SeverityError, r.docs.sourcePosition(at), hint, fmt.Sprintf(format, args...))
}

// addWarning adds a warning, which every deployment prints. So hint must name an action that ends it.
func (r *diagnosticReport) addWarning(at keyPath, hint, format string, args ...any) {
	summary := fmt.Sprintf(format, args...)
	r.addDiagnostic(config.SeverityWarning, r.docs.sourcePosition(at), hint, summary)
}

// addNote adds a line to the plan, for a fact that needs no action.
func (r *diagnosticReport) addNote(format string, args ...any) {
	r.addDiagnostic(config.SeverityNote, config.Range{}, "", fmt.Sprintf(format, args...))
}

// Notes returns the lines that the translation adds to the plan.
func (m *Model) Notes() (notes []string) {
	for _, d := range m.Diagnostics {
		if d.Severity == config.SeverityNote {
			notes = append(notes, d.Summary)
		}
	}
	return notes
}

func (p *Project) warnOfUnsetVariable(at config.Range, hint, summary string) {
	p.addDiagnostic(config.SeverityWarning, at, hint, summary)
	p.unsetWarnings = append(p.unsetWarnings, summary)
}

// warnOfEmptyVariable names all variables that are not set in one warning, at the place where one of them is first used. A template may have dozens.
func (p *Project) warnOfEmptyVariable(at config.Range, name string) {
	before := describeEmptyVariables(p.emptyVariables)
	if !slices.Contains(p.emptyVariables, name) {
		p.emptyVariables = append(p.emptyVariables, name)
	}
	summary := describeEmptyVariables(p.emptyVariables)
	if i := slices.IndexFunc(p.diagnostics, func(d config.Diagnostic) bool { return d.Summary == before }); i >= 0 {
		earlier := p.diagnostics[i].Subject
		if cmp.Or(cmp.Compare(earlier.File, at.File), earlier.Line-at.Line, earlier.Column-at.Column) < 0 { // the loader reads keys in random order
			at = earlier
		}
		p.diagnostics = slices.Delete(p.diagnostics, i, i+1)
		p.unsetWarnings = slices.DeleteFunc(p.unsetWarnings, func(text string) bool { return text == before })
	}
	p.warnOfUnsetVariable(at, "Set each variable in .env, if only as NAME=, or write $$ for a literal dollar sign.", summary)
}

func describeEmptyVariables(names []string) string {
	if len(names) == 1 {
		return "the variable " + names[0] + " is not set, so it is empty"
	}
	return "these variables are not set, so they are empty: " + strings.Join(slices.Sorted(slices.Values(names)), ", ")
}

// Failures returns the model's errors, followed by the warnings about variables that are not set, which are often their cause.
func (m *Model) Failures() config.Diagnostics {
	isUnset := map[string]bool{}
	for _, summary := range m.project.unsetWarnings {
		isUnset[m.project.variables.replaceTokensWithVariableNames(summary)] = true
	}
	failures := slices.DeleteFunc(slices.Clone(m.Diagnostics), func(d config.Diagnostic) bool {
		return d.Severity != config.SeverityError && !isUnset[d.Summary]
	})
	slices.SortStableFunc(failures, func(a, b config.Diagnostic) int { return cmp.Compare(a.Severity, b.Severity) })
	return failures
}

func (r *diagnosticReport) addDiagnostic(severity config.Severity, at config.Range, hint, summary string) {
	full := len(r.diagnostics) >= maxDiagnostics && (severity != config.SeverityError || r.diagnostics.HasErrors())
	if !full && !slices.ContainsFunc(r.diagnostics, func(d config.Diagnostic) bool { return d.Subject == at && d.Summary == summary }) {
		r.diagnostics = append(r.diagnostics, config.Diagnostic{Severity: severity, Subject: at, Summary: summary, Hint: hint})
	}
}

// The Compose and YAML libraries return plain-text errors, so these patterns extract the details.
var (
	errorLinePattern        = startup.LazyRegexp(`(?:line |\bL)(\d+)`)
	errorKeyPathPattern     = startup.LazyRegexp(`(?:^|[ '])((?:services|volumes|networks|secrets|configs)[.\[][^\s:']+)`)
	errorServicePattern     = startup.LazyRegexp(`service "([^"]+)"(?: .*undefined (\w+) "?([^\s":]+))?`)
	errorUnknownKeyPattern  = startup.LazyRegexp(`additional properties '([^']+)'| false schema$`)
	errorBoilerplatePattern = startup.LazyRegexp(`^validating .*?: +|: invalid compose project$`)
)

func errorPosition(file string, err error) config.Range {
	at := startOfFile(file)
	if found := errorLinePattern().FindStringSubmatch(err.Error()); found != nil {
		at.Line, _ = strconv.Atoi(found[1])
	}
	return at
}

// reportEnvError reports why an env file cannot be read. It quotes nothing from the file, which may contain passwords.
func (p *Project) reportEnvError(file string, lines []string, err error) {
	lineWith := func(text string) config.Range { // the library gives no line for an error of interpolation
		i := slices.IndexFunc(lines, func(line string) bool { return !strings.HasPrefix(line, "#") && strings.Contains(line, text) })
		return config.Range{File: file, Line: max(i, 0) + 1, Column: 1}
	}
	at := errorPosition(file, err)
	if missing, ok := errors.AsType[*template.MissingRequiredError](err); ok {
		first, second := lineWith("${"+missing.Variable+":?"), lineWith("${"+missing.Variable+"?")
		at.Line = max(first.Line, second.Line)
		p.addDiagnostic(config.SeverityError, at, "Set that variable in an earlier line, or in the environment.", "this line requires a variable that has no value")
		return
	}
	if invalid, ok := errors.AsType[*template.InvalidTemplateError](err); ok {
		start, _, _ := strings.Cut(invalid.Template, "\n")
		at = lineWith(start)
	}
	p.addDiagnostic(config.SeverityError, at, "Write NAME=VALUE, close all quotes, and put a value with a dollar sign in single quotes.", "this env file cannot be read")
}

// reportLoaderError reports an error of the Compose loader at the YAML position that the error's text mentions.
func (p *Project) reportLoaderError(err error) {
	if several, ok := err.(interface{ Unwrap() []error }); ok {
		for _, one := range several.Unwrap() {
			p.reportLoaderError(one)
		}
		return
	}
	if errors.Is(err, errAlreadyReported) {
		return
	}
	text := errorBoilerplatePattern().ReplaceAllString(strings.Join(strings.Fields(err.Error()), " "), "")
	var at keyPath
	hint := ""
	if found := errorKeyPathPattern().FindStringSubmatch(text); found != nil {
		at = strings.FieldsFunc(found[1], func(r rune) bool { return strings.ContainsRune(".[]", r) })
	} else if found := errorServicePattern().FindStringSubmatch(text); found != nil {
		if at = (keyPath{"services", found[1]}); found[2] == "service" {
			at, hint = at.withKeys("depends_on", found[3]), "Check the name of the service. If that service has a profile, enable the profile with --profile."
		} else if found[2] != "" {
			at, hint = at.withKeys(found[2]+"s", found[3]), fmt.Sprintf("Add the missing declaration under %ss at the top of the Compose file.", found[2])
		}
	}
	if strings.HasSuffix(text, "invalid command line string") {
		text, hint = "the command cannot be split into words", "Close all quotes, and put words with parentheses in quotes. Or write the command as a list."
	}
	switch found := errorUnknownKeyPattern().FindStringSubmatch(text); {
	case found != nil:
		if last := len(at) - 1; found[1] == "" && last >= 0 {
			at, found[1] = at[:last], at[last]
		}
		if hint = "Check the spelling and indentation of the key."; suggest.Name(found[1], allKeyNames()) != "" && !slices.Contains(allKeyNames(), found[1]) {
			hint = suggest.WayOut(found[1], allKeyNames(), "")
		}
		p.addError(at.withKeys(found[1]), hint, "Compose has no key %s", at.withKeys(found[1]))
	case at != nil:
		p.addError(at, hint, "%s", text)
	default:
		p.addDiagnostic(config.SeverityError, p.guessErrorPosition(err, text), "", text)
	}
}

// guessErrorPosition returns the file and line that an error mentions, or else the position of the YAML value at the end of its text.
func (p *Project) guessErrorPosition(err error, text string) config.Range {
	for _, doc := range p.docs.all {
		if strings.Contains(text, absPath(doc.file)) && errorLinePattern().MatchString(text) {
			return errorPosition(doc.file, err)
		}
	}
	last := strings.Trim(text[strings.LastIndexByte(text, ' ')+1:], `"'`)
	return cmp.Or(p.docs.findValuePosition(func(value string) bool {
		return strings.Contains(text, "/"+strings.TrimLeft(value, "./")+":") || strings.Contains(value, last)
	}), p.docs.sourcePosition(nil))
}

var hclAttributePattern = startup.LazyRegexp(`"(?:[^"\\]|\\.)*"|\w = `)

// withYAMLAttributes rewrites NAME = VALUE in a message of the model's parser to NAME: VALUE. It leaves quoted texts alone.
func withYAMLAttributes(text string) string {
	return hclAttributePattern().ReplaceAllStringFunc(text, func(match string) string {
		if name, isAttribute := strings.CutSuffix(match, " = "); isAttribute {
			return name + ": "
		}
		return match
	})
}

func (m *Model) yamlPosition(line int) config.Range {
	if line < 1 || line > len(m.origins) {
		return config.Range{}
	}
	return m.project.docs.sourcePosition(m.origins[line-1])
}

// Relocate returns a node's diagnostic about the generated model with its positions in the Compose file.
func (m *Model) Relocate(d api.Diagnostic) api.Diagnostic {
	if !d.Generated {
		return d
	}
	inYAML := func(p api.Position) api.Position {
		at := m.yamlPosition(p.Line).Quoting(m.project.Source)
		at.Note = p.Note
		return api.Position(at)
	}
	d.Generated, d.At, d.Related = false, inYAML(d.At), slices.Clone(d.Related)
	for i, related := range d.Related {
		d.Related[i] = inYAML(related)
	}
	return d
}
