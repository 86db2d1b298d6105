package drbd

import (
	"encoding/binary"
	"errors"
	"slices"

	"golang.org/x/sys/unix"
)

// closePort lets only root reach the port at which DRBD listens. The secret does not stop a user who is on both nodes
// from joining the two DRBDs, and sitting between them. In the words of nft, which need not be installed:
//
//	table ip RESOURCE { chain output { type filter hook output priority 0; ip daddr 127.0.0.1 tcp dport OWN meta skuid != 0 drop; }; }
func (s slot) closePort() error {
	const (
		chain         = "output"
		addressOffset = 16 // of the destination, in the header of IPv4
		portOffset    = 2  // and of TCP
		verdictDrop   = 0
	)
	table := text(unix.NFTA_TABLE_NAME, s.resource()) // chains and rules name their table by the same attribute
	return changeFilter(
		filterMessage(unix.NFT_MSG_NEWTABLE, table),
		filterMessage(unix.NFT_MSG_NEWCHAIN, table, text(unix.NFTA_CHAIN_NAME, chain), text(unix.NFTA_CHAIN_TYPE, "filter"),
			nested(unix.NFTA_CHAIN_HOOK, bigEndian(unix.NFTA_HOOK_HOOKNUM, unix.NF_INET_LOCAL_OUT), bigEndian(unix.NFTA_HOOK_PRIORITY, 0))),
		filterMessage(unix.NFT_MSG_DELRULE, table, text(unix.NFTA_RULE_CHAIN, chain)),
		filterMessage(unix.NFT_MSG_NEWRULE, table, text(unix.NFTA_RULE_CHAIN, chain), nested(unix.NFTA_RULE_EXPRESSIONS,
			matchHeader(unix.NFT_PAYLOAD_NETWORK_HEADER, addressOffset, loopback.AsSlice()),
			matchMeta(unix.NFT_META_L4PROTO, unix.NFT_CMP_EQ, []byte{unix.IPPROTO_TCP}),
			matchHeader(unix.NFT_PAYLOAD_TRANSPORT_HEADER, portOffset, binary.BigEndian.AppendUint16(nil, s.own().Port())),
			matchMeta(unix.NFT_META_SKUID, unix.NFT_CMP_NEQ, native.AppendUint32(nil, 0)),
			expression("immediate", bigEndian(unix.NFTA_IMMEDIATE_DREG, unix.NFT_REG_VERDICT),
				nested(unix.NFTA_IMMEDIATE_DATA, nested(unix.NFTA_DATA_VERDICT, bigEndian(unix.NFTA_VERDICT_CODE, verdictDrop)))))))
}

func (s slot) openPort() error {
	return changeFilter(filterMessage(unix.NFT_MSG_DELTABLE, text(unix.NFTA_TABLE_NAME, s.resource())))
}

// changeFilter sends one transaction to nftables, which answers only to refuse.
func changeFilter(messages ...[]byte) error {
	subsystem := []byte{unix.AF_UNSPEC, unix.NFNETLINK_V0, 0, unix.NFNL_SUBSYS_NFTABLES}
	batch := slices.Concat(message(unix.NFNL_MSG_BATCH_BEGIN, 0, subsystem), slices.Concat(messages...), message(unix.NFNL_MSG_BATCH_END, 0, subsystem))
	if _, err := exchange(unix.NETLINK_NETFILTER, batch); !errors.Is(err, unix.EAGAIN) {
		return err
	}
	return nil
}

func filterMessage(kind uint16, parts ...[]byte) []byte {
	return message(unix.NFNL_SUBSYS_NFTABLES<<8|kind, unix.NLM_F_CREATE, []byte{unix.NFPROTO_IPV4, unix.NFNETLINK_V0, 0, 0}, slices.Concat(parts...))
}

func matchHeader(base, offset uint32, value []byte) []byte {
	load := expression("payload", bigEndian(unix.NFTA_PAYLOAD_DREG, unix.NFT_REG_1), bigEndian(unix.NFTA_PAYLOAD_BASE, base),
		bigEndian(unix.NFTA_PAYLOAD_OFFSET, offset), bigEndian(unix.NFTA_PAYLOAD_LEN, uint32(len(value))))
	return append(load, compare(unix.NFT_CMP_EQ, value)...)
}

func matchMeta(key, operator uint32, value []byte) []byte {
	load := expression("meta", bigEndian(unix.NFTA_META_DREG, unix.NFT_REG_1), bigEndian(unix.NFTA_META_KEY, key))
	return append(load, compare(operator, value)...)
}

func compare(operator uint32, value []byte) []byte {
	return expression("cmp", bigEndian(unix.NFTA_CMP_SREG, unix.NFT_REG_1), bigEndian(unix.NFTA_CMP_OP, operator),
		nested(unix.NFTA_CMP_DATA, attribute(unix.NFTA_DATA_VALUE, value)))
}

func expression(name string, parts ...[]byte) []byte {
	return nested(unix.NFTA_LIST_ELEM, text(unix.NFTA_EXPR_NAME, name), nested(unix.NFTA_EXPR_DATA, parts...))
}

func bigEndian(kind uint16, value uint32) []byte {
	return attribute(kind, binary.BigEndian.AppendUint32(nil, value))
}
