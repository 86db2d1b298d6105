package config

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/hashicorp/hcl/v2"
	"github.com/zclconf/go-cty/cty"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/model/config/diagnostic"
	"github.com/isonomia-mesh/isonomia/model/config/limits"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Aliases for the types of package diagnostic.
type (
	Severity    = diagnostic.Severity
	Range       = diagnostic.Range
	Diagnostic  = diagnostic.Diagnostic
	Diagnostics = diagnostic.List
)

// A Diagnostic is an error, a warning or a note.
const (
	SeverityError   = diagnostic.SeverityError
	SeverityWarning = diagnostic.SeverityWarning
	SeverityNote    = diagnostic.SeverityNote
)

// maxDiagnostics is how many problems are reported at once: more help nobody, and a broken file could have millions.
const maxDiagnostics = 100

// Reporter collects diagnostics up to a limit.
type Reporter struct {
	list    Diagnostics
	dropped int
	told    int      // follow-up errors of problems that were already reported
	hidden  []string // texts that no message may show
	budget  *Budget  // see steps
	guarded bool     // see runAbortable

	language state.SourceLanguage // of the hints
}

// count returns how many problems were met. It grows with each, whether or not it is listed.
func (r *Reporter) count() int { return len(r.list) + r.dropped + r.told }

// again counts a follow-up error of a problem that was already reported.
func (r *Reporter) again() { r.told++ }

// hide keeps a value and its elements out of all messages. Very short values are not hidden: they would match everywhere.
func (r *Reporter) hide(v cty.Value) {
	v, _ = v.UnmarkDeep()
	switch {
	case v.IsNull() || !v.IsKnown():
	case v.CanIterateElements():
		for it := v.ElementIterator(); it.Next(); {
			_, x := it.Element()
			r.hide(x)
		}
	default:
		if text, ok := (item{value: v}).text(&Reporter{}); ok && len(text) > 2 && v.Type() != cty.Bool {
			r.hidden = append(r.hidden, text)
		}
	}
}

// redactor returns a replacer of what is hidden; nil if nothing is.
func (r *Reporter) redactor() *strings.Replacer {
	if len(r.hidden) == 0 {
		return nil
	}
	slices.SortFunc(r.hidden, func(a, b string) int { return len(b) - len(a) }) // one may begin with another
	var pairs []string
	for _, secret := range r.hidden {
		pairs = append(pairs, secret, Redacted)
	}
	return strings.NewReplacer(pairs...)
}

// Redacted stands for a sensitive value in a text that people see.
const Redacted = "(sensitive)"

// redact takes what is hidden out of messages.
func (r *Reporter) redact(list Diagnostics) {
	if len(r.hidden) == 0 {
		return
	}
	shown := r.redactor().Replace
	for i, d := range list {
		list[i].Summary, list[i].Detail, list[i].Hint = shown(d.Summary), shown(d.Detail), shown(d.Hint)
	}
}

func (r *Reporter) add(d Diagnostic) {
	if r.full() {
		r.dropped++
		r.abortEvaluation()
		return
	}
	if d.Severity == "" {
		d.Severity = SeverityError
	}
	d.Summary, d.Detail, d.Hint = clip(d.Summary), clip(d.Detail), clip(d.Hint)
	r.list = append(r.list, d)
}

// full reports whether the limit is reached, so that no time is spent on suggestions.
func (r *Reporter) full() bool { return len(r.list) >= maxDiagnostics }

func (r *Reporter) fail(at hcl.Range, hint, format string, args ...any) {
	r.add(Diagnostic{Summary: fmt.Sprintf(format, args...), Hint: hint, Subject: toRange(at)})
}

// inLanguage returns the form of a hint that fits the user's files. The Compose translator itself rewrites NAME = VALUE, so that needs no second form.
func (r *Reporter) inLanguage(compose, inHCL string) string {
	return suggest.InLanguage(r.language == state.LanguageCompose, compose, inHCL)
}

// within adds a diagnostic if a limit was exceeded. It reports whether too is nil.
func (r *Reporter) within(too *limits.Excess) bool {
	if too != nil {
		r.fail(too.At, too.Hint, "%s", too.Summary)
	}
	return too == nil
}

// addHCL adds the diagnostics of the HCL library.
func (r *Reporter) addHCL(diags hcl.Diagnostics) {
	for _, d := range diags {
		r.add(fromHCL(d))
	}
}

// Result returns the diagnostics in order and without duplicates.
func (r *Reporter) Result() Diagnostics {
	slices.SortStableFunc(r.list, func(a, b Diagnostic) int {
		return cmp.Or(cmp.Compare(a.Subject.File, b.Subject.File), a.Subject.Line-b.Subject.Line, a.Subject.Column-b.Subject.Column,
			cmp.Compare(a.Severity, b.Severity), cmp.Compare(a.Summary, b.Summary))
	})
	out := slices.CompactFunc(r.list, func(a, b Diagnostic) bool { return a.Subject == b.Subject && a.Summary == b.Summary })
	r.redact(out)
	if r.dropped > 0 {
		out = append(out, Diagnostic{Severity: SeverityError, Summary: "there are more problems than are shown here",
			Hint: "Correct the errors above first, because they may cause many of the others."})
	}
	return out
}

// clip shortens a quotation: one word of a model may be as long as the model.
func clip(s string) string {
	const most = 2000
	if len(s) <= most {
		return s
	}
	return strings.ToValidUTF8(s[:most], "") + " ..."
}

// toRange converts an HCL position.
func toRange(r hcl.Range) Range {
	out := Range{File: r.Filename, Line: r.Start.Line, Column: r.Start.Column}
	if r.End.Line == r.Start.Line {
		out.EndColumn = r.End.Column
	}
	return out
}

func Noted(r hcl.Range, format string, args ...any) Range {
	out := toRange(r)
	out.Note = fmt.Sprintf(format, args...)
	return out
}
