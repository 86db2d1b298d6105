package api

// SQLPlan says what a plan does with the SQL files in the package of a database.
type SQLPlan struct {
	Service string    `json:"service"`
	Run     []SQLFile `json:"run"` // the files to execute, in order
	LeftOut []SQLFile `json:"left_out"`
}

// SQLFile is a file of an SQLPlan.
type SQLFile struct {
	Path string `json:"path"`           // path within the package
	Note string `json:"note,omitempty"` // how the file is executed, or why it is skipped
}
