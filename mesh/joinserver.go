package mesh

import (
	"context"
	"crypto/ed25519"
	"errors"
	"net"
	"net/netip"
	"slices"
	"sync"
	"time"

	"github.com/quic-go/quic-go"
)

const (
	joinTimeout = 15 * time.Second // for one request, including Config.Join
	joinLinger  = 2 * time.Second  // for the joiner to read the reply
	maxJoins    = 16               // requests handled at once; more wait

	requestTimeout = 5 * time.Second // for an unknown peer to send its request
	maxSilent      = 256             // connections without a request yet; beyond that the oldest is closed
	maxSilentFrom  = 16              // the same limit for one source address
)

// Codes of Refused that mesh itself sends. Config.Join may use others.
const (
	CodeInternal = "internal" // Config.Join returned an error that is not a *Refused
	CodeBusy     = "busy"
)

// serveJoin answers one request on a connection of an unknown key.
func (m *Mesh) serveJoin(ctx context.Context, qc *quic.Conn) {
	leave := m.strangers.enter(qc.RemoteAddr(), func() {
		_ = qc.CloseWithError(connBusy, "too many machines are waiting to join at the same time; try again")
	})
	defer leave()
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	stop := context.AfterFunc(qc.Context(), cancel)
	defer stop()
	if err := m.answerJoin(ctx, qc, leave); err != nil {
		m.log.Debug("another machine's request to join the cluster failed", "from", qc.RemoteAddr(), "error", err)
	}
	_ = qc.CloseWithError(connBye, "")
}

// answerJoin answers a join request. It takes one of the maxJoins slots only after it has read the request.
func (m *Mesh) answerJoin(ctx context.Context, qc *quic.Conn, heard func()) error {
	pub, err := peerKey(qc.ConnectionState().TLS.PeerCertificates)
	if err != nil {
		return err
	}
	soon, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	s, err := qc.AcceptStream(soon)
	if err != nil {
		return err
	}
	_ = s.SetDeadline(time.Now().Add(requestTimeout))
	request, err := readFrame(s)
	if err != nil {
		return err
	}
	heard()
	deadline, _ := ctx.Deadline()
	_ = s.SetDeadline(deadline)
	reply, refused := m.joinInTurn(ctx, pub, request)
	if err := writeJoinReply(s, reply, refused); err != nil {
		return err
	}
	_ = s.Close()
	select { // the joiner closes the connection when it has read the reply
	case <-qc.Context().Done():
	case <-time.After(joinLinger):
	case <-ctx.Done():
	}
	return nil
}

func (m *Mesh) joinInTurn(ctx context.Context, pub ed25519.PublicKey, request []byte) ([]byte, *Refused) {
	select {
	case m.joins <- struct{}{}:
		defer func() { <-m.joins }()
		return m.callJoin(ctx, pub, request)
	case <-ctx.Done():
		return nil, &Refused{Code: CodeBusy, Message: "too many machines are joining at the same time", Retry: true}
	}
}

// strangers lists the connections of unknown keys that have not sent their request yet, oldest first. A new connection is always
// accepted, and may evict the oldest. A machine with a token sends its request at once, so only silent ones are evicted.
type strangers struct {
	mu  sync.Mutex // guards all
	all []*stranger
}

type stranger struct {
	from netip.Prefix
	send func() // closes the connection
}

// enter adds a connection; away is called if it is evicted. leave removes it, and is idempotent.
func (s *strangers) enter(addr net.Addr, away func()) (leave func()) {
	new := &stranger{networkOf(addr), away}
	s.mu.Lock()
	defer s.mu.Unlock()
	var alike []int
	for i, o := range s.all {
		if o.from == new.from {
			alike = append(alike, i)
		}
	}
	if len(alike) >= maxSilentFrom {
		s.drop(alike[0])
	} else if len(s.all) >= maxSilent {
		s.drop(0)
	}
	s.all = append(s.all, new)
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.all = slices.DeleteFunc(s.all, func(o *stranger) bool { return o == new })
	}
}

func (s *strangers) drop(i int) {
	go s.all[i].send() // in a goroutine, because closing takes the connection's own locks
	s.all = slices.Delete(s.all, i, i+1)
}

// networkOf returns the address range that one host may control: an IPv4 address, or an IPv6 /64.
func networkOf(addr net.Addr) netip.Prefix {
	udp, _ := addr.(*net.UDPAddr)
	ip := udp.AddrPort().Addr().Unmap()
	bits := 64
	if ip.Is4() {
		bits = 32
	}
	p, _ := ip.Prefix(bits)
	return p
}

// callJoin calls Config.Join. A *Refused is passed on unchanged; any other error becomes a refusal with its text.
func (m *Mesh) callJoin(ctx context.Context, pub ed25519.PublicKey, request []byte) ([]byte, *Refused) {
	reply, err := m.cfg.Join(ctx, pub, request)
	var refused *Refused
	switch {
	case err == nil && len(reply) > joinLimit:
		return nil, &Refused{Code: CodeInternal, Message: "the cluster's reply to the join request exceeds the size limit"}
	case err == nil:
		return reply, nil
	case errors.As(err, &refused):
		return nil, refused
	}
	return nil, &Refused{Code: CodeInternal, Message: err.Error(), Retry: timedOut(err)}
}
