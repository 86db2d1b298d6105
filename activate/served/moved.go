// Package served is the name of activate/dbserver in release 1ccab31.
//
// Deprecated: Use activate/dbserver.
package served

import "github.com/isonomia-mesh/isonomia/activate/dbserver"

// Types of release 1ccab31 that have moved.
type (
	Row   = dbserver.Row
	Tally = dbserver.Tally
)

// Constants of release 1ccab31 that have moved.
const (
	AskTimeout  = dbserver.AskTimeout
	LoadTimeout = dbserver.LoadTimeout
)

// Functions and variables of release 1ccab31 that have moved.
var (
	Await     = dbserver.Await
	LoadFiles = dbserver.LoadFiles
	Rows      = dbserver.Rows
)

// WriteList calls dbserver.WriteList.
func WriteList[T any](path string, list []T) error {
	return dbserver.WriteList[T](path, list)
}

// ReadList calls dbserver.ReadList.
func ReadList[T any](path string) ([]T, error) {
	return dbserver.ReadList[T](path)
}
