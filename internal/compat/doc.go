// Package compat has only tests. They check that this tree keeps the interface of all releases: Go names, JSON, commands, flags and routes. A failure
// means that a program written for a release would break, so put the old form back beside the new one.
package compat
