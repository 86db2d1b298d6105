package client

import (
	"errors"
	"fmt"

	"github.com/isonomia-mesh/isonomia/cli/words"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// ModelError lists the mistakes in a model. It wraps an *api.Error with api.CodeInvalidModel.
type ModelError struct {
	Diagnostics config.Diagnostics
	Source      state.Source // for Diagnostics.Text
}

const diagnosticWidth = 80

func (e *ModelError) Error() string { return e.Diagnostics.Text(e.Source, diagnosticWidth, false) }

func (e *ModelError) Unwrap() error {
	out := &api.Error{Code: api.CodeInvalidModel, Message: "the model has " + words.Count(len(e.Diagnostics), "problem")}
	for _, d := range e.Diagnostics {
		out.Diagnostics = append(out.Diagnostics, config.Diagnostics{d}.Text(e.Source, diagnosticWidth, false))
		if out.Where == "" && d.Subject.File != "" {
			out.Where, out.Hint = fmt.Sprintf("%s:%d", d.Subject.File, d.Subject.Line), d.Hint
		}
	}
	return out
}

// ServiceError names the instance that made a change fail.
type ServiceError struct {
	Err           api.Error
	Service, Node string
	Output        string // its last lines; those of a run go to Progress.Output
	ExitCode      int    // of a run
}

func (e *ServiceError) Error() string { return e.Err.Message }
func (e *ServiceError) Unwrap() error { return &e.Err }

// asAPIError returns the api.Error in err's chain, or converts err to one.
func asAPIError(err error) *api.Error {
	if e, ok := errors.AsType[*api.Error](err); ok {
		return e
	}
	return &api.Error{Code: api.CodeFailed, Message: err.Error()}
}

// amended returns err with an addition to its message, and another hint.
func amended(err error, addition, hint string) error {
	e := *asAPIError(err)
	e.Message, e.Hint = e.Message+addition, hint
	return &e
}

func reasoned(what, why string) string {
	if why == "" {
		return what
	}
	return what + ": " + why
}
