// Package diagnostic defines the errors and warnings about a model, and renders them with their position in the source.
package diagnostic

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/isonomia-mesh/isonomia/internal/text/screen"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// Severity says whether a Diagnostic stops the request.
type Severity string

// An error stops the request. A warning needs an action. A note is a fact that needs none, and becomes a line of the plan.
const (
	SeverityError   Severity = "error"
	SeverityWarning Severity = "warning"
	SeverityNote    Severity = "note"
)

// Range is a place in a Source. Lines and columns count from 1, columns in visible characters. The zero Range stands
// for a problem that is in no file.
type Range struct {
	File      string `json:"file,omitempty"`
	Line      int    `json:"line,omitempty"`
	Column    int    `json:"column,omitempty"`
	EndColumn int    `json:"end_column,omitempty"` // the first column after it; not above Column means the rest of the line
	Note      string `json:"note,omitempty"`       // what is there; only in Related
	Text      string `json:"text,omitempty"`       // the line; see Quoting
}

// maxQuotedBytes bounds the line that a Range carries. A generated model may be one line of megabytes.
const maxQuotedBytes = 4000

// Quoting returns the range with its line, so that it can be shown where the source is not known.
func (r Range) Quoting(src state.Source) Range {
	if line, _ := sourceLine(src.Files[r.File], r.Line); len(line) <= maxQuotedBytes {
		r.Text = string(line)
	}
	return r
}

// String returns "FILE:LINE:COLUMN", which editors and terminals understand, or "" for the zero Range.
func (r Range) String() string {
	if r.File == "" {
		return ""
	}
	return fmt.Sprintf("%s:%d:%d", r.File, r.Line, r.Column)
}

// Diagnostic is one problem of a model: what is wrong, where, and how to mend it.
type Diagnostic struct {
	Severity Severity `json:"severity"`
	Summary  string   `json:"summary"`          // one line, lower case, no full stop
	Detail   string   `json:"detail,omitempty"` // why, in sentences
	Hint     string   `json:"hint,omitempty"`   // how to fix it, in sentences
	Subject  Range    `json:"subject"`
	Related  []Range  `json:"related,omitempty"` // other places that take part, each with a Note
}

// List has diagnostics that are sorted by file, line and column, so that they do not depend on the order of maps or files.
type List []Diagnostic

// HasErrors reports whether there is an error, not only warnings and notes.
func (d List) HasErrors() bool {
	return slices.ContainsFunc(d, func(x Diagnostic) bool { return x.Severity != SeverityWarning && x.Severity != SeverityNote })
}

// Error returns a line for each diagnostic: its place and summary.
func (d List) Error() string {
	lines := make([]string, len(d))
	for i, x := range d {
		lines[i] = strings.TrimPrefix(x.Subject.String()+": "+screen.Printable(x.Summary), ": ")
	}
	return strings.Join(lines, "\n")
}

// Text writes the diagnostics for a person: the place, the line with carets below the wrong part, and a hint. Width is
// the number of columns, 0 for no limit; color adds ANSI sequences.
//
//	services.hcl:12:26: error: there is no service "staf"
//	   12 |   depends_on = { staff = "staf" }
//	      |                          ^^^^^^
//	  hint: Did you mean "staff"?
func (d List) Text(src state.Source, width int, color bool) string {
	w := textWriter{src: src, width: width, color: color}
	for i, x := range d {
		if i > 0 {
			w.out.WriteByte('\n')
		}
		w.diagnostic(x)
	}
	return w.out.String()
}

// textWriter renders diagnostics.
type textWriter struct {
	src   state.Source
	width int
	color bool
	out   strings.Builder
}

func (w *textWriter) diagnostic(d Diagnostic) {
	head := w.paint("1;31", "error")
	if d.Severity == SeverityWarning {
		head = w.paint("1;33", "warning")
	}
	if d.Subject.File != "" {
		head = w.paint("1", screen.Printable(d.Subject.String())) + ": " + head
	}
	w.out.WriteString(head + ": " + w.paint("1", screen.Printable(d.Summary)) + "\n")
	w.snippet(d.Subject, "31")
	w.paragraph(d.Detail, "")
	for _, r := range d.Related {
		w.out.WriteString("  " + w.paint("1", screen.Printable(r.String())) + ": " + screen.Printable(r.Note) + "\n")
		w.snippet(r, "36")
	}
	if d.Hint != "" {
		w.paragraph("hint: "+d.Hint, "32")
	}
}

