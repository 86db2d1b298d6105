package client

import (
	"errors"
	"fmt"

	"github.com/isonomia-mesh/isonomia/internal/text/words"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/api/message"
)

// ModelError lists the errors in a model. It wraps an *api.Error with api.CodeInvalidModel.
type ModelError struct {
	Diagnostics config.Diagnostics
	Source      state.Source // the model's files, to pass to Diagnostics.Text
}

const diagnosticLineWidth = 80

func (e *ModelError) Error() string { return e.Diagnostics.Text(e.Source, diagnosticLineWidth, false) }

func (e *ModelError) Unwrap() error {
	out := message.InvalidModel(e.Diagnostics, e.Source, false)
	out.Message = "the model has " + words.Count(len(e.Diagnostics), "problem")
	return out
}

// ServiceError is the error of a change that failed because of one service instance.
type ServiceError struct {
	Err           api.Error
	Service, Node string
	Output        string // the instance's last lines of output; a job's go to Progress.Output instead
	ExitCode      int    // the exit code of a job's run
}

func (e *ServiceError) Error() string { return e.Err.Message }
func (e *ServiceError) Unwrap() error { return &e.Err }

func usagef(hint, format string, args ...any) error {
	return &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf(format, args...), Hint: hint}
}

func asAPIError(err error) *api.Error {
	if e, ok := errors.AsType[*api.Error](err); ok {
		return e
	}
	return &api.Error{Code: api.CodeFailed, Message: err.Error()}
}

// amendError returns err as an api.Error, with addition appended to its message, and its hint replaced.
func amendError(err error, addition, hint string) error {
	e := *asAPIError(err)
	e.Message, e.Hint = e.Message+addition, hint
	return &e
}

func appendReason(what, why string) string {
	if why == "" {
		return what
	}
	return what + ": " + why
}
