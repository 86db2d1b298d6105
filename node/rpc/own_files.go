package rpc

import "github.com/isonomia-mesh/isonomia/model/budget"

// Calls from the node to which a program moves, to the node that has its own files: see state.OwnFiles.
var (
	// SurveyOwnFiles asks whether the program has written any. It may still be running.
	SurveyOwnFiles = Call[OwnFilesRequest, OwnFilesSurvey]{Pattern: "POST /own-files/survey", From: Concerned, Idempotent: true}
	// OwnFiles downloads the layer or the state directory, once the program has stopped. The response is empty if there is none.
	OwnFiles = Call[OwnFilesRequest, Stream]{Pattern: "POST /own-files", From: Concerned, Idempotent: true, Bulk: true}
)

// OwnFilesRequest identifies a slot of the calling node, and the kind of files that are to arrive there.
type OwnFilesRequest struct {
	System  string `json:"system"`
	Service string `json:"service"`
	Index   int    `json:"index"`
	IsLayer bool   `json:"is_layer"` // otherwise the state directory
}

// OwnFilesSurvey describes the files that an OwnFilesRequest names.
type OwnFilesSurvey struct {
	IsWritten bool          `json:"is_written"`
	Size      budget.Amount `json:"size"`
}
