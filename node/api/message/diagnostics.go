package message

import (
	"fmt"

	"github.com/isonomia-mesh/isonomia/model/config/diagnostic"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Style says how diagnostics are rendered.
type Style struct {
	Width int // in columns
	Color bool
}

// Plain is the style of diagnostics in JSON.
var Plain = Style{Width: 100}

// InvalidModel returns the error for the diagnostics of a source. isGenerated says that the source is the translation of a Compose file.
func InvalidModel(diags diagnostic.List, src state.Source, isGenerated bool) *api.Error {
	position := func(r diagnostic.Range) api.Position {
		if !isGenerated {
			r = r.Quoting(src)
		}
		return api.Position(r)
	}
	e := &api.Error{Code: api.CodeInvalidModel}
	for _, d := range diags {
		problem := api.Diagnostic{Severity: string(d.Severity), Summary: d.Summary, Detail: d.Detail, Hint: d.Hint, At: position(d.Subject), Generated: isGenerated}
		for _, r := range d.Related {
			problem.Related = append(problem.Related, position(r))
		}
		e.Problems = append(e.Problems, problem)
	}
	render(e, Plain)
	return e
}

// render derives the texts of an error from its problems. It leaves out positions in a generated model, which the user has never seen.
func render(e *api.Error, style Style) {
	var all diagnostic.List
	e.Where, e.Diagnostics = "", nil
	for _, p := range e.Problems {
		d := diagnostic.Diagnostic{Severity: diagnostic.Severity(p.Severity), Summary: p.Summary, Detail: p.Detail, Hint: p.Hint}
		if !p.Generated {
			d.Subject = diagnostic.Range(p.At)
			for _, r := range p.Related {
				d.Related = append(d.Related, diagnostic.Range(r))
			}
		}
		if e.Where == "" && d.Subject.File != "" {
			e.Where, e.Hint = fmt.Sprintf("%s:%d", d.Subject.File, d.Subject.Line), d.Hint
		} else if e.Where == "" && e.Hint == "" {
			e.Hint = d.Hint
		}
		e.Diagnostics = append(e.Diagnostics, diagnostic.List{d}.Text(state.Source{}, style.Width, style.Color))
		all = append(all, d)
	}
	e.Message = all.Error()
}
