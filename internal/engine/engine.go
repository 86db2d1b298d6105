// Package engine has the terms in which a node speaks to a database server that it replicates and archives: what
// activate.Replicator and activate.Archiver return. The node decides when, and the server's module knows how.
package engine

import (
	"context"
	"errors"
	"fmt"
)

// ErrNotRunning says that no server takes sessions.
var ErrNotRunning = errors.New("the database server does not run on this node")

// Data are a server's files on this node. They need not exist.
type Data interface {
	// HasData reports whether they exist, in whatever condition.
	HasData() (bool, error)
	// Lineage returns the id that all copies of the data share, until a restore or a major upgrade.
	Lineage() (string, error)
	// Runs reports whether a server may have them open.
	Runs() bool
}

type stepsKey struct{}

// WithSteps returns a context in which a server's start tells the steps of a major upgrade.
func WithSteps(ctx context.Context, tell func(step string)) context.Context {
	return context.WithValue(ctx, stepsKey{}, tell)
}

// TellStep tells one, if somebody listens.
func TellStep(ctx context.Context, format string, args ...any) {
	if tell, ok := ctx.Value(stepsKey{}).(func(string)); ok {
		tell(fmt.Sprintf(format, args...))
	}
}
