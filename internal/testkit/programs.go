package testkit

import "os"

// Programs returns the bin directory of the database server that a module's tests should use; "": the distribution's.
// `make servers` sets it to each supported version in turn.
func Programs() string { return os.Getenv("ISONOMIA_TEST_PROGRAMS") }
