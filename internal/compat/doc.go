// Package compat has only tests. They check that this tree keeps the interface of the releases: JSON, commands, flags, routes and the manual's Go
// examples. A failure means that a program written for a release would break, so put the old form back beside the new one.
package compat
