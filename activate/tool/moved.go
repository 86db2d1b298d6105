// Package tool is the name of activate/runner in release 1ccab31.
//
// Deprecated: Use activate/runner.
package tool

import "github.com/isonomia-mesh/isonomia/activate/runner"

// Types of release 1ccab31 that have moved.
type (
	Command = runner.Command
	Error   = runner.Error
	User    = runner.User
)

// Constants of release 1ccab31 that have moved.
const (
	DefaultTimeout = runner.DefaultTimeout
	Path           = runner.Path
)

// Functions and variables of release 1ccab31 that have moved.
var (
	Find       = runner.Find
	Into       = runner.Into
	LookupUser = runner.LookupUser
	Output     = runner.Output
	Run        = runner.Run
	Start      = runner.Start
)
