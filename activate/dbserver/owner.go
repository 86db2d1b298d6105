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

// Owner returns what the mark on an instance's database says: cluster, system and service. "": its mark is not known.
func Owner(in activate.Instance) string {
	if in.System == "" {
		return ""
	}
	return in.Cluster + "/" + in.System + "/" + in.Service
}

// ForeignError says that a database that is there is not the service's.
type ForeignError struct {
	Database string
	Owner    string // as its mark has it; "": it has none
}

func (e *ForeignError) Error() string {
	if e.Owner == "" {
		return fmt.Sprintf("database %q was on the server before: give the service another one, or adopt = true in its settings if it is to have this one", e.Database)
	}
	cluster, rest, _ := strings.Cut(e.Owner, "/")
	system, service, _ := strings.Cut(rest, "/")
	return fmt.Sprintf("database %q belongs to service %s of system %s, cluster %.8s: give this service another one, by the setting postgresqlDatabase or mysqlDatabase", e.Database, service, system, cluster)
}

// Claim reports whether a database with such a mark may be changed for an instance, and whether its mark has to be written first.
// known says that this node remembers it as the instance's: from before there were marks, or from before its cluster was made anew.
func Claim(in activate.Instance, database, mark string, known bool) (write bool, err error) {
	own := Owner(in)
	_, service, _ := strings.Cut(own, "/")
	switch {
	case own == "" || mark == own:
		return false, nil
	case known && (mark == "" || strings.HasSuffix(mark, "/"+service)), mark == "" && types.Adopt.In(in.Settings) == "true":
		return true, nil
	}
	return false, &ForeignError{Database: database, Owner: mark}
}

// Kept is the error of replacing a database that was there before the service, and that the service has not taken over.
func Kept(database string) error {
	return fmt.Errorf("database %q was on the server before, and is not replaced by the data of the service: drop it, or give it another name", database)
}

// Digest names facts: the same facts have the same digest.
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
	FactSchema  = "schema"  // a digest of what those programs say of it: others say it in other words
)

// CompareFacts compares what was seen of a database with what was seen of it while dumping. Earlier releases looked at less.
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
