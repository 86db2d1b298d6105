package dbserver

import (
	"fmt"

	"github.com/isonomia-mesh/isonomia/model/types"
)

// Confined adds advice to the error of a package's SQL script that failed for lack of privileges.
func Confined(err error, database string) error {
	return fmt.Errorf("%w; the package's SQL may change only database %q: remove the statements that affect anything else (dump one database, without --create or --databases), or write %s = %q in the service's settings",
		err, database, types.SQLRights, types.SQLServer)
}
