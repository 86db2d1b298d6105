package database

import (
	"cmp"
	"fmt"
	"path"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Redis and Valkey share the early version numbers of the RDB file format. Later Redis versions count on from there; Valkey's start at 80.
const (
	lastRDBVersionSharedWithValkey = 11
	firstValkeyRDBVersion          = 80
)

// supportedRDBVersions says which versions of Redis's RDB file format an image reads. The zero value means an unknown image, and accepts all.
type supportedRDBVersions struct {
	isRedis, isValkey bool
	newest            int // the RDB version that the image writes; 0 if its release is too new to be known
}

func rdbVersionsOfImage(env map[string]string) supportedRDBVersions {
	if valkey := parseMajorMinor(env["VALKEY_VERSION"]); valkey.isKnown() {
		return supportedRDBVersions{isValkey: true, newest: newestRDBVersionOfValkey(valkey)}
	}
	// The official images of Redis 8.0 to 8.4 have their version only in the name of the archive that they were built from.
	version := parseMajorMinor(cmp.Or(env["REDIS_VERSION"], path.Base(env["REDIS_DOWNLOAD_URL"])))
	return supportedRDBVersions{isRedis: version.isKnown(), newest: newestRDBVersionOfRedis(version)}
}

func newestRDBVersionOfValkey(version majorMinorVersion) int {
	switch {
	case version.isOlderThan(majorMinorVersion{9, 0}):
		return lastRDBVersionSharedWithValkey
	case version.isOlderThan(majorMinorVersion{9, 2}):
		return firstValkeyRDBVersion
	}
	return 0
}

func newestRDBVersionOfRedis(version majorMinorVersion) int {
	switch {
	case version.isOlderThan(majorMinorVersion{7, 0}):
		return 9
	case version.isOlderThan(majorMinorVersion{7, 2}):
		return 10
	case version.isOlderThan(majorMinorVersion{7, 4}):
		return lastRDBVersionSharedWithValkey
	case version.isOlderThan(majorMinorVersion{8, 6}):
		return 12
	case version.isOlderThan(majorMinorVersion{8, 8}):
		return 13
	case version.isOlderThan(majorMinorVersion{8, 10}):
		return 14
	}
	return 0
}

// reasonCannotReadVersion returns why the image cannot read a version of the RDB file format, or "" unless it is known to refuse that version.
func (r supportedRDBVersions) reasonCannotReadVersion(format int) string {
	switch {
	case r.isValkey && format > lastRDBVersionSharedWithValkey && format < firstValkeyRDBVersion:
		return "which is from Redis 7.4 or later, and which Valkey does not read"
	case r.isRedis && format >= firstValkeyRDBVersion:
		return "which is from Valkey 9 or later, and which Redis does not read"
	case r.newest > 0 && format > r.newest:
		return fmt.Sprintf("and the image reads only up to version %d", r.newest)
	}
	return ""
}

// MayRefuseDataOf reports whether this server may be unable to read the data that another server saves. Redis may save only when it stops, so the
// other server must save its data before CheckData can check it.
func (s Server) MayRefuseDataOf(other Server) bool {
	if s.Engine != state.EngineRedis || other.Engine != state.EngineRedis {
		return false
	}
	reader, writer := rdbVersionsOfImage(s.env), rdbVersionsOfImage(other.env)
	return reader != writer && (writer.newest == 0 || reader.reasonCannotReadVersion(writer.newest) != "")
}
