package sockhook

import (
	"bytes"
	"fmt"
	"os"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/btf"
	"github.com/cilium/ebpf/link"
	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/linux/feature"
)

const (
	maxRules    = 1 << 18
	maxFlows    = 1 << 14
	programName = "isonomia_net"
)

type bpfState struct {
	rules              *ebpf.Map
	socketStorage      *ebpf.Map
	requestedEndpoints *ebpf.Map // for each redirected UDP flow, the endpoint that the program asked for
	replies            *ebpf.Map // for each flow of a UDP socket with restricted access, the time until which the peer may send, or flowStartedByPeer

	namespace uint64 // the cookie of this process's network namespace
	v6Only    bool   // the machine's default for IPV6_V6ONLY
}

type bpfHook struct {
	typ   ebpf.ProgramType
	at    ebpf.AttachType
	write func(*bpfBuilder)
}

// commonHooks are attached in this order, so that a running service never sees a redirect without the hooks that hide it.
var commonHooks = []bpfHook{
	{ebpf.CGroupSKB, ebpf.AttachCGroupInetEgress, tagPacketWithSystem},
	{ebpf.CGroupSockAddr, ebpf.AttachCgroupInet4GetPeername, ip4.buildGetpeernameHook},
	{ebpf.CGroupSockAddr, ebpf.AttachCgroupInet6GetPeername, ip6.buildGetpeernameHook},
	{ebpf.CGroupSockAddr, ebpf.AttachCgroupInet4GetSockname, ip4.buildGetsocknameHook},
	{ebpf.CGroupSockAddr, ebpf.AttachCgroupInet6GetSockname, ip6.buildGetsocknameHook},
	{ebpf.CGroupSockAddr, ebpf.AttachCGroupUDP4Recvmsg, ip4.showOriginalAddress},
	{ebpf.CGroupSockAddr, ebpf.AttachCGroupUDP6Recvmsg, ip6.showOriginalAddress},
	{ebpf.CGroupSockAddr, ebpf.AttachCGroupInet4Connect, ip4.buildConnectHook},
	{ebpf.CGroupSockAddr, ebpf.AttachCGroupInet6Connect, ip6.buildConnectHook},
	{ebpf.CGroupSockAddr, ebpf.AttachCGroupUDP4Sendmsg, ip4.buildSendmsgHook},
	{ebpf.CGroupSockAddr, ebpf.AttachCGroupUDP6Sendmsg, ip6.buildSendmsgHook},
	{ebpf.CGroupSKB, ebpf.AttachCGroupInetIngress, filterIncomingPacket},
}

// ip6Hook slows down every setsockopt call, so it is attached only once an IPv6 address is redirected.
var ip6Hook = bpfHook{ebpf.CGroupSockopt, ebpf.AttachCGroupSetsockopt, recordV6Only}

// proxyHook is attached only to the cgroup proxyCgroupName, in which the keeper (process supervisor) and the node's proxy run.
var proxyHook = bpfHook{ebpf.CGroupSockopt, ebpf.AttachCGroupSetsockopt, recordNodeTag}

const proxyCgroupName = "keeper" // a subdirectory of the first of Hooks.groups

// Try returns an error if the hooks cannot work on this machine. It attaches them to an empty control group, which the caller must then remove.
func Try(group *os.File) error { return feature.WithBPF(func() error { return attachAllHooks(group) }) }

func attachAllHooks(group *os.File) error {
	k, err := openBPFMaps(1, nil)
	if err != nil {
		return err
	}
	defer k.close()
	return k.attachHooks([]string{group.Name()}, append([]bpfHook{ip6Hook, proxyHook}, commonHooks...)...)
}

// mapsByName returns the BPF maps by the names under which this process inherits them in an upgrade. A changed layout needs a new name.
func (k *bpfState) mapsByName() map[string]**ebpf.Map {
	return map[string]**ebpf.Map{"isonomia_rules": &k.rules, "isonomia_notes": &k.socketStorage, "isonomia_named": &k.requestedEndpoints, "isonomia_reply": &k.replies}
}

// openBPFMaps adopts the inherited BPF maps, and creates the others with at most the given number of entries.
func openBPFMaps(entries uint32, inherited map[string]int) (_ *bpfState, err error) {
	k := &bpfState{}
	if k.namespace, err = netNamespaceCookie(); err != nil {
		return nil, fmt.Errorf("identify the network namespace, which needs Linux 5.14: %w", err)
	}
	setting, _ := os.ReadFile("/proc/sys/net/ipv6/bindv6only") // the file is missing if the kernel has no IPv6
	k.v6Only = bytes.HasPrefix(setting, []byte("1"))
	word := &btf.Int{Name: "int", Size: 4, Encoding: btf.Signed}
	specs := map[**ebpf.Map]ebpf.MapSpec{
		&k.rules:              {Type: ebpf.Hash, KeySize: keySize, ValueSize: valueSize, MaxEntries: entries, Flags: unix.BPF_F_NO_PREALLOC},
		&k.requestedEndpoints: {Type: ebpf.LRUHash, KeySize: flowKeySize, ValueSize: keySize, MaxEntries: min(entries, maxFlows)},
		&k.replies:            {Type: ebpf.LRUHash, KeySize: flowKeySize, ValueSize: 8, MaxEntries: min(entries, maxFlows)},
		&k.socketStorage: {Type: ebpf.SkStorage, KeySize: 4, ValueSize: socketStorageSize, Flags: unix.BPF_F_NO_PREALLOC,
			Key: word, Value: &btf.Array{Index: word, Type: word, Nelems: socketStorageSize / 4}},
	}
	for name, m := range k.mapsByName() {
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

func netNamespaceCookie() (uint64, error) {
	fd, err := unix.Socket(unix.AF_INET, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	defer unix.Close(fd)
	return unix.GetsockoptUint64(fd, unix.SOL_SOCKET, unix.SO_NETNS_COOKIE)
}

func (k *bpfState) close() {
	for _, m := range k.mapsByName() {
		(*m).Close()
	}
}

// attachHooks attaches hooks to control groups, for as long as the groups exist. It uses no BPF link, which would end when this process is killed,
// and so open the ports of the surviving services.
func (k *bpfState) attachHooks(groups []string, hooks ...bpfHook) error {
	for _, h := range hooks {
		p, err := ebpf.NewProgram(&ebpf.ProgramSpec{Name: programName, Type: h.typ, AttachType: h.at, License: "GPL", Instructions: k.assemble(h.write)})
		for i := 0; err == nil && i < len(groups); i++ {
			err = attachOrReplace(groups[i], h.at, p)
		}
		p.Close()
		if err != nil {
			return fmt.Errorf("attach BPF at %s: %w", h.at, err)
		}
	}
	return nil
}

// attachOrReplace attaches a BPF program to a control group, and atomically replaces Isonomia's earlier program there, if there is one.
func attachOrReplace(dir string, at ebpf.AttachType, p *ebpf.Program) error {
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
