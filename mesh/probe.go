package mesh

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"time"
)

const (
	probeTimeout = 2 * time.Second // of Probe when ctx has no deadline
	nonceSize    = 8
)

// Probe makes one round trip to the node on its control connection, and dials if necessary. That updates Heard on both
// sides. Without a deadline in ctx it takes at most 2 s.
func (m *Mesh) Probe(ctx context.Context, id string) error {
	ctx, cancel := m.bounded(ctx, probeTimeout)
	defer cancel()
	l, err := m.linkTo(ctx, id, control)
	if err == nil {
		err = l.probe(ctx)
	}
	if err != nil {
		return fmt.Errorf("probe %q: %w", id, err)
	}
	return nil
}

// probe makes one round trip on this link.
func (l *link) probe(ctx context.Context) error {
	c, err := l.open(ctx, protoProbe)
	if err != nil {
		return err
	}
	defer c.Close()
	stop := context.AfterFunc(ctx, func() { _ = c.SetDeadline(time.Unix(1, 0)) })
	defer stop()
	var sent [nonceSize]byte
	var back [nonceSize + timestampSize]byte
	_, _ = rand.Read(sent[:]) // never fails (crypto/rand)
	began, n := time.Now(), 0
	if _, err = c.Write(sent[:]); err == nil {
		n, err = io.ReadAtLeast(c, back[:], nonceSize) // earlier releases send no clock
	}
	if ctx.Err() != nil {
		return fmt.Errorf("%w: %w", ErrUnreachable, ctx.Err())
	}
	if err != nil {
		return err
	}
	if [nonceSize]byte(back[:]) != sent {
		return errors.New("wrong answer")
	}
	l.m.gossip.recordRTTSample(l.id, newSample(time.Now(), time.Since(began), back[nonceSize:n]))
	return nil
}

// serveProbe answers one probe.
func serveProbe(c *Conn) {
	defer c.Close()
	var b [nonceSize]byte
	_ = c.SetDeadline(time.Now().Add(firstByteTimeout))
	if _, err := io.ReadFull(c, b[:]); err == nil {
		_, _ = c.Write(appendTimestamp(b[:], time.Now()))
	}
}

// Heard returns when authenticated data last came from the node: on a stream, in a handshake, or as the answer to a
// gossip probe. The time has a monotonic clock reading; the zero time means never.
func (m *Mesh) Heard(id string) time.Time {
	p := m.table.lookup(id)
	if p == nil || p.heard.Load() == 0 {
		return time.Time{}
	}
	return m.table.start.Add(time.Duration(p.heard.Load()))
}
