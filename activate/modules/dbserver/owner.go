package dbserver

import (
	"crypto/sha256"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/activate"
	"github.com/isonomia-mesh/isonomia/model/types"
)

// Owner returns the mark for an instance's database: CLUSTER/SYSTEM/SERVICE, or "" if the system is unknown.
func Owner(in activate.Instance) string {
	if in.System == "" {
		return ""
	}
	return in.Cluster + "/" + in.System + "/" + in.Service
}

// ForeignError says that an existing database does not belong to the service.
type ForeignError struct {
	Database string
	Owner    string // as its mark has it; "": it has none
}

func (e *ForeignError) Error() string {
	if e.Owner == "" {
		return fmt.Sprintf("database %q was on the server before the service was deployed: give the service another database name, or set adopt = true in the service's settings to use the existing database", e.Database)
	}
	cluster, rest, _ := strings.Cut(e.Owner, "/")
	system, service, _ := strings.Cut(rest, "/")
	return fmt.Sprintf("database %q belongs to service %s of system %s, cluster %.8s: give this service another database name with the setting postgresqlDatabase or mysqlDatabase", e.Database, service, system, cluster)
}

// Claim returns a *ForeignError if the instance may not change a database that has this mark. write reports whether the
// mark must be written first. known says that this node's registry has the database as the instance's. It may then be
// older than marks, or than a rebuild of the cluster.
func Claim(in activate.Instance, database, mark string, known bool) (write bool, err error) {
	own := Owner(in)
	_, service, _ := strings.Cut(own, "/")
	switch {
	case own == "" || mark == own:
		return false, nil
	case in.Carried && strings.HasSuffix(mark, "/"+in.Service): // its server may have the data of another system
		return false, nil
	case known && (mark == "" || strings.HasSuffix(mark, "/"+service)), mark == "" && types.Adopt.In(in.Settings) == "true":
		return true, nil
	case in.ManagedServer && strings.HasSuffix(mark, "/"+service): // it was recovered with its server
		return false, nil
	}
	return false, &ForeignError{Database: database, Owner: mark}
}

// Kept returns the error for an attempt to replace an existing database that the service has not adopted yet.
func Kept(database string) error {
	return fmt.Errorf("database %q was on the server before the service was deployed, so Isonomia does not replace it with the service's data: drop or rename that database", database)
}

// Digest returns a hash of facts.
func Digest(facts map[string]string) string {
	h := sha256.New()
	for _, name := range slices.Sorted(maps.Keys(facts)) {
		fmt.Fprintf(h, "%q=%q\n", name, facts[name])
	}
	return hex.EncodeToString(h.Sum(nil)[:16])
}

// Facts about a database that are not about its rows.
const (
	FactVersion = "version" // of the server and its programs
	FactSchema  = "schema"  // a digest of the schema; comparable only within one version
)

// CompareFacts compares a database's facts with those of its dump. It skips facts that an older dump lacks, and the
// schema if the versions differ.
func CompareFacts(want, got map[string]string) error {
	if want == nil {
		return nil
	}
	want, got = maps.Clone(want), maps.Clone(got)
	if want[FactVersion] != got[FactVersion] {
		delete(want, FactVersion)
		delete(want, FactSchema)
	}
	maps.DeleteFunc(got, func(name, _ string) bool { _, ok := want[name]; return !ok })
	return activate.CompareFacts(want, got)
}
