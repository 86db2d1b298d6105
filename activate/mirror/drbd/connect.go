package drbd

import (
	"context"
	"crypto/sha256"
	"fmt"
	"math"
	"strconv"
)

// Constants from linux/drbd_genl.h. The connect request is sent by generic netlink, because drbdsetup takes the secret only as a command-line
// argument, which every user can read.
const (
	commandConnect = 10
	codeNoError    = 101

	attrContext   = 2
	attrResource  = 2
	attrLocalAddr = 3
	attrPeerAddr  = 4

	attrNet           = 5
	attrSecret        = 1
	attrHMAC          = 2
	attrChecksums     = 5
	attrProtocol      = 6
	attrConnectPause  = 7  // the pause between connection attempts, in seconds
	attrPingInterval  = 9  // the interval between DRBD's pings, in seconds
	attrPingTimeout   = 10 // the timeout of a DRBD ping, in tenths of a second
	attrBuffers       = 14 // DRBD's max-buffers, in pages; half of them limit how much a resynchronisation checks per tenth of a second
	attrDiscardMyData = 25
	attrSocketCheck   = 34 // DRBD's socket-check-timeout, in tenths of a second

	protocolC = 3
)

// connectToPeer tells DRBD to connect to its peer through the relay. The split-brain policies keep their default, which is to disconnect. DRBD refuses a
// peer with different hash algorithms, so no release may change them.
func (s deviceSlot) connectToPeer(ctx context.Context, secret string, follows bool) error {
	secret = fmt.Sprintf("%.24x", sha256.Sum256([]byte("drbd "+secret))) // DRBD accepts a secret of at most 63 bytes
	if usesFakeDRBD() {
		return runDrbdsetup(ctx, "connect", s.minorNumber(), secret, strconv.FormatBool(follows))
	}
	_ = s.restrictPortToRoot() // ignore the error; without nftables, only the shared secret protects DRBD's port
	var discard byte
	if follows {
		discard = 1
	}
	family, err := findNetlinkFamily("drbd")
	if err != nil {
		return fmt.Errorf("find DRBD in the kernel: %w", err)
	}
	noMinor := nativeEndian.AppendUint32(nativeEndian.AppendUint32(nil, math.MaxUint32), 0)
	answer, err := genericNetlinkRequest(family, commandConnect, noMinor,
		nestedAttribute(attrContext, stringAttribute(attrResource, s.resourceName()), sockaddrAttribute(attrLocalAddr, s.listenAddr()), sockaddrAttribute(attrPeerAddr, s.relayAddr())),
		nestedAttribute(attrNet, uint32Attribute(attrProtocol, protocolC), stringAttribute(attrSecret, secret), stringAttribute(attrHMAC, "sha256"),
			stringAttribute(attrChecksums, "md5"), // checksums avoid sending equal blocks, such as unused ones; under emulation, SHA-1 takes six times as long as MD5
			uint32Attribute(attrPingInterval, 1), uint32Attribute(attrPingTimeout, 40), uint32Attribute(attrConnectPause, 1), uint32Attribute(attrSocketCheck, 1),
			uint32Attribute(attrBuffers, 16384), netlinkAttribute(attrDiscardMyData, []byte{discard})))
	if err != nil {
		return fmt.Errorf("connect %s: %w", s.resourceName(), err)
	}
	// Codes below codeNoError are results of a state change, and only the positive ones mean success.
	if code := int32(nativeEndian.Uint32(answer[4:])); code <= 0 || code > codeNoError {
		return fmt.Errorf("connect %s: DRBD refuses with code %d (see dmesg for details)", s.resourceName(), code)
	}
	return nil
}
