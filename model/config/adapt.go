package config

import (
	"fmt"

	"github.com/hashicorp/hcl/v2"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
)

// NoRange is the position of a problem that is in no file.
var NoRange = hcl.Range{}

// Line returns a position as FILE:LINE.
func Line(where hcl.Range) string { return fmt.Sprintf("%s:%d", where.Filename, where.Start.Line) }

// Problem returns a Diagnostic for an HCL position.
func Problem(where hcl.Range, summary, hint string) Diagnostic {
	return Diagnostic{Severity: SeverityError, Summary: summary, Hint: hint,
		Subject: Range{File: where.Filename, Line: where.Start.Line, Column: where.Start.Column, EndColumn: where.End.Column}}
}

// Suggestion returns a hint with the name that was probably meant by a mistyped one, or "".
func Suggestion(name string, known []string) string {
	if s := suggest.Name(name, known); s != "" {
		return "Did you mean \"" + s + "\"?"
	}
	return ""
}
