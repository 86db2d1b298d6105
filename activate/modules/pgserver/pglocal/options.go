package pglocal

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/modules/statedir"
)

var timeoutSettings = map[string]int{"statement_timeout": 0, "lock_timeout": 0, "idle_in_transaction_session_timeout": 0,
	"idle_session_timeout": 14, "transaction_timeout": 17}

// Timeouts returns the names of the timeout settings that a major version knows. A server refuses a session that sets an unknown one.
func Timeouts(major int) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(timeoutSettings)), func(name string) bool { return timeoutSettings[name] > major })
}

// Unhurried returns connection options that disable the timeouts and read-only default that a server, database or role may impose. Any role may set
// them. major is 0 if the server's version is unknown.
func Unhurried(major int) string {
	return "-c " + strings.Join(Timeouts(major), "=0 -c ") + "=0 -c default_transaction_read_only=off"
}

// SessionOptions returns the options that override the user's settings in Isonomia's own sessions. Their commits do not wait for replicas.
func SessionOptions(major int) string {
	return Unhurried(major) + ` -c synchronous_commit=local -c default_transaction_isolation=read\ committed -c standard_conforming_strings=on -c role=none`
}

// Names of the files and directories in a server's state directory.
const (
	DataName    = "live"
	SocketsName = "run"
	VersionFile = "PG_VERSION" // this file is in PGDATA, the directory that DataName names
)

// ServerMajor returns the major version of the server whose socket is in dir; 0 if it is unknown.
func ServerMajor(dir string) int {
	const maxVersion = 16 // the most bytes that are read from PG_VERSION
	text, _ := statedir.ReadFile(filepath.Join(filepath.Dir(dir), DataName, VersionFile), maxVersion)
	return Major(string(text))
}
