package types

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// Products of database servers. A server is named by its product and version, as "postgresql 15.8".
const (
	ProductPostgreSQL = "postgresql"
	ProductMariaDB    = "mariadb"
	ProductMySQL      = "mysql"
	ProductRedis      = "redis"
	ProductValkey     = "valkey"
)

// CheckLoad returns an error if data that the server from wrote cannot be loaded on the server to. If either is empty
// or unknown, it returns nil.
func CheckLoad(from, to string) error {
	writer, writerKnown := parseRelease(from)
	reader, readerKnown := parseRelease(to)
	if !writerKnown || !readerKnown || reader.reads(writer) {
		return nil
	}
	return fmt.Errorf("data written by %s cannot be loaded on %s", from, to)
}

// release is a server's product with the first two numbers of its version.
type release struct {
	product      string
	major, minor int
}

func parseRelease(server string) (r release, known bool) {
	product, version, _ := strings.Cut(server, " ")
	numbers := strings.Split(FindVersion(version)+".0", ".")
	major, err := strconv.Atoi(numbers[0])
	minor, _ := strconv.Atoi(numbers[1])
	products := []string{ProductPostgreSQL, ProductMariaDB, ProductMySQL, ProductRedis, ProductValkey}
	return release{product, major, minor}, err == nil && slices.Contains(products, product)
}

func (r release) reads(writer release) bool {
	if format := writer.rdbFormat(); format > 0 {
		return format <= r.rdbFormat() && (r.product == writer.product || format <= lastSharedRDB)
	}
	if r.product == ProductMySQL && r.major == writer.major && r.minor < writer.minor { // each series has syntax of its own
		return false
	}
	return r.product == writer.product && r.major >= writer.major
}

// lastSharedRDB is the last format of datasets that both Redis and Valkey read.
const lastSharedRDB = 11

// rdbFormats has the releases that began to write a new format, oldest first.
var rdbFormats = []struct {
	since  release
	format int
}{
	{release{ProductRedis, 5, 0}, 9},
	{release{ProductRedis, 7, 0}, 10},
	{release{ProductRedis, 7, 2}, 11},
	{release{ProductRedis, 7, 4}, 12},
	{release{ProductRedis, 8, 6}, 13},
	{release{ProductRedis, 8, 8}, 14},
	{release{ProductValkey, 7, 2}, 11},
	{release{ProductValkey, 9, 0}, 80},
}

// rdbFormat returns the format of the release's datasets; 0 for an SQL server.
func (r release) rdbFormat() int {
	for _, f := range slices.Backward(rdbFormats) {
		if r.product == f.since.product && (r.major > f.since.major || r.major == f.since.major && r.minor >= f.since.minor) {
			return f.format
		}
	}
	return 0
}

// ServerSettings returns the settings that choose the server of a type's services; nil if the type has no server.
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

// ServerPlace returns a text that tells the servers of a type on one node apart; "" for the default one.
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
