package mysql

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate/modules/dbserver"
	"github.com/isonomia-mesh/isonomia/model/types"
)

type product struct {
	name    string // types.ProductMariaDB or types.ProductMySQL
	version string // the server's version, such as 8.4.2

	literalGrants bool // partial_revokes is on, so a database name in a GRANT is literal, and not a pattern
}

// parseServerProduct reads the result of VERSION(), or what a server's program prints for --version.
func parseServerProduct(said string) product {
	if _, rest, ok := strings.Cut(said, " Ver "); ok { // skip the program's path, which precedes the version
		said = rest
	}
	p := product{name: types.ProductMySQL, version: types.FindVersion(said)}
	if strings.Contains(strings.ToLower(said), types.ProductMariaDB) {
		p.name = types.ProductMariaDB
	}
	return p
}

// String returns the product's name and version, in the format of activate.Payload.Server.
func (p product) String() string { return p.name + " " + p.version }

func (p product) isMySQL() bool { return p.name == types.ProductMySQL }

// majorMinorVersion returns the first two numbers of the version.
func (p product) majorMinorVersion() [2]int {
	numbers := strings.Split(p.version+".", ".")
	major, _ := strconv.Atoi(numbers[0])
	minor, _ := strconv.Atoi(numbers[1])
	return [2]int{major, minor}
}

func (p product) isAtLeastVersion(major, minor int) bool {
	series := p.majorMinorVersion()
	return slices.Compare(series[:], []int{major, minor}) >= 0
}

const productQuery = "SELECT JSON_ARRAY(VERSION(), 0 /*!80016 + @@partial_revokes */);\n"

func parseProductRow(r dbserver.Row) product {
	p := parseServerProduct(r.Text(0))
	p.literalGrants = r.Text(1) == "1"
	return p
}

var errNoVersion = errors.New("the database server does not report its version")

// detectProduct returns the server's product and version. It queries the server only if they are not known yet.
func (s server) detectProduct(ctx context.Context) (product, error) {
	if s.is != (product{}) {
		return s.is, nil
	}
	rows, err := s.ask(ctx, productQuery)
	if err != nil || len(rows) != 1 {
		return product{}, cmp.Or(err, errNoVersion)
	}
	return parseProductRow(rows[0]), nil
}
