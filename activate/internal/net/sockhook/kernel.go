package sockhook

import (
	"bytes"
	"fmt"
	"os"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/btf"
	"github.com/cilium/ebpf/link"
	"golang.org/x/sys/unix"
)

const (
	maxRules    = 1 << 18
	maxFlows    = 1 << 14
	programName = "isonomia_net"
)

// kernel is the BPF maps, and what the programs need to know of the machine.
type kernel struct {
	rules   *ebpf.Map
	notes   *ebpf.Map // by socket
	asked   *ebpf.Map // by redirected flow of datagrams: the endpoint that the program named
	replies *ebpf.Map // by flow of a closed UDP socket: until when the peer may send, or peerBegan

	namespace uint64 // the cookie of the keeper's network namespace
	v6Only    bool   // the default of IPV6_V6ONLY
}

type hook struct {
	typ   ebpf.ProgramType
	at    ebpf.AttachType
	write func(*program)
}

// commonHooks are in an order in which a running service never sees half a redirect.
var commonHooks = []hook{
	{ebpf.CGroupSKB, ebpf.AttachCGroupInetEgress, stampPacket},
	{ebpf.CGroupSockAddr, ebpf.AttachCgroupInet4GetPeername, ip4.peerName},
	{ebpf.CGroupSockAddr, ebpf.AttachCgroupInet6GetPeername, ip6.peerName},
	{ebpf.CGroupSockAddr, ebpf.AttachCgroupInet4GetSockname, ip4.ownName},
	{ebpf.CGroupSockAddr, ebpf.AttachCgroupInet6GetSockname, ip6.ownName},
	{ebpf.CGroupSockAddr, ebpf.AttachCGroupUDP4Recvmsg, ip4.restore},
	{ebpf.CGroupSockAddr, ebpf.AttachCGroupUDP6Recvmsg, ip6.restore},
	{ebpf.CGroupSockAddr, ebpf.AttachCGroupInet4Connect, ip4.connect},
	{ebpf.CGroupSockAddr, ebpf.AttachCGroupInet6Connect, ip6.connect},
	{ebpf.CGroupSockAddr, ebpf.AttachCGroupUDP4Sendmsg, ip4.send},
	{ebpf.CGroupSockAddr, ebpf.AttachCGroupUDP6Sendmsg, ip6.send},
	{ebpf.CGroupSKB, ebpf.AttachCGroupInetIngress, filter},
}

// ip6Hook slows every setsockopt, so it waits for the first redirect of an IPv6 address.
var ip6Hook = hook{ebpf.CGroupSockopt, ebpf.AttachCGroupSetsockopt, watchV6Only}

// proxyHook is only on proxyGroup, where the keeper and its proxy run.
var proxyHook = hook{ebpf.CGroupSockopt, ebpf.AttachCGroupSetsockopt, noteTag}

const proxyGroup = "keeper" // in the first of the groups

// Try returns why the hooks would not work. It attaches them to an empty control group, which the caller then removes.
func Try(group *os.File) error {
	k, err := openKernel(1, nil)
	if err != nil {
		return err
	}
	defer k.close()
	return k.attach([]string{group.Name()}, append([]hook{ip6Hook, proxyHook}, commonHooks...)...)
}

// maps returns the maps by the names under which they are inherited. A map whose layout changes needs a new name.
func (k *kernel) maps() map[string]**ebpf.Map {
	return map[string]**ebpf.Map{"isonomia_rules": &k.rules, "isonomia_notes": &k.notes, "isonomia_named": &k.asked, "isonomia_reply": &k.replies}
}

// openKernel makes the maps that are not inherited, with at most that many entries each.
func openKernel(entries uint32, inherited map[string]int) (_ *kernel, err error) {
	k := &kernel{}
	if k.namespace, err = namespaceCookie(); err != nil {
		return nil, fmt.Errorf("identify the network namespace, which needs Linux 5.14: %w", err)
	}
	setting, _ := os.ReadFile("/proc/sys/net/ipv6/bindv6only") // missing without IPv6
	k.v6Only = bytes.HasPrefix(setting, []byte("1"))
	word := &btf.Int{Name: "int", Size: 4, Encoding: btf.Signed}
	specs := map[**ebpf.Map]ebpf.MapSpec{
		&k.rules:   {Type: ebpf.Hash, KeySize: keySize, ValueSize: valueSize, MaxEntries: entries, Flags: unix.BPF_F_NO_PREALLOC},
		&k.asked:   {Type: ebpf.LRUHash, KeySize: flowSize, ValueSize: keySize, MaxEntries: min(entries, maxFlows)},
		&k.replies: {Type: ebpf.LRUHash, KeySize: flowSize, ValueSize: 8, MaxEntries: min(entries, maxFlows)},
		&k.notes: {Type: ebpf.SkStorage, KeySize: 4, ValueSize: noteSize, Flags: unix.BPF_F_NO_PREALLOC,
			Key: word, Value: &btf.Array{Index: word, Type: word, Nelems: noteSize / 4}},
	}
	for name, m := range k.maps() {
		spec := specs[m]
		if spec.Name = name; inherited[name] > 0 {
			*m, err = ebpf.NewMapFromFD(inherited[name])
		} else {
			*m, err = ebpf.NewMap(&spec)
		}
		if err != nil {
			k.close()
			return nil, fmt.Errorf("open BPF map %s: %w", name, err)
		}
	}
	return k, nil
}

func namespaceCookie() (uint64, error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	defer unix.Close(fd)
	return unix.GetsockoptUint64(fd, unix.SOL_SOCKET, unix.SO_NETNS_COOKIE)
}

func (k *kernel) close() {
	for _, m := range k.maps() {
		(*m).Close()
	}
}

// attach attaches hooks to control groups, for as long as those exist. A BPF link would end with a killed keeper, and open the
// ports of the processes that survive it.
func (k *kernel) attach(groups []string, hooks ...hook) error {
	for _, h := range hooks {
		p, err := ebpf.NewProgram(&ebpf.ProgramSpec{Name: programName, Type: h.typ, AttachType: h.at, License: "GPL", Instructions: k.assemble(h.write)})
		for i := 0; err == nil && i < len(groups); i++ {
			err = replace(groups[i], h.at, p)
		}
		p.Close()
		if err != nil {
			return fmt.Errorf("attach BPF at %s: %w", h.at, err)
		}
	}
	return nil
}

// replace attaches a program, in the place of an earlier keeper's if there is one.
func replace(dir string, at ebpf.AttachType, p *ebpf.Program) error {
	group, err := os.Open(dir)
	if err != nil {
		return err
	}
	defer group.Close()
	how := link.RawAttachProgramOptions{Target: int(group.Fd()), Program: p, Attach: at, Flags: unix.BPF_F_ALLOW_MULTI}
	attached, err := link.QueryPrograms(link.QueryOptions{Target: how.Target, Attach: at})
	if err != nil {
		return err
	}
	for _, a := range attached.Programs {
		old, err := ebpf.NewProgramFromID(a.ID)
		if err != nil {
			return err
		}
		defer old.Close()
		if info, err := old.Info(); err == nil && info.Name == programName {
			how.Anchor = link.ReplaceProgram(old)
		}
	}
	return link.RawAttachProgram(how)
}
