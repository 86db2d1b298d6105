package compose

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/suggest"
)

const maxDiagnostics = 1000

// report collects errors and warnings with their positions in the YAML files.
type report struct {
	docs        *documents
	diagnostics config.Diagnostics
	// advice has the summaries of the warnings about what the files say, as opposed to what this machine lacks.
	advice []string
}

func (r *report) fail(at place, hint, format string, args ...any) {
	r.add(config.SeverityError, r.docs.position(at), hint, fmt.Sprintf(format, args...))
}

func (r *report) warn(at place, hint, format string, args ...any) {
	summary := fmt.Sprintf(format, args...)
	r.add(config.SeverityWarning, r.docs.position(at), hint, summary)
	if len(r.advice) < maxDiagnostics {
		r.advice = append(r.advice, summary)
	}
}

func (r *report) add(severity config.Severity, at config.Range, hint, summary string) {
	full := len(r.diagnostics) >= maxDiagnostics && (severity == config.SeverityWarning || r.diagnostics.HasErrors())
	if !full && !slices.ContainsFunc(r.diagnostics, func(d config.Diagnostic) bool { return d.Subject == at && d.Summary == summary }) {
		r.diagnostics = append(r.diagnostics, config.Diagnostic{Severity: severity, Subject: at, Summary: summary, Hint: hint})
	}
}

// pattern compiles an expression at its first use, not at each start of the program.
func pattern(expr string) func() *regexp.Regexp {
	return sync.OnceValue(func() *regexp.Regexp { return regexp.MustCompile(expr) })
}

// The errors of the libraries are plain text.
var (
	saysLine    = pattern(`(?:line |\bL)(\d+)`)
	saysPlace   = pattern(`(?:^|[ '])((?:services|volumes|networks|secrets|configs)[.\[][^\s:']+)`)
	saysService = pattern(`service "([^"]+)"(?: .*undefined (\w+) "?([^\s":]+))?`)
	saysUnknown = pattern(`additional properties '([^']+)'| false schema$`)
	saysNoise   = pattern(`^validating .*?: +|: invalid compose project$`)
)

func lineIn(file string, err error) config.Range {
	at := config.Range{File: file, Line: 1, Column: 1}
	if found := saysLine().FindStringSubmatch(err.Error()); found != nil {
		at.Line, _ = strconv.Atoi(found[1])
	}
	return at
}

// loaderError reports an error of the loader at the place that its text names.
func (p *Project) loaderError(err error) {
	if several, ok := err.(interface{ Unwrap() []error }); ok {
		for _, one := range several.Unwrap() {
			p.loaderError(one)
		}
		return
	}
	text := saysNoise().ReplaceAllString(strings.Join(strings.Fields(err.Error()), " "), "")
	var at place
	hint := ""
	if found := saysPlace().FindStringSubmatch(text); found != nil {
		at = strings.FieldsFunc(found[1], func(r rune) bool { return strings.ContainsRune(".[]", r) })
	} else if found := saysService().FindStringSubmatch(text); found != nil {
		if at = (place{"services", found[1]}); found[2] == "service" {
			at, hint = at.in("depends_on", found[3]), "Check the name of the service. If that service has a profile, enable the profile with --profile."
		} else if found[2] != "" {
			at, hint = at.in(found[2]+"s", found[3]), fmt.Sprintf("Add the missing declaration under %ss at the top of the Compose file.", found[2])
		}
	}
	switch found := saysUnknown().FindStringSubmatch(text); {
	case found != nil:
		if last := len(at) - 1; found[1] == "" && last >= 0 {
			at, found[1] = at[:last], at[last]
		}
		if hint = "Check the spelling and indentation of the key."; suggest.Name(found[1], keyNames()) != "" && !slices.Contains(keyNames(), found[1]) {
			hint = suggest.WayOut(found[1], keyNames(), "")
		}
		p.fail(at.in(found[1]), hint, "Compose has no key %s", at.in(found[1]))
	case at != nil:
		p.fail(at, hint, "%s", text)
	default:
		p.add(config.SeverityError, p.guessPosition(err, text), "", text)
	}
}

// guessPosition looks for the file and line that an error names, or else for the value that it ends with.
func (p *Project) guessPosition(err error, text string) config.Range {
	for _, doc := range p.docs.all {
		if strings.Contains(text, absolute(doc.file)) && saysLine().MatchString(text) {
			return lineIn(doc.file, err)
		}
	}
	last := strings.Trim(text[strings.LastIndexByte(text, ' ')+1:], `"'`)
	return cmp.Or(p.docs.search(func(value string) bool {
		return strings.Contains(text, "/"+strings.TrimLeft(value, "./")+":") || strings.Contains(value, last)
	}), p.docs.position(nil))
}

var (
	modelPosition = pattern(regexp.QuoteMeta(ModelFile) + `:(\d+)(:\d+)?`)
	quotedLine    = pattern(`^ *(\d*) \|`)
	secretAdvice  = pattern(`better \w+ secret set [^,]+, and secret\.\S+ in the model`)
)

// origin returns what a line of the model was made from.
func (m *Model) origin(line int) config.Range {
	if line < 1 || line > len(m.origins) {
		return config.Range{}
	}
	return m.project.docs.position(m.origins[line-1])
}

// Relocate makes a message about the model speak of the Compose file: its positions, and the lines that it quotes.
func (m *Model) Relocate(text string) string {
	var out strings.Builder
	var at config.Range
	for line := range strings.Lines(secretAdvice().ReplaceAllString(text, "move the value to .env, where it is treated as a secret")) {
		if quoted := quotedLine().FindStringSubmatch(line); quoted != nil && at.File != "" {
			if quoted[1] != "" {
				_, snippet, _ := strings.Cut(config.Diagnostics{{Subject: at}}.Text(m.project.Source, 0, false), "\n")
				out.WriteString(snippet)
			}
			continue
		}
		out.WriteString(modelPosition().ReplaceAllStringFunc(line, func(position string) string {
			found := modelPosition().FindStringSubmatch(position)
			number, _ := strconv.Atoi(found[1])
			if at = m.origin(number); found[2] != "" {
				return at.String()
			}
			return fmt.Sprintf("%s:%d", at.File, at.Line)
		}))
	}
	return out.String()
}
