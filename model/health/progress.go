package health

import (
	"path"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// A migration that is killed may leave data that neither version can use. So the deadline of a start counts from its last
// progress with its data.

// overtimeFactor bounds that, in start deadlines: a broken program may write for ever.
const overtimeFactor = 30

// StartLimit returns the age at which a start with the given deadline fails, whatever its progress.
func StartLimit(r state.InstanceSpec, deadline time.Duration) time.Duration {
	return deadline + overtimeFactor*plan.StartWithin(r)
}

// IsLogDirectory reports whether a path lies in a directory for logs.
func IsLogDirectory(dir string) bool {
	return slices.ContainsFunc(strings.Split(strings.ToLower(dir), "/"), func(name string) bool { return name == "log" || name == "logs" })
}

// signsOfLife are names and extensions of files that a program also writes while it hangs.
var signsOfLife = []string{"log", "logs", "out", "err", "pid", "lock", "heartbeat"}

// IsDataFile reports whether work on the file at a path below a volume is progress.
func IsDataFile(file string) bool {
	dir, name := path.Split(strings.ToLower(file))
	parts := strings.Split(name, ".")
	isSignOfLife := slices.ContainsFunc(parts, func(part string) bool { return slices.Contains(signsOfLife, part) }) || strings.HasSuffix(name, "_log")
	isSegment := strings.HasPrefix(name, "0") && strings.Trim(parts[0], "0123456789") == "" // 000003.log, as in LevelDB and Kafka
	return isSegment || !isSignOfLife && !IsLogDirectory(dir)
}
