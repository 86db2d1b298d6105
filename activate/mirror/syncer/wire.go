package syncer

import (
	"encoding/binary"
	"errors"
	"net"
	"time"
)

// In the syncer's protocol, a request is one byte, and a reply is one byte plus a duration (nanoseconds, 8 bytes, big-endian). A connection carries
// one request at a time. Client and syncer may be of different releases.
const (
	requestSync        = 's'
	requestLastBlocked = 'h'

	replyWaiting          = '.' // sent every heartbeatInterval while a sync runs, until replySynced or replyFailed follows
	replySynced           = '+' // the reply's duration says for how long no write to the mount has been lost
	replyFailed           = '-'
	replyTimeSinceBlocked = 'f' // the reply's duration says how long ago writes were last blocked

	heartbeatInterval = 500 * time.Millisecond
	// maxReplySilence detects a syncer that was killed while blocked on the disk, because its connections then stay open.
	maxReplySilence = 5 * time.Second
)

type syncerReply struct {
	Kind byte
	For  time.Duration
}

// ErrFailed means that writes may have been lost. After any other error, Sync can be retried.
var ErrFailed = errors.New("the mirrored disk could not be synced")

// Sync waits for a sync that starts after this call, for as long as the syncer is alive. It confirms the writes made between since and the call.
// Earlier writes may have gone to another mount, or been lost in a failure.
func Sync(c net.Conn) (since time.Time, err error) {
	return requestTimeFromSyncer(c, requestSync, replySynced)
}

// Held returns when writes to the disk were last blocked: now if they still are, and long ago if they never were.
func Held(c net.Conn) (last time.Time, err error) {
	return requestTimeFromSyncer(c, requestLastBlocked, replyTimeSinceBlocked)
}

// requestTimeFromSyncer sends a request, and converts the reply's duration to a local time. So no clocks are compared, and a delay only makes the result later.
func requestTimeFromSyncer(c net.Conn, question, expected byte) (time.Time, error) {
	if _, err := c.Write([]byte{question}); err != nil {
		return time.Time{}, err
	}
	r := syncerReply{Kind: replyWaiting}
	for r.Kind == replyWaiting {
		_ = c.SetReadDeadline(time.Now().Add(maxReplySilence))
		if err := binary.Read(c, binary.BigEndian, &r); err != nil {
			return time.Time{}, err
		}
	}
	if r.Kind != expected || r.For < 0 {
		return time.Time{}, ErrFailed
	}
	return time.Now().Add(-r.For), nil
}
