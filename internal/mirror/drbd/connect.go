package drbd

import (
	"context"
	"crypto/sha256"
	"fmt"
	"math"
	"strconv"
)

// drbdsetup takes the secret only as an argument, which every user can read. So this one request goes to the kernel by
// generic netlink. The numbers are those of linux/drbd_genl.h.
const (
	commandConnect = 10
	codeNoError    = 101

	attrContext  = 2
	attrResource = 2
	attrOwn      = 3
	attrPeer     = 4

	attrNet           = 5
	attrSecret        = 1
	attrHMAC          = 2
	attrChecksums     = 5
	attrProtocol      = 6
	attrConnectPause  = 7  // seconds
	attrPingInterval  = 9  // seconds
	attrPingTimeout   = 10 // tenths of a second
	attrBuffers       = 14 // pages; half of them bound what a resynchronisation checks in a tenth of a second
	attrDiscardMyData = 25
	attrSocketCheck   = 34 // tenths of a second

	protocolC = 3
)

// connect leaves the policies for a split brain at their default, which is to disconnect. DRBD refuses a peer with other
// algorithms, so no release may change them.
func (s slot) connect(ctx context.Context, secret string, follows bool) error {
	secret = fmt.Sprintf("%.24x", sha256.Sum256([]byte("drbd "+secret))) // DRBD takes 63 bytes
	if isFake() {
		return drbdsetup(ctx, "connect", s.minor(), secret, strconv.FormatBool(follows))
	}
	_ = s.closePort() // on a kernel without nftables, the secret must do
	var discard byte
	if follows {
		discard = 1
	}
	family, err := findFamily("drbd")
	if err != nil {
		return fmt.Errorf("find DRBD in the kernel: %w", err)
	}
	noMinor := native.AppendUint32(native.AppendUint32(nil, math.MaxUint32), 0)
	answer, err := request(family, commandConnect, noMinor,
		nested(attrContext, text(attrResource, s.resource()), address(attrOwn, s.own()), address(attrPeer, s.relay())),
		nested(attrNet, number(attrProtocol, protocolC), text(attrSecret, secret), text(attrHMAC, "sha256"),
			text(attrChecksums, "md5"), // equal blocks, such as unused ones, are not sent. Under emulation, SHA-1 takes six times as long
			number(attrPingInterval, 1), number(attrPingTimeout, 40), number(attrConnectPause, 1), number(attrSocketCheck, 1),
			number(attrBuffers, 16384), attribute(attrDiscardMyData, []byte{discard})))
	if err != nil {
		return fmt.Errorf("connect %s: %w", s.resource(), err)
	}
	// Below codeNoError are the results of a change of state, of which the positive ones are good.
	if code := int32(native.Uint32(answer[4:])); code <= 0 || code > codeNoError {
		return fmt.Errorf("connect %s: DRBD refuses with code %d (see dmesg for details)", s.resource(), code)
	}
	return nil
}
