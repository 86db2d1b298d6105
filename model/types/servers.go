package types

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Product names of database servers. A server is described by product and version, such as "postgresql 15.8".
const (
	ProductPostgreSQL = "postgresql"
	ProductMariaDB    = "mariadb"
	ProductMySQL      = "mysql"
	ProductRedis      = "redis"
	ProductValkey     = "valkey"
)

// CheckLoad returns an error if server version "to" cannot load data written by server version "from". It returns nil if either is empty or unknown.
func CheckLoad(from, to string) error {
	writer, writerKnown := parseServerVersion(from)
	reader, readerKnown := parseServerVersion(to)
	if !writerKnown || !readerKnown || reader.canLoadDataOf(writer) {
		return nil
	}
	return fmt.Errorf("data written by %s cannot be loaded on %s", from, to)
}

type serverVersion struct {
	product      string
	major, minor int
}

func parseServerVersion(server string) (r serverVersion, known bool) {
	product, version, _ := strings.Cut(server, " ")
	numbers := strings.Split(FindVersion(version)+".0", ".")
	major, err := strconv.Atoi(numbers[0])
	minor, _ := strconv.Atoi(numbers[1])
	products := []string{ProductPostgreSQL, ProductMariaDB, ProductMySQL, ProductRedis, ProductValkey}
	return serverVersion{product, major, minor}, err == nil && slices.Contains(products, product)
}

func (r serverVersion) canLoadDataOf(writer serverVersion) bool {
	if format := writer.rdbFormat(); format > 0 {
		return format <= r.rdbFormat() && (r.product == writer.product || format <= lastRDBFormatOfRedisAndValkey)
	}
	if r.product == ProductMySQL && r.major == writer.major && r.minor < writer.minor { // an older MySQL series cannot parse the dumps of a newer one
		return false
	}
	return r.product == writer.product && r.major >= writer.major
}

const lastRDBFormatOfRedisAndValkey = 11

// rdbFormats lists the Redis and Valkey releases that introduced a new RDB file format, oldest first.
var rdbFormats = []struct {
	since  serverVersion
	format int
}{
	{serverVersion{ProductRedis, 5, 0}, 9},
	{serverVersion{ProductRedis, 7, 0}, 10},
	{serverVersion{ProductRedis, 7, 2}, 11},
	{serverVersion{ProductRedis, 7, 4}, 12},
	{serverVersion{ProductRedis, 8, 6}, 13},
	{serverVersion{ProductRedis, 8, 8}, 14},
	{serverVersion{ProductValkey, 7, 2}, 11},
	{serverVersion{ProductValkey, 9, 0}, 80},
}

// rdbFormat returns the RDB file format that this version writes, or 0 for an SQL server.
func (r serverVersion) rdbFormat() int {
	for _, f := range slices.Backward(rdbFormats) {
		if r.product == f.since.product && (r.major > f.since.major || r.major == f.since.major && r.minor >= f.since.minor) {
			return f.format
		}
	}
	return 0
}

// ServerSettings returns the settings that select which database server a service of the given type uses, or nil if the type needs no server.
func ServerSettings(typ string) []Setting {
	switch typ {
	case PostgreSQL:
		return []Setting{PostgreSQLRuntimeDir, PostgreSQLPort}
	case MySQL:
		return []Setting{MySQLSocket}
	case Redis:
		return []Setting{RedisPrograms}
	}
	return nil
}

// ServerPlace returns a key that distinguishes the database servers of one type on a node. It is "" for the default server.
func ServerPlace(typ string, settings map[string]string) string {
	var place, usual []string
	for _, s := range ServerSettings(typ) {
		place, usual = append(place, s.In(settings)), append(usual, s.fallback)
	}
	if slices.Equal(place, usual) {
		return ""
	}
	return strings.Join(place, ":")
}

// Names of the service outputs that hold the individual parts of the connection URL (LoginURL).
const (
	LoginUser     = "user"
	LoginPassword = "password"
	LoginPort     = "port"
	LoginDatabase = "database"
)

// Port returns the TCP port of the database server, for a service type for which HasLogin is true.
func (t Type) Port(settings map[string]string) string { return t.login.port.In(settings) }
