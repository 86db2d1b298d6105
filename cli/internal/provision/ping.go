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
	pingPrefix = "isonomia ping "
	pingSize   = 1200 // the smallest packet with which QUIC can connect
	pingEvery  = 250 * time.Millisecond
	pingWithin = 4 * time.Second
)

// Echo answers Ping until conn is closed. It stands in for an agent that is not installed yet.
func Echo(conn net.PacketConn) {
	packet := make([]byte, pingSize)
	for {
		n, from, err := conn.ReadFrom(packet)
		if err != nil {
			return
		}
		if bytes.HasPrefix(packet[:n], []byte(pingPrefix)) {
			packet[0] = 0                         // an answer is never answered
			_, _ = conn.WriteTo(packet[:n], from) // the other end asks again
		}
	}
}

// Ping returns the peers at which no Echo answers. It sends from other ports than the agent's, so that it opens no hole
// in a firewall for the trial of the opposite way.
func Ping(ctx context.Context, peers []string) (silent []string) {
	silent = slices.Clone(peers)
	var wg sync.WaitGroup
	for i, peer := range peers {
		wg.Go(func() {
			if answers(ctx, peer) {
				silent[i] = ""
			}
		})
	}
	wg.Wait()
	return slices.DeleteFunc(silent, func(peer string) bool { return peer == "" })
}

func answers(ctx context.Context, peer string) bool {
	to, err := net.ResolveUDPAddr("udp", peer)
	if err != nil {
		return false
	}
	conn, err := net.ListenUDP("udp", nil) // not connected: a machine with several addresses may answer from another
	if err != nil {
		return false
	}
	defer conn.Close()
	sent, got := make([]byte, pingSize), make([]byte, pingSize)
	copy(sent, pingPrefix+rand.Text())
	return wait.Retry(ctx, pingWithin, pingEvery, func() bool {
		if _, err := conn.WriteTo(sent, to); err != nil || conn.SetReadDeadline(time.Now().Add(pingEvery)) != nil {
			return false
		}
		_, _, err := conn.ReadFrom(got)
		return err == nil && bytes.Equal(got[1:], sent[1:])
	})
}
