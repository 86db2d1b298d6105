package api

// Diagnostic is one problem of a model or a Compose file.
type Diagnostic struct {
	Severity string     `json:"severity"` // error|warning|note
	Summary  string     `json:"summary"`
	Detail   string     `json:"detail,omitempty"`
	Hint     string     `json:"hint,omitempty"`
	At       Position   `json:"at,omitzero"`
	Related  []Position `json:"related,omitempty"` // other places that take part
	// Generated says that the positions are in the model that was generated from a Compose file. Only the client that translated it knows their origins.
	Generated bool `json:"generated,omitempty"`
}

// Position is a place in a file. Lines and columns count from 1.
type Position struct {
	File      string `json:"file,omitempty"`
	Line      int    `json:"line,omitempty"`
	Column    int    `json:"column,omitempty"`
	EndColumn int    `json:"end_column,omitempty"` // the first column after it; not above Column means the rest of the line
	Note      string `json:"note,omitempty"`       // what is there; only in Related
	Text      string `json:"text,omitempty"`       // the line, unless it is very long
}
