package sockhook

import (
	"encoding/binary"
	"hash/crc32"
	"net/netip"
	"slices"

	"github.com/cilium/ebpf/asm"
	"golang.org/x/sys/unix"
)

// A replicated database image runs in the node's network, so no gateway applies the rules of container networks to it. This file has the kernel do so.

// serviceTag returns the number that stands for a service in the BPF rules.
func serviceTag(fullName string) systemStamp {
	return systemStamp(crc32.ChecksumIEEE([]byte(fullName)))
}

// addServiceRules adds the rules by which the kernel knows an image's service and its own ports. self is the key of the start's control group.
func (st Start) addServiceRules(all ruleSet, self ruleKey) {
	if !st.CloseAll {
		return
	}
	self.Kind = ruleKindCgroupService
	all[self] = ruleValue{Action: actionAllow, Stamp: serviceTag(st.Name)}
	for _, port := range slices.Concat(st.Open, st.Closed) {
		all[ruleKey{Kind: ruleKindOwnPort, Port: portBytes(port), Stamp: serviceTag(st.Name)}] = ruleValue{Action: actionAllow}
	}
}

// addImageServerRules adds, for each image server, the services that it may and may not connect to. A rule without an address marks it as internal.
func (t Table) addImageServerRules(all ruleSet) {
	for _, name := range t.ImageServers {
		add := func(at netip.AddrPort, apart []string) {
			k, v := destinationKey(at), ruleValue{Action: actionAllow}
			if k.Kind, k.Stamp = ruleKindServiceDestination, serviceTag(name); slices.Contains(apart, name) {
				v.Action = actionDeny
			}
			all[k] = v
		}
		for _, c := range t.Closed {
			hosts := append(slices.Clone(t.Hosts[t.Node]), netip.AddrFrom4([4]byte{127, 0, 0, 1}), netip.IPv6Loopback())
			if host, err := netip.ParseAddr(c.Host); err == nil {
				hosts = append(hosts, host)
			}
			for _, host := range hosts {
				add(netip.AddrPortFrom(host, uint16(c.Port)), c.Apart)
			}
		}
		for _, r := range t.Redirects {
			add(r.From, r.Apart)
		}
		if slices.Contains(t.Internal, name) {
			all[ruleKey{Kind: ruleKindServiceDestination, Stamp: serviceTag(name)}] = ruleValue{Action: actionDeny}
		}
	}
}

// rejectOutsideNetworks emits code that rejects the call if an image server's networks do not include the requested address.
func (p *bpfBuilder) rejectOutsideNetworks() {
	const tagReg, ruled, inside = targetRuleReg, "networks decide", "inside networks"
	lookUp := func(kind ruleKind) {
		p.emit(asm.StoreMem(stackReg, stackRuleKeyOffset+keyStampOffset, tagReg, asm.Word))
		p.emitRuleLookup(kind)
	}
	p.emit(asm.FnGetCurrentCgroupId.Call())
	p.emitZeroRuleKey(stackReg, stackRuleKeyOffset)
	p.emit(asm.StoreMem(stackReg, stackRuleKeyOffset, asm.R0, asm.DWord))
	p.emitRuleLookup(ruleKindCgroupService)
	p.emit(asm.JEq.Imm(asm.R0, 0, inside), asm.LoadMem(tagReg, asm.R0, valueStampOffset, asm.Word))

	p.copyWords(stackReg, stackRuleKeyOffset, stackReg, stackRequestedOffset, keySize)
	lookUp(ruleKindServiceDestination)
	p.emit(asm.JNE.Imm(asm.R0, 0, ruled))
	p.storeConst(stackReg, stackRuleKeyOffset+keyPortOffset, 0, asm.Half)
	lookUp(ruleKindServiceDestination)
	p.emit(asm.JNE.Imm(asm.R0, 0, ruled))
	p.emitZeroRuleKey(stackReg, stackRuleKeyOffset)
	lookUp(ruleKindServiceDestination)
	p.emit(asm.JEq.Imm(asm.R0, 0, inside))

	// The server is internal. On the loopback device it may still reach its own port, and send datagrams to anything but a name server, because
	// PostgreSQL before version 15 collects its statistics that way.
	p.jumpIf(stackReg, stackRequestedOffset+keyIP4Offset-4, asm.Word, asm.JNE, ipv4MappedPrefix, labelReject)
	p.jumpIf(stackReg, stackRequestedOffset+keyIP4Offset, asm.Byte, asm.JNE, unix.IN_LOOPBACKNET, labelReject)
	p.copyField(stackReg, stackRuleKeyOffset+keyPortOffset, stackReg, stackRequestedOffset+keyPortOffset, asm.Half)
	lookUp(ruleKindOwnPort)
	p.emit(asm.JNE.Imm(asm.R0, 0, inside), asm.LoadMem(asm.R2, ctxReg, sockAddrSocketOffset, asm.DWord))
	p.jumpIf(asm.R2, sockType, asm.Word, asm.JNE, unix.SOCK_DGRAM, labelReject)
	dnsPort := portBytes(dockerNameServer.Port())
	p.jumpIf(stackReg, stackRequestedOffset+keyPortOffset, asm.Half, asm.JEq, int32(binary.NativeEndian.Uint16(dnsPort[:])), labelReject)
	p.emit(asm.Ja.Label(inside))

	p.emitLabel(ruled)
	p.jumpIfAction(asm.R0, asm.JEq, actionDeny, labelReject)
	p.emitLabel(inside)
}
