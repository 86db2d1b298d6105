package syncer

import (
	"encoding/binary"
	"errors"
	"net"
	"time"
)

// A question is one byte. A reply is one byte and a duration, in nanoseconds as eight bytes, big-endian. A connection takes one
// question after another. Its ends may be of different releases.
const (
	askSync = 's'
	askHeld = 'h'

	replyWaiting = '.' // each heartbeat, before one of the next two
	replySynced  = '+' // for how long the mount has lost no write
	replyFailed  = '-'
	replyFlowing = 'f' // for how long writes have not been held

	heartbeat = 500 * time.Millisecond
	// maxSilence finds a syncer that was killed while it waited for the disk: its connections stay open.
	maxSilence = 5 * time.Second
)

type reply struct {
	Kind byte
	For  time.Duration
}

// ErrFailed says that writes may be lost. After any other error of Sync it makes sense to ask again.
var ErrFailed = errors.New("the mirrored disk could not be synced")

// Sync waits for a sync that begins after this call, for as long as the syncer lives. It confirms what was written between since
// and the call. Earlier writes may have gone to another mount, or been lost in a failure.
func Sync(c net.Conn) (since time.Time, err error) { return ask(c, askSync, replySynced) }

// Held returns when the disk last held writes: now while it does, and long ago if it never did.
func Held(c net.Conn) (last time.Time, err error) { return ask(c, askHeld, replyFlowing) }

// ask compares no clocks. The reply's delay can only make the result later.
func ask(c net.Conn, question, expected byte) (time.Time, error) {
	if _, err := c.Write([]byte{question}); err != nil {
		return time.Time{}, err
	}
	r := reply{Kind: replyWaiting}
	for r.Kind == replyWaiting {
		_ = c.SetReadDeadline(time.Now().Add(maxSilence))
		if err := binary.Read(c, binary.BigEndian, &r); err != nil {
			return time.Time{}, err
		}
	}
	if r.Kind != expected || r.For < 0 {
		return time.Time{}, ErrFailed
	}
	return time.Now().Add(-r.For), nil
}
