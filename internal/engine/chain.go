package engine

import (
	"context"
	"errors"
	"io"
	"time"
)

// TargetFile is an optional file of a chain. It has the time to which Load recovers, as time.RFC3339Nano.
const TargetFile = "isonomia_target"

// These parts of a chain grow with it: the directory of its WAL, and two files that say where the WAL ends.
const (
	WALDir   = "pg_wal"
	EndFile  = "isonomia_end"
	TailFile = "isonomia_tail"
)

// ErrGap says that a chain cannot be continued, because WAL is missing.
var ErrGap = errors.New("WAL is missing")

// Cut is a point up to which a primary's WAL is in its spool.
type Cut struct {
	Lineage  string
	At       time.Time // every commit until then is included
	Activity string    // what Spool.Activity returns until there are further writes
	Segment  string    // the name of the last whole one
	// Tail is where the cut ends in the segment after that, and Mark is a position shortly before. Both are 0 if it ends with Segment.
	Tail, Mark Position
}

// Spool is where a primary or a standby keeps its WAL until a chain has it.
type Spool interface {
	Data
	// Activity returns a text that changes when a transaction that has written ends.
	Activity(context.Context) (string, error)
	// PruneSpool removes the segments up to the one that archived names, and returns how many are left.
	PruneSpool(archived func(lineage string) string) (left int, err error)
}

// ChainSource is a running primary. It writes the files of its chains as tar streams.
type ChainSource interface {
	// Version and Facts are Server and Facts of activate.Payload.
	Version() string
	Facts() map[string]string
	// Cut ends the present segment, and waits until it is in the spool.
	Cut(context.Context) (Cut, error)
	// CutWithin is like Cut, but lets the present segment go on if it can. Replicas are sent the whole rest of one that ends.
	CutWithin(context.Context) (Cut, error)
	// BaseBackup copies the data. They need the WAL from a Cut before it to one after it.
	BaseBackup(context.Context, io.Writer) error
	// WAL returns the writer of what extends a chain to a cut. first and last are as in state.Archive. Both may fail with ErrGap.
	WAL(first, last string, to Cut) (func(io.Writer) error, error)
}
