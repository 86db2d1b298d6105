package cli

import (
	"fmt"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// parse parses a model. Its error lists all problems, each with its position.
func (c *console) parse(src state.Source, known config.Known) (*config.Model, error) {
	m, diags := config.Parse(src, known)
	if !diags.HasErrors() {
		if len(diags) > 0 && !c.json {
			fmt.Fprintln(c.err, diags.Text(src, c.width, c.colorErr))
		}
		return m, nil
	}
	e := &api.Error{Code: api.CodeInvalidModel, Message: fmt.Sprintf("the model has %s", count(len(diags), "problem"))}
	for _, d := range diags {
		e.Diagnostics = append(e.Diagnostics, config.Diagnostics{d}.Text(src, c.width, c.colorErr && !c.json))
		if e.Where == "" && d.Subject.File != "" {
			e.Where, e.Hint = fmt.Sprintf("%s:%d", d.Subject.File, d.Subject.Line), d.Hint
		}
	}
	return nil, e
}
