package health

import (
	"path"
	"slices"
	"strings"
	"time"

	"github.com/isonomia-mesh/isonomia/model/plan"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file detects whether a slowly starting service is working on its data. Killing a migration may leave data that neither version can use, so a
// start's deadline counts from its last such progress.

// maxStartDeadlineFactor limits the extension of a start, in multiples of its deadline, because a broken program may keep writing forever.
const maxStartDeadlineFactor = 30

// StartLimit returns how long a start with the given deadline may take at most, even if it keeps making progress.
func StartLimit(r state.InstanceSpec, deadline time.Duration) time.Duration {
	return deadline + maxStartDeadlineFactor*plan.StartWithin(r)
}

// IsLogDirectory reports whether a path lies in a directory for logs.
func IsLogDirectory(dir string) bool {
	return slices.ContainsFunc(strings.Split(strings.ToLower(dir), "/"), func(name string) bool { return name == "log" || name == "logs" })
}

// nonDataFileNames are names and extensions of files that a program may keep writing while it hangs, so they show no progress.
var nonDataFileNames = []string{"log", "logs", "out", "err", "pid", "lock", "heartbeat"}

// IsDataFile reports whether activity on a file, given by its path within a volume, shows that a starting service is working on its data.
func IsDataFile(file string) bool {
	dir, name := path.Split(strings.ToLower(file))
	parts := strings.Split(name, ".")
	isSignOfLife := slices.ContainsFunc(parts, func(part string) bool { return slices.Contains(nonDataFileNames, part) }) || strings.HasSuffix(name, "_log")
	isSegment := strings.HasPrefix(name, "0") && strings.Trim(parts[0], "0123456789") == "" // a data segment such as 000003.log, as in LevelDB and Kafka
	return isSegment || !isSignOfLife && !IsLogDirectory(dir)
}
