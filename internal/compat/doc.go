// Package compat has only tests. They check that this tree keeps the interface of the latest release: JSON, commands, flags, routes and the
// manual's Go examples. A failure means that a program written for that release would break. Put the old form back, or, if users gain from
// the break, give its upgrade step in the changelog and list it in testdata/breaks.
package compat
