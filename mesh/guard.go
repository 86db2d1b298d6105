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
	// gossipEncryptionVersion is the byte before memberlist's nonce and ciphertext. It is not authenticated, and version 0 makes memberlist strip
	// padding without a check. If version 0 were accepted, anybody could turn a captured datagram into a panic.
	gossipEncryptionVersion = 1

	gossipFrameHeaderSize = 5       // one byte for msgEncrypted, and four for the length
	maxGossipFrameBytes   = 4 << 20 // enough for the state of over 5,000 nodes with the longest tags
)

var (
	errGossipRefused    = errors.New("gossip refused")
	errUnknownGossipKey = errors.New("not encrypted with a gossip key of this node")
)

// gossipValidator decrypts and validates all gossip before memberlist receives it. memberlist and Serf trust whoever has the key, and panic on some
// messages. Workers have the key, but are not trusted.
type gossipValidator struct {
	keys atomic.Pointer[[]cipher.AEAD]
}

func (g *gossipValidator) setKeys(keys [][]byte) error {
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

// validateEncrypted checks the plaintext under every key that decrypts the message, because a member can craft a ciphertext that two keys decrypt.
func (g *gossipValidator) validateEncrypted(sealed, head []byte, check func(plain []byte) error) error {
	verdict := errUnknownGossipKey
	if ciphertext, ok := bytes.CutPrefix(sealed, []byte{gossipEncryptionVersion}); ok {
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

func (g *gossipValidator) validateDatagram(sealed []byte) error {
	return g.validateEncrypted(sealed, nil, checkGossipDatagram)
}

// readFrame returns the next message of a stream, still encrypted, if it passes validation.
func (g *gossipValidator) readFrame(r io.Reader) ([]byte, error) {
	head := make([]byte, gossipFrameHeaderSize)
	if _, err := io.ReadFull(r, head); err != nil {
		return nil, err
	}
	if gossipMessageType(head[0]) != msgEncrypted {
		return nil, fmt.Errorf("%w: %w", errGossipRefused, errUnknownGossipKey)
	}
	size := binary.BigEndian.Uint32(head[1:])
	if size > maxGossipFrameBytes {
		return nil, fmt.Errorf("%w: %d bytes, the limit is %d", errGossipRefused, size, maxGossipFrameBytes)
	}
	frame := bytes.NewBuffer(head) // the buffer grows with the bytes received, not with the size that the sender claims
	if _, err := io.CopyN(frame, r, int64(size)); err != nil {
		return nil, err
	}
	if err := g.validateEncrypted(frame.Bytes()[gossipFrameHeaderSize:], head, checkGossipStreamMessage); err != nil {
		return nil, err
	}
	return frame.Bytes(), nil
}

type validatedGossipStream struct {
	net.Conn
	guard     *gossipValidator
	validated []byte // validated bytes that have not been read yet
	err       error
}

func (s *validatedGossipStream) Read(b []byte) (int, error) {
	if len(s.validated) == 0 && s.err == nil {
		s.validated, s.err = s.guard.readFrame(s.Conn)
	}
	n := copy(b, s.validated)
	s.validated = s.validated[n:]
	return n, s.err
}
