// Package engine defines the interfaces through which a node replicates and archives a database server; activate.Replicator and activate.Archiver
// return them. The node decides when to act, and the server's module knows how.
package engine

import (
	"context"
	"errors"
	"fmt"
)

// ErrNotRunning means that no database server on this node accepts sessions.
var ErrNotRunning = errors.New("the database server does not run on this node")

// Data gives access to a database server's files on this node, which need not exist.
type Data interface {
	// HasData reports whether the files exist, even if they are damaged.
	HasData() (bool, error)
	// Lineage returns the id that all copies of the data share, until a restore or a major upgrade.
	Lineage() (string, error)
	// Runs reports whether a server may have the files open.
	Runs() bool
}

type upgradeStepsContextKey struct{}

// WithSteps returns a context through which a starting server reports the steps of a major upgrade to tell.
func WithSteps(ctx context.Context, tell func(step string)) context.Context {
	return context.WithValue(ctx, upgradeStepsContextKey{}, tell)
}

// TellStep reports a step of a major upgrade, if the context comes from WithSteps.
func TellStep(ctx context.Context, format string, args ...any) {
	if tell, ok := ctx.Value(upgradeStepsContextKey{}).(func(string)); ok {
		tell(fmt.Sprintf(format, args...))
	}
}
