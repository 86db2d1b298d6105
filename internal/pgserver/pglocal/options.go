package pglocal

import (
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/statedir"
)

// timeouts are the settings that end a session or its statement, each with the first version that has it; 0: all do.
var timeouts = map[string]int{"statement_timeout": 0, "lock_timeout": 0, "idle_in_transaction_session_timeout": 0,
	"idle_session_timeout": 14, "transaction_timeout": 17}

// Timeouts returns the names of those that a major version knows. A server refuses a session that names another.
func Timeouts(major int) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(timeouts)), func(name string) bool { return timeouts[name] > major })
}

// Unhurried returns the options that free a session from the limits that a server, a database or a role sets for clients. Every
// role may give them. major is 0 if the server's version is unknown.
func Unhurried(major int) string {
	return "-c " + strings.Join(Timeouts(major), "=0 -c ") + "=0 -c default_transaction_read_only=off"
}

// SessionOptions override a model's settings in Isonomia's own sessions. Their commits wait for no replica.
func SessionOptions(major int) string {
	return Unhurried(major) + ` -c synchronous_commit=local -c default_transaction_isolation=read\ committed -c standard_conforming_strings=on -c role=none`
}

// A server's state directory has these side by side.
const (
	DataName    = "live"
	SocketsName = "run"
	VersionFile = "PG_VERSION" // in DataName
)

// ServerMajor returns the major version of the server whose socket is in dir; 0 if it is unknown.
func ServerMajor(dir string) int {
	const maxVersion = 16 // bytes
	text, _ := statedir.ReadFile(filepath.Join(filepath.Dir(dir), DataName, VersionFile), maxVersion)
	return Major(string(text))
}
