package cli

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client"
)

// Exit codes. Scripts rely on them.
const (
	exitFailed      = 1
	exitUsage       = 2
	exitUnreachable = 3
	exitRolledBack  = 4
)

func exitCode(code string) int {
	switch code {
	case api.CodeUsage:
		return exitUsage
	case api.CodeNoQuorum, api.CodeUnreachable:
		return exitUnreachable
	case api.CodeRolledBack:
		return exitRolledBack
	}
	return exitFailed
}

// usagef returns a usage error, which leads to exit code 2.
func usagef(hint, format string, args ...any) error {
	return &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf(format, args...), Hint: hint}
}

// explain returns the api.Error in err's chain, or converts err to one.
func explain(err error) *api.Error {
	var e *api.Error
	switch {
	case errors.As(err, &e):
		return e
	case errors.Is(err, context.Canceled):
		return &api.Error{Code: api.CodeFailed, Message: "interrupted"}
	}
	return &api.Error{Code: api.CodeFailed, Message: err.Error()}
}

// fail reports err in the form asked for and returns the exit code.
func (c *console) fail(err error) int {
	e := c.prepareError(explain(err))
	failed, _ := errors.AsType[*client.ServiceError](err)
	if c.json {
		c.failJSON(e, failed)
	} else {
		c.failText(e, failed)
	}
	return exitCode(e.Code)
}

func (c *console) failJSON(e *api.Error, failed *client.ServiceError) {
	body := map[string]any{"error": e}
	if failed != nil {
		body["error"] = struct {
			*api.Error
			Output string `json:"output,omitempty"`
		}{e, failed.Output}
	}
	_ = json.NewEncoder(c.out).Encode(body) // there is nowhere left to report to
}

func (c *console) failText(e *api.Error, failed *client.ServiceError) {
	paint := painter{c.colorErr}
	if len(e.Diagnostics) > 0 { // each has its own position and hint
		fmt.Fprintf(c.err, "%s the model has %s\n", paint.red("isonomia:"), count(len(e.Diagnostics), "problem"))
		for _, d := range e.Diagnostics {
			fmt.Fprintf(c.err, "\n%s\n", strings.TrimRight(d, "\n"))
		}
		return
	}
	where := ""
	if e.Where != "" && !strings.Contains(e.Message, e.Where) {
		where = e.Where + ": "
	}
	fmt.Fprintf(c.err, "%s %s\n", paint.red("isonomia:"), cleanText(where+e.Message))
	if failed != nil && failed.Output != "" {
		fmt.Fprintln(c.err, "Its last output:")
		fmt.Fprint(c.err, indent(cleanText(failed.Output), "  | "))
	}
	if e.Hint != "" {
		fmt.Fprintf(c.err, "%s %s\n", paint.yellow("hint:"), cleanText(e.Hint))
	}
}
