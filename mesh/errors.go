package mesh

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"

	"github.com/quic-go/quic-go"
)

// Errors that callers test for with errors.Is. They are wrapped with the node or address concerned.
var (
	// ErrUnreachable: no answer came in time. A retry may succeed.
	ErrUnreachable = errors.New("cannot be reached")
	// ErrWrongCluster: the server's certificate chain does not end in the CA that the token names. Nothing was sent to
	// it.
	ErrWrongCluster = errors.New("belongs to another cluster")
	// ErrUnauthorized: one side does not accept the other as a member.
	ErrUnauthorized = errors.New("not accepted as a member")
	// ErrUnknownPerson: a worker carries nothing for that key, or a manager has refused it during the handshake.
	ErrUnknownPerson = errors.New("the node knows no user with this key")
	// ErrImpostor: a different node answered at the address.
	ErrImpostor = errors.New("another node answers at that address")
	// ErrUnknownNode: no address is known for the id.
	ErrUnknownNode = errors.New("no address is known for the node")
	// ErrNotServed: the peer has no listener for the protocol at the moment.
	ErrNotServed = errors.New("the other node does not serve this protocol")
	// ErrBusy: the peer's listener has too many streams waiting.
	ErrBusy = errors.New("too busy")
	// ErrReset: the peer reset the stream, or the connection broke.
	ErrReset = errors.New("connection lost")
	// ErrSelf: the address or id is this node's own.
	ErrSelf = errors.New("the target is this node itself")
)

// Refused is the error of a join request that the server received and rejected. Code is for programs, Message for
// people.
type Refused struct {
	Code    string `cbor:"1,keyasint"`
	Message string `cbor:"2,keyasint"`
	// Retry says that the same request may succeed later (no quorum, busy).
	Retry bool `cbor:"3,keyasint,omitempty"`
}

func (r *Refused) Error() string {
	if r.Message == "" {
		return "refused: " + r.Code
	}
	return fmt.Sprintf("refused: %s (%s)", r.Message, r.Code)
}

// Codes for resetting streams and closing connections. They are part of the protocol: never renumber or reuse them. An
// unknown code becomes ErrReset.
const (
	streamClosed    quic.StreamErrorCode = 0 // closed by its user
	streamNotServed quic.StreamErrorCode = 1
	streamBusy      quic.StreamErrorCode = 2
	streamBadProto  quic.StreamErrorCode = 3

	connBye          quic.ApplicationErrorCode = 0 // clean shutdown
	connIdle         quic.ApplicationErrorCode = 1 // unused for long
	connStale        quic.ApplicationErrorCode = 2 // the peer restarted, moved or failed
	connUnauthorized quic.ApplicationErrorCode = 3 // no longer trusted
	connBadHello     quic.ApplicationErrorCode = 4
	connBusy         quic.ApplicationErrorCode = 5
)

// streamError maps the error of a stream to one of this package's errors. io.EOF and deadline errors pass unchanged.
func streamError(err error) error {
	if err == nil || err == io.EOF || errors.Is(err, os.ErrDeadlineExceeded) {
		return err
	}
	var se *quic.StreamError
	if errors.As(err, &se) {
		return resetError(se)
	}
	if errors.Is(err, quic.ErrStreamClosed) {
		return net.ErrClosed
	}
	return connError(err)
}

func resetError(se *quic.StreamError) error {
	if !se.Remote {
		return net.ErrClosed
	}
	switch se.ErrorCode {
	case streamNotServed:
		return ErrNotServed
	case streamBusy:
		return ErrBusy
	case streamBadProto:
		return fmt.Errorf("%w: that node does not recognise the kind of request, and may run a different release of Isonomia", ErrNotServed)
	}
	return fmt.Errorf("%w: closed by the peer", ErrReset)
}

// connError maps the error of a connection to one of this package's errors.
func connError(err error) error {
	var te *quic.TransportError
	var ae *quic.ApplicationError
	switch {
	case err == nil, errors.Is(err, ErrUnauthorized), errors.Is(err, ErrReset):
		return err
	case errors.As(err, &te) && te.ErrorCode.IsCryptoError():
		return fmt.Errorf("%w: %w", ErrUnauthorized, err)
	case errors.As(err, &ae) && ae.ErrorCode == connUnauthorized:
		return fmt.Errorf("%w: %w", ErrUnauthorized, err)
	case errors.As(err, &ae) && ae.ErrorCode == connBusy:
		return fmt.Errorf("%w: %w", ErrBusy, err)
	}
	return fmt.Errorf("%w: %w", ErrReset, err)
}

// timedOut reports whether err is a timeout.
func timedOut(err error) bool {
	var ne net.Error
	return errors.Is(err, context.DeadlineExceeded) || errors.As(err, &ne) && ne.Timeout()
}
