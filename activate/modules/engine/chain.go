package engine

import (
	"context"
	"errors"
	"io"
	"time"
)

// TargetFile is an optional file in a WAL chain (a base backup with its WAL). It holds the time to which Load recovers, as time.RFC3339Nano.
const TargetFile = "isonomia_target"

// These parts of a WAL chain (a base backup with its WAL) change when it is extended: the WAL directory, and two files that say where the WAL ends.
const (
	WALDir   = "pg_wal"
	EndFile  = "isonomia_end"
	TailFile = "isonomia_tail"
)

// ErrGap means that a WAL chain (a base backup with its WAL) cannot be extended, because some of the WAL is missing.
var ErrGap = errors.New("WAL is missing")

// Cut is a point in a primary's WAL up to which that WAL is ready to be archived.
type Cut struct {
	Lineage  string
	At       time.Time // every commit up to this time is included
	Activity string    // the value that Spool.Activity keeps returning until the database gets further writes
	Segment  string    // name of the last complete WAL segment
	// Tail is the end of the WAL in the partial segment after Segment, and Mark is shortly before Tail. Without such a segment, both are 0.
	Tail, Mark Position
}

// Spool is the directory where a primary or a standby keeps finished WAL segments until they are archived.
type Spool interface {
	Data
	// Activity returns a text that changes whenever a writing transaction ends.
	Activity(context.Context) (string, error)
	// PruneSpool deletes the spooled WAL segments up to the last archived one, whose name the callback returns. It returns how many are left.
	PruneSpool(archived func(lineage string) string) (left int, err error)
}

// ChainSource is a running primary that produces base backups and WAL as tar streams.
type ChainSource interface {
	// Version and Facts describe the database server for a snapshot's metadata (the fields Server and Facts of activate.Payload).
	Version() string
	Facts() map[string]string
	// Cut switches to a new WAL segment, and waits until the finished segment is in the spool directory, ready to be archived.
	Cut(context.Context) (Cut, error)
	// CutWithin is like Cut, but avoids a segment switch if it can, because replicas would be sent the whole unused rest of the segment.
	CutWithin(context.Context) (Cut, error)
	// BaseBackup writes a copy of the data. Restoring it needs the WAL from a Cut before the backup to a Cut after it.
	BaseBackup(context.Context, io.Writer) error
	// WAL returns a function that writes the WAL from a chain's end up to a Cut; first and last are as in state.Archive. Either may return ErrGap.
	WAL(first, last string, to Cut) (func(io.Writer) error, error)
}