// snippet shows a line of the source and marks the range in it.
func (w *textWriter) snippet(r Range, color string) {
	line, ok := sourceLine(w.src.Files[r.File], r.Line)
	if r.Text != "" {
		line = []byte(r.Text)
	} else if !ok {
		return
	}
	line, skipped := around(line, r.Column)
	r.Column, r.EndColumn = r.Column-skipped, r.EndColumn-skipped
	cells := screen.Characters(string(line))
	from := min(max(r.Column-1, 0), len(cells))
	to := len(cells)
	if r.EndColumn > r.Column {
		to = min(r.EndColumn-1, len(cells))
	}
	cells, from, to = w.window(cells, from, to)
	number := fmt.Sprintf("%5d", r.Line)
	w.out.WriteString(w.paint("2", number+" |") + " " + strings.Join(cells, "") + "\n")
	w.out.WriteString(w.paint("2", "      |") + strings.Repeat(" ", screen.Columns(cells[:from])+1) +
		w.paint(color, strings.Repeat("^", max(1, screen.Columns(cells[from:to])))) + "\n")
}

// around returns the part of a line near a column, and how many characters come before it. A generated model may be
// one line of megabytes.
func around(line []byte, column int) (part []byte, skipped int) {
	const reach = 1000 // characters: more than a window shows
	for ; skipped < column-reach && len(line) > 0; skipped++ {
		_, size := utf8.DecodeRune(line)
		line = line[size:]
	}
	return line[:min(len(line), 2*reach*utf8.UTFMax)], skipped
}

// window cuts a line to the width, and keeps the start of the marked part visible.
func (w *textWriter) window(cells []string, from, to int) ([]string, int, int) {
	room := 240 // a line that nobody would read to its end
	if w.width > 0 {
		room = max(w.width-8, 20)
	}
	if screen.Columns(cells) <= room {
		return cells, from, to
	}
	start := 0
	if screen.Columns(cells[:from]) > room*2/3 {
		for start = from; start > 0 && screen.Columns(cells[start-1:from]) <= room/3; {
			start--
		}
	}
	end, used := start, 0
	for end < len(cells) && used+screen.Columns(cells[end:end+1]) <= room-6 {
		used += screen.Columns(cells[end : end+1])
		end++
	}
	cut := slices.Clone(cells[start:end])
	from, to = min(from, end)-start, min(to, end)-start
	if start > 0 {
		cut, from, to = slices.Insert(cut, 0, "..."), from+1, to+1
	}
	if end < len(cells) {
		cut = append(cut, "...")
	}
	return cut, from, to
}

// paragraph writes indented text, broken between words where there is a width.
func (w *textWriter) paragraph(text, color string) {
	const indent = "  "
	for _, par := range strings.Split(text, "\n") {
		if strings.HasPrefix(par, indent+"isonomia ") || strings.HasPrefix(par, indent+"x-isonomia:") { // a folded command or setting could not be pasted
			w.out.WriteString(indent + w.paint(color, screen.Printable(par)) + "\n")
			continue
		}
		line := ""
		for _, word := range strings.Fields(screen.Printable(par)) {
			if line != "" && w.width > 0 && screen.Columns(screen.Characters(indent+line+" "+word)) > max(w.width, 20) {
				w.out.WriteString(indent + w.paint(color, line) + "\n")
				line = ""
			}
			line = strings.TrimPrefix(line+" "+word, " ")
		}
		if line != "" {
			w.out.WriteString(indent + w.paint(color, line) + "\n")
		}
	}
}

func (w *textWriter) paint(code, s string) string {
	if !w.color || code == "" || s == "" {
		return s
	}
	return "\x1b[" + code + "m" + s + "\x1b[0m"
}

// sourceLine returns a line by its number from 1, without its end.
func sourceLine(file []byte, number int) ([]byte, bool) {
	rest := file
	for n := 1; number > 0; n++ {
		line, after, more := bytes.Cut(rest, []byte("\n"))
		if n == number {
			return bytes.TrimSuffix(line, []byte("\r")), file != nil
		}
		if !more {
			break
		}
		rest = after
	}
	return nil, false
}
