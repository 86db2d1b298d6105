// Package pglocal finds PostgreSQL on this machine: its programs, and the private socket of a server that Isonomia runs.
package pglocal

import (
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
)

var installDirPatterns = []string{"/usr/lib/postgresql/*/bin", "/usr/pgsql-*/bin", "/usr/lib/postgresql[0-9]*/bin", "/usr/libexec/postgresql[0-9]*"}

// Installed returns the program directories of the installed PostgreSQL versions, newest first, because psql also works with older servers.
func Installed() []string {
	var dirs []string
	for _, pattern := range installDirPatterns {
		found, _ := filepath.Glob(pattern) // Glob fails only for an invalid pattern
		dirs = append(dirs, found...)
	}
	slices.SortStableFunc(dirs, func(a, b string) int { return Major(b) - Major(a) })
	return dirs
}

var numberPattern = regexp.MustCompile(`[0-9]+`)

// Major extracts the major version from a directory name or a version string. It returns 0 if there is none.
func Major(text string) int {
	n, _ := strconv.Atoi(numberPattern.FindString(text))
	return n
}
