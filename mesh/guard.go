package mesh

import (
	"bytes"
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"
)

const (
	// sealVersion precedes memberlist's nonce and ciphertext. It is not authenticated, and version 0 makes memberlist
	// cut off padding unchecked: with that, anybody could turn a captured datagram into a panic.
	sealVersion = 1

	frameHead = 5       // on a stream: msgEncrypted and the length
	maxFrame  = 4 << 20 // bytes: the state of over 5,000 nodes with the longest tags
)

var (
	errGossipRefused = errors.New("gossip refused")
	errNotSealed     = errors.New("not encrypted with a gossip key of this node")
)

// guard decrypts and checks all gossip before memberlist gets it. memberlist and serf trust whoever has the key, and
// panic on some messages. Workers have the key, but are not trusted.
type guard struct {
	keys atomic.Pointer[[]cipher.AEAD]
}

func (g *guard) setKeys(keys [][]byte) error {
	ciphers := make([]cipher.AEAD, len(keys))
	for i, key := range keys {
		block, err := aes.NewCipher(key)
		if err == nil {
			ciphers[i], err = cipher.NewGCMWithRandomNonce(block)
		}
		if err != nil {
			return fmt.Errorf("gossip key: %w", err)
		}
	}
	g.keys.Store(&ciphers)
	return nil
}

// inspect checks the plaintext under each key that fits: a member can make a ciphertext that opens with two.
func (g *guard) inspect(sealed, head []byte, check func(plain []byte) error) error {
	verdict := errNotSealed
	if ciphertext, ok := bytes.CutPrefix(sealed, []byte{sealVersion}); ok {
		for _, key := range *g.keys.Load() {
			if plain, err := key.Open(nil, nil, ciphertext, head); err == nil {
				if verdict = check(plain); verdict != nil {
					break
				}
			}
		}
	}
	if verdict != nil {
		return fmt.Errorf("%w: %w", errGossipRefused, verdict)
	}
	return nil
}

func (g *guard) inspectDatagram(sealed []byte) error { return g.inspect(sealed, nil, checkDatagram) }

// readFrame returns the next message of a stream, still encrypted, if it passes.
func (g *guard) readFrame(r io.Reader) ([]byte, error) {
	head := make([]byte, frameHead)
	if _, err := io.ReadFull(r, head); err != nil {
		return nil, err
	}
	if gossipMsg(head[0]) != msgEncrypted {
		return nil, fmt.Errorf("%w: %w", errGossipRefused, errNotSealed)
	}
	size := binary.BigEndian.Uint32(head[1:])
	if size > maxFrame {
		return nil, fmt.Errorf("%w: %d bytes, the limit is %d", errGossipRefused, size, maxFrame)
	}
	frame := bytes.NewBuffer(head) // grows with what arrives, not with what is announced
	if _, err := io.CopyN(frame, r, int64(size)); err != nil {
		return nil, err
	}
	if err := g.inspect(frame.Bytes()[frameHead:], head, checkStreamMessage); err != nil {
		return nil, err
	}
	return frame.Bytes(), nil
}

// guardedStream yields only messages that have passed the guard.
type guardedStream struct {
	net.Conn
	guard  *guard
	passed []byte // and not yet read
	err    error
}

func (s *guardedStream) Read(b []byte) (int, error) {
	if len(s.passed) == 0 && s.err == nil {
		s.passed, s.err = s.guard.readFrame(s.Conn)
	}
	n := copy(b, s.passed)
	s.passed = s.passed[n:]
	return n, s.err
}
