package database

import (
	"cmp"
	"fmt"
	"path"

	"github.com/isonomia-mesh/isonomia/model/state"
)

// Redis and Valkey share the early versions of the RDB format. Redis then goes on counting, and Valkey continues at 80.
const (
	lastSharedRDB  = 11
	firstValkeyRDB = 80
)

// rdbSupport says which versions of the RDB format an image reads. The zero value is unknown, and refuses none.
type rdbSupport struct {
	isRedis, isValkey bool
	newest            int // the version that the image writes; 0 if the release is newer than this table
}

func rdbSupportOf(env map[string]string) rdbSupport {
	if valkey := parseSeries(env["VALKEY_VERSION"]); valkey.known() {
		return rdbSupport{isValkey: true, newest: newestOfValkey(valkey)}
	}
	// The official images of Redis 8.0 to 8.4 have their version only in the name of the archive that they were built from.
	version := parseSeries(cmp.Or(env["REDIS_VERSION"], path.Base(env["REDIS_DOWNLOAD_URL"])))
	return rdbSupport{isRedis: version.known(), newest: newestOfRedis(version)}
}

func newestOfValkey(version releaseSeries) int {
	switch {
	case version.before(releaseSeries{9, 0}):
		return lastSharedRDB
	case version.before(releaseSeries{9, 2}):
		return firstValkeyRDB
	}
	return 0
}

func newestOfRedis(version releaseSeries) int {
	switch {
	case version.before(releaseSeries{7, 0}):
		return 9
	case version.before(releaseSeries{7, 2}):
		return 10
	case version.before(releaseSeries{7, 4}):
		return lastSharedRDB
	case version.before(releaseSeries{8, 6}):
		return 12
	case version.before(releaseSeries{8, 8}):
		return 13
	case version.before(releaseSeries{8, 10}):
		return 14
	}
	return 0
}

// whyUnreadable returns "" unless the image is known to refuse a version of the format.
func (r rdbSupport) whyUnreadable(format int) string {
	switch {
	case r.isValkey && format > lastSharedRDB && format < firstValkeyRDB:
		return "which is from Redis 7.4 or later, and which Valkey does not read"
	case r.isRedis && format >= firstValkeyRDB:
		return "which is from Valkey 9 or later, and which Redis does not read"
	case r.newest > 0 && format > r.newest:
		return fmt.Sprintf("and the image reads only up to version %d", r.newest)
	}
	return ""
}

// MayRefuseDataOf reports whether the server may be unable to read what another one saves. Redis may have saved nothing since
// its start, and then does so when it stops. So the other server must save its data before CheckData can judge them.
func (s Server) MayRefuseDataOf(other Server) bool {
	if s.Engine != state.EngineRedis || other.Engine != state.EngineRedis {
		return false
	}
	reader, writer := rdbSupportOf(s.env), rdbSupportOf(other.env)
	return reader != writer && (writer.newest == 0 || reader.whyUnreadable(writer.newest) != "")
}
