package drbd

import (
	"encoding/binary"
	"errors"
	"slices"

	"golang.org/x/sys/unix"
)

// restrictPortToRoot lets only root reach the port at which DRBD listens. The secret does not stop a user who is on both nodes
// from joining the two DRBDs, and sitting between them. In the words of nft, which need not be installed:
//
//	table ip RESOURCE { chain output { type filter hook output priority 0; ip daddr 127.0.0.1 tcp dport OWN meta skuid != 0 drop; }; }
func (s deviceSlot) restrictPortToRoot() error {
	const (
		chain         = "output"
		addressOffset = 16 // byte offset of the destination address in the IPv4 header
		portOffset    = 2  // byte offset of the destination port in the TCP header
		verdictDrop   = 0
	)
	table := stringAttribute(unix.NFTA_TABLE_NAME, s.resourceName()) // chains and rules use the same attribute number for their table's name
	return sendNftablesBatch(
		nftablesMessage(unix.NFT_MSG_NEWTABLE, table),
		nftablesMessage(unix.NFT_MSG_NEWCHAIN, table, stringAttribute(unix.NFTA_CHAIN_NAME, chain), stringAttribute(unix.NFTA_CHAIN_TYPE, "filter"),
			nestedAttribute(unix.NFTA_CHAIN_HOOK, bigEndianAttribute(unix.NFTA_HOOK_HOOKNUM, unix.NF_INET_LOCAL_OUT), bigEndianAttribute(unix.NFTA_HOOK_PRIORITY, 0))),
		nftablesMessage(unix.NFT_MSG_DELRULE, table, stringAttribute(unix.NFTA_RULE_CHAIN, chain)),
		nftablesMessage(unix.NFT_MSG_NEWRULE, table, stringAttribute(unix.NFTA_RULE_CHAIN, chain), nestedAttribute(unix.NFTA_RULE_EXPRESSIONS,
			nftMatchHeader(unix.NFT_PAYLOAD_NETWORK_HEADER, addressOffset, loopback.AsSlice()),
			nftMatchMeta(unix.NFT_META_L4PROTO, unix.NFT_CMP_EQ, []byte{unix.IPPROTO_TCP}),
			nftMatchHeader(unix.NFT_PAYLOAD_TRANSPORT_HEADER, portOffset, binary.BigEndian.AppendUint16(nil, s.listenAddr().Port())),
			nftMatchMeta(unix.NFT_META_SKUID, unix.NFT_CMP_NEQ, nativeEndian.AppendUint32(nil, 0)),
			nftExpression("immediate", bigEndianAttribute(unix.NFTA_IMMEDIATE_DREG, unix.NFT_REG_VERDICT),
				nestedAttribute(unix.NFTA_IMMEDIATE_DATA, nestedAttribute(unix.NFTA_DATA_VERDICT, bigEndianAttribute(unix.NFTA_VERDICT_CODE, verdictDrop)))))))
}

func (s deviceSlot) removePortRestriction() error {
	return sendNftablesBatch(nftablesMessage(unix.NFT_MSG_DELTABLE, stringAttribute(unix.NFTA_TABLE_NAME, s.resourceName())))
}

func sendNftablesBatch(messages ...[]byte) error {
	subsystem := []byte{unix.AF_UNSPEC, unix.NFNETLINK_V0, 0, unix.NFNL_SUBSYS_NFTABLES}
	batch := slices.Concat(netlinkMessage(unix.NFNL_MSG_BATCH_BEGIN, 0, subsystem), slices.Concat(messages...), netlinkMessage(unix.NFNL_MSG_BATCH_END, 0, subsystem))
	if _, err := netlinkRoundTrip(unix.NETLINK_NETFILTER, batch); !errors.Is(err, unix.EAGAIN) {
		return err
	}
	return nil
}

func nftablesMessage(kind uint16, parts ...[]byte) []byte {
	return netlinkMessage(unix.NFNL_SUBSYS_NFTABLES<<8|kind, unix.NLM_F_CREATE, []byte{unix.NFPROTO_IPV4, unix.NFNETLINK_V0, 0, 0}, slices.Concat(parts...))
}

func nftMatchHeader(base, offset uint32, value []byte) []byte {
	load := nftExpression("payload", bigEndianAttribute(unix.NFTA_PAYLOAD_DREG, unix.NFT_REG_1), bigEndianAttribute(unix.NFTA_PAYLOAD_BASE, base),
		bigEndianAttribute(unix.NFTA_PAYLOAD_OFFSET, offset), bigEndianAttribute(unix.NFTA_PAYLOAD_LEN, uint32(len(value))))
	return append(load, nftCompare(unix.NFT_CMP_EQ, value)...)
}

func nftMatchMeta(key, operator uint32, value []byte) []byte {
	load := nftExpression("meta", bigEndianAttribute(unix.NFTA_META_DREG, unix.NFT_REG_1), bigEndianAttribute(unix.NFTA_META_KEY, key))
	return append(load, nftCompare(operator, value)...)
}

func nftCompare(operator uint32, value []byte) []byte {
	return nftExpression("cmp", bigEndianAttribute(unix.NFTA_CMP_SREG, unix.NFT_REG_1), bigEndianAttribute(unix.NFTA_CMP_OP, operator),
		nestedAttribute(unix.NFTA_CMP_DATA, netlinkAttribute(unix.NFTA_DATA_VALUE, value)))
}

func nftExpression(name string, parts ...[]byte) []byte {
	return nestedAttribute(unix.NFTA_LIST_ELEM, stringAttribute(unix.NFTA_EXPR_NAME, name), nestedAttribute(unix.NFTA_EXPR_DATA, parts...))
}

func bigEndianAttribute(kind uint16, value uint32) []byte {
	return netlinkAttribute(kind, binary.BigEndian.AppendUint32(nil, value))
}
