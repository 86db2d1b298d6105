// Package compat has no code. Its tests hold the present tree to the interface of the releases: Go names, JSON,
// commands, flags and routes. A failure means that a program written for a release would break: put the old form back
// beside the new one.
package compat
