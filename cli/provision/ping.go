package provision

import (
	"bytes"
	"context"
	"crypto/rand"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/wait"
)

const (
	pingPrefix   = "isonomia ping "
	pingSize     = 1200 // in bytes: the smallest UDP payload that a network must carry for QUIC to connect
	pingInterval = 250 * time.Millisecond
	pingTimeout  = 4 * time.Second
)

// Echo answers the UDP packets of Ping until conn is closed. It stands in for an agent that is not installed yet.
func Echo(conn net.PacketConn) {
	packet := make([]byte, pingSize)
	for {
		n, from, err := conn.ReadFrom(packet)
		if err != nil {
			return
		}
		if bytes.HasPrefix(packet[:n], []byte(pingPrefix)) {
			packet[0] = 0                         // alter the packet's prefix, so that two echo servers cannot answer each other forever
			_, _ = conn.WriteTo(packet[:n], from) // ignore write errors, because the sender retries
		}
	}
}

// Ping sends UDP probes, and returns the peers whose Echo server did not answer. It does not send from the agent's port, because that could open a
// stateful firewall for the test in the opposite direction.
func Ping(ctx context.Context, peers []string) (silent []string) {
	silent = slices.Clone(peers)
	var wg sync.WaitGroup
	for i, peer := range peers {
		wg.Go(func() {
			if answersPing(ctx, peer) {
				silent[i] = ""
			}
		})
	}
	wg.Wait()
	return slices.DeleteFunc(silent, func(peer string) bool { return peer == "" })
}

func answersPing(ctx context.Context, peer string) bool {
	to, err := net.ResolveUDPAddr("udp", peer)
	if err != nil {
		return false
	}
	conn, err := net.ListenUDP("udp", nil) // an unconnected socket, because a machine with several addresses may reply from a different one
	if err != nil {
		return false
	}
	defer conn.Close()
	sent, got := make([]byte, pingSize), make([]byte, pingSize)
	copy(sent, pingPrefix+rand.Text())
	return wait.Retry(ctx, pingTimeout, pingInterval, func() bool {
		if _, err := conn.WriteTo(sent, to); err != nil || conn.SetReadDeadline(time.Now().Add(pingInterval)) != nil {
			return false
		}
		_, _, err := conn.ReadFrom(got)
		return err == nil && bytes.Equal(got[1:], sent[1:])
	})
}
