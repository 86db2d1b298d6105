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
	// Lineage returns an ID that the primary and all its replicas share. It changes with a restore or a major upgrade.
	Lineage() (string, error)
	// Runs reports whether a database server process may currently have the data files open.
	Runs() bool
}

type upgradeProgressContextKey struct{}

// WithSteps returns a context through which a starting database server reports each step of a major upgrade to the callback tell.
func WithSteps(ctx context.Context, tell func(step string)) context.Context {
	return context.WithValue(ctx, upgradeProgressContextKey{}, tell)
}

// TellStep reports a step of a major upgrade, if the context comes from WithSteps.
func TellStep(ctx context.Context, format string, args ...any) {
	if tell, ok := ctx.Value(upgradeProgressContextKey{}).(func(string)); ok {
		tell(fmt.Sprintf(format, args...))
	}
}
