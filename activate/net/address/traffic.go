package address

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"sync"

	"github.com/cilium/ebpf"
	"github.com/cilium/ebpf/asm"
	"github.com/cilium/ebpf/link"
	"golang.org/x/sys/unix"

	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/linux/feature"
)

// Traffic is what the ended connections of an address carried. It counts bytes as their clients sent and received them, without
// headers and retransmissions.
type Traffic struct {
	Connections uint64 `json:"connections"`
	Received    uint64 `json:"received"` // from clients
	Sent        uint64 `json:"sent"`     // to clients, as far as they have acknowledged it
}

// traffic counts with a BPF program that the kernel runs when a TCP connection changes its state. It sees all
// connections that the processes of a control group accept, including those that the keeper relays.
type traffic struct {
	mu     sync.Mutex // guards what follows
	group  string     // directory of the group; "": nothing is counted
	ended  *ebpf.Map  // by port: Traffic; nil until there is an address
	halves *ebpf.Map  // by socket in FIN_WAIT2: the bytes that it had received by then
	ports  *ebpf.Map  // by portInNamespace: the port under which its connections are counted, or 0 for none
	link   link.Link
	err    error              // why the kernel counts nothing
	own    map[uint16]Traffic // by port: what an earlier process counted, and what the kernel does not see

	saving sync.Mutex // guards saved; held while the file is written
	saved  map[uint16]Traffic
}

// Count enables the counting of traffic. group is the directory of a cgroup v2 that contains this process and all starts.
func (t *Table) Count(group string) {
	t.traffic.mu.Lock()
	defer t.traffic.mu.Unlock()
	t.traffic.group = group
}

// Offsets in struct bpf_sock_ops, its events, and states of TCP.
const (
	opsEvent, opsFrom, opsTo, opsPort = 0, 4, 8, 68
	opsNext, opsConfirmed             = 104, 108 // snd_nxt and snd_una
	opsRemote, opsLocal               = 24, 28
	opsReceived, opsSent              = 168, 176

	eventAccepted, eventState, tellStates = 5, 10, 4

	finWait2, closed, closeWait, lastAck, closing = 5, 7, 8, 9, 11
)

// countEnded returns a program that adds up a connection's bytes when it closes. It subtracts the byte that the kernel counts for a FIN.
// Without ports, all sockets count as the machine's.
func countEnded(ended, halves, ports *ebpf.Map) asm.Instructions {
	lookup := func(m *ebpf.Map, key int32) asm.Instructions {
		return asm.Instructions{asm.LoadMapPtr(asm.R1, m.FD()), asm.Mov.Reg(asm.R2, asm.R10), asm.Add.Imm(asm.R2, key), asm.FnMapLookupElem.Call()}
	}
	socket := asm.Instructions{asm.Mov.Reg(asm.R1, asm.R6), asm.FnGetSocketCookie.Call(), asm.StoreMem(asm.R10, -16, asm.R0, asm.DWord)}
	code := asm.Instructions{
		asm.Mov.Reg(asm.R6, asm.R1),
		asm.LoadMem(asm.R2, asm.R6, opsEvent, asm.Word),
		asm.JEq.Imm(asm.R2, eventState, "wanted"),
		asm.JNE.Imm(asm.R2, eventAccepted, "out"),
		asm.LoadMem(asm.R7, asm.R6, opsPort, asm.Word).WithSymbol("wanted"),
	}
	if ports != nil {
		code = append(code, translatePort(ports)...)
	}
	code = append(code,
		asm.StoreMem(asm.R10, -4, asm.R7, asm.Word).WithSymbol("translated"),
		asm.LoadMem(asm.R2, asm.R6, opsEvent, asm.Word),
		asm.JEq.Imm(asm.R2, eventState, "changed"))
	code = append(code, lookup(ended, -4)...)
	code = append(code,
		asm.JEq.Imm(asm.R0, 0, "out"), // no address has the number
		asm.Mov.Reg(asm.R1, asm.R6), asm.Mov.Imm(asm.R2, tellStates), asm.FnSockOpsCbFlagsSet.Call(),
		asm.Ja.Label("out"),

		asm.LoadMem(asm.R2, asm.R6, opsTo, asm.Word).WithSymbol("changed"),
		asm.LoadMem(asm.R8, asm.R6, opsReceived, asm.DWord),
		asm.JEq.Imm(asm.R2, closed, "closed"),
		asm.JNE.Imm(asm.R2, finWait2, "out"))
	code = append(code, socket...)
	code = append(code,
		asm.StoreMem(asm.R10, -24, asm.R8, asm.DWord),
		asm.LoadMapPtr(asm.R1, halves.FD()), asm.Mov.Reg(asm.R2, asm.R10), asm.Add.Imm(asm.R2, -16),
		asm.Mov.Reg(asm.R3, asm.R10), asm.Add.Imm(asm.R3, -24), asm.Mov.Imm(asm.R4, 0), asm.FnMapUpdateElem.Call(),
		asm.Ja.Label("out"),

		asm.LoadMem(asm.R9, asm.R6, opsSent, asm.DWord).WithSymbol("closed"),
		asm.LoadMem(asm.R7, asm.R6, opsFrom, asm.Word),
		asm.JEq.Imm(asm.R7, finWait2, "said"), asm.JEq.Imm(asm.R7, lastAck, "said"), asm.JNE.Imm(asm.R7, closing, "heard"),
		asm.LoadMem(asm.R2, asm.R6, opsNext, asm.Word).WithSymbol("said"), asm.LoadMem(asm.R3, asm.R6, opsConfirmed, asm.Word),
		asm.JNE.Reg(asm.R2, asm.R3, "heard"),
		asm.Add.Imm(asm.R9, -1),
		asm.JEq.Imm(asm.R7, closeWait, "end").WithSymbol("heard"), asm.JEq.Imm(asm.R7, lastAck, "end"), asm.JEq.Imm(asm.R7, closing, "end"),
		asm.JNE.Imm(asm.R7, finWait2, "add"))
	code = append(code, socket...) // it may be closed before the other side has ended
	code = append(code, lookup(halves, -16)...)
	code = append(code,
		asm.JEq.Imm(asm.R0, 0, "add"),
		asm.LoadMem(asm.R7, asm.R0, 0, asm.DWord),
		asm.LoadMapPtr(asm.R1, halves.FD()), asm.Mov.Reg(asm.R2, asm.R10), asm.Add.Imm(asm.R2, -16), asm.FnMapDeleteElem.Call(),
		asm.JLE.Reg(asm.R8, asm.R7, "add"),
		asm.Add.Imm(asm.R8, -1).WithSymbol("end"),

		asm.LoadMapPtr(asm.R1, ended.FD()).WithSymbol("add"), asm.Mov.Reg(asm.R2, asm.R10), asm.Add.Imm(asm.R2, -4), asm.FnMapLookupElem.Call(),
		asm.JEq.Imm(asm.R0, 0, "out"),
		asm.Mov.Imm(asm.R1, 1),
		asm.AddAtomic.Mem(asm.R0, asm.R1, asm.DWord, 0), asm.AddAtomic.Mem(asm.R0, asm.R8, asm.DWord, 8), asm.AddAtomic.Mem(asm.R0, asm.R9, asm.DWord, 16),
		asm.Mov.Imm(asm.R0, 1).WithSymbol("out"), asm.Return())
	return code
}

// open attaches the program, unless it is attached or the machine lacks BPF. Called with mu held.
func (c *traffic) open() error {
	if c.ended != nil || feature.IsLack(c.err) {
		return c.err
	}
	if c.group == "" {
		return errors.New("control groups of version 2 (cgroup v2) are not available")
	}
	c.err = feature.WithBPF(c.attach)
	return c.err
}

func (c *traffic) attach() error {
	made := [2]*ebpf.Map{}
	var p *ebpf.Program
	for i, spec := range []ebpf.MapSpec{{Name: "isonomia_ended", KeySize: 4, ValueSize: 24}, {Name: "isonomia_halves", KeySize: 8, ValueSize: 8}} {
		spec.Type, spec.MaxEntries, spec.Flags = ebpf.Hash, 1<<16, unix.BPF_F_NO_PREALLOC
		if made[i], c.err = ebpf.NewMap(&spec); c.err != nil {
			break
		}
	}
	if c.err == nil {
		p, c.err = c.load(made[0], made[1])
	}
	if c.err == nil {
		c.link, c.err = link.AttachCgroup(link.CgroupOptions{Path: c.group, Attach: ebpf.AttachCGroupSockOps, Program: p})
		p.Close()
	}
	if c.err != nil {
		for _, m := range made {
			if m != nil {
				m.Close()
			}
		}
		c.ports.Close()
		c.ports = nil
		c.err = fmt.Errorf("count traffic by BPF: %w", c.err)
		return c.err
	}
	c.ended, c.halves = made[0], made[1]
	return nil
}

// load makes the program, with a new map of ports if the kernel can tell namespaces apart. One that cannot (before Linux 5.15) runs no containers.
// Called with mu held.
func (c *traffic) load(ended, halves *ebpf.Map) (p *ebpf.Program, err error) {
	if c.ports, err = ebpf.NewMap(&ebpf.MapSpec{Name: "isonomia_inner", Type: ebpf.Hash, KeySize: 16, ValueSize: 4, MaxEntries: 1 << 16, Flags: unix.BPF_F_NO_PREALLOC}); err != nil {
		return nil, err
	}
	for _, ports := range []*ebpf.Map{c.ports, nil} {
		if p, err = ebpf.NewProgram(&ebpf.ProgramSpec{Name: "isonomia_ends", Type: ebpf.SockOps, AttachType: ebpf.AttachCGroupSockOps, License: "GPL",
			Instructions: countEnded(ended, halves, ports)}); !feature.IsLack(err) {
			break
		}
	}
	return p, err
}

// watch begins to count at a port.
func (c *traffic) watch(port uint16) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.own[port] = c.own[port].plus(Traffic{})
	ports := []uint16{port}
	if c.err != nil { // an earlier attempt has failed, so no port is counted yet
		ports = slices.Collect(maps.Keys(c.own))
	}
	if c.open() != nil {
		return
	}
	for _, port := range ports {
		_ = c.ended.Update(uint32(port), Traffic{}, ebpf.UpdateNoExist) // or it is counted already
	}
}

func (c *traffic) forget(port uint16) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.own, port)
	if c.ended != nil {
		_ = c.ended.Delete(uint32(port))
		_ = c.ports.Delete(portInNamespace{machineNamespace(), uint64(port)})
	}
}

func (t Traffic) plus(o Traffic) Traffic {
	return Traffic{t.Connections + o.Connections, t.Received + o.Received, t.Sent + o.Sent}
}

// byKernel reports whether the kernel counts the connections of TCP.
func (c *traffic) byKernel() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.ended != nil
}

// add counts traffic that the BPF program does not see, unless the address is gone.
func (c *traffic) add(port uint16, more Traffic) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t, ok := c.own[port]; ok {
		c.own[port] = t.plus(more)
	}
}

// besides returns the traffic that the BPF map does not have; begin resumes from such counts.
func (c *traffic) besides() map[uint16]Traffic {
	c.mu.Lock()
	defer c.mu.Unlock()
	return maps.Clone(c.own)
}

func (c *traffic) begin(counted map[uint16]Traffic) {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.Copy(c.own, counted)
}

// of returns what was counted at a port.
func (c *traffic) of(port uint16) (t Traffic) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended != nil {
		_ = c.ended.Lookup(uint32(port), &t) // no entry: nothing
	}
	return t.plus(c.own[port])
}

// PortTraffic is the Traffic of one address.
type PortTraffic struct {
	Port    int     `json:"port"`
	Traffic Traffic `json:"traffic,omitzero"`
}

// Traffic returns the counts of all addresses whose traffic is counted, and the saved counts of those that are not set yet.
func (t *Table) Traffic() []PortTraffic {
	counted := t.traffic.besides()
	if !t.traffic.byKernel() {
		t.mu.Lock()
		all := slices.Collect(maps.Values(t.addresses))
		t.mu.Unlock()
		for _, a := range all {
			a.mu.Lock()
			if a.way == Kernel {
				delete(counted, a.door.at.Port())
			}
			a.mu.Unlock()
		}
	}
	list := make([]PortTraffic, 0, len(counted))
	for port := range counted {
		list = append(list, PortTraffic{int(port), t.traffic.of(port)})
	}
	return list
}

// SaveTraffic writes all counts to a file, if they have changed.
func (t *Table) SaveTraffic(path string) error {
	c := &t.traffic
	if !c.saving.TryLock() {
		return nil // the previous write has not finished
	}
	defer c.saving.Unlock()
	all := map[uint16]Traffic{}
	for port := range c.besides() {
		if sum := c.of(port); sum != (Traffic{}) {
			all[port] = sum
		}
	}
	if maps.Equal(all, c.saved) {
		return nil
	}
	text, err := json.Marshal(all)
	if err == nil {
		err = durable.WriteFile(path, text, 0o600)
	}
	if err == nil {
		c.saved = all
	}
	return err
}

// LoadTraffic makes a new Table resume from the counts in a file. If the file is unreadable, they begin at zero.
func (t *Table) LoadTraffic(path string) {
	if text, err := os.ReadFile(path); err == nil && json.Unmarshal(text, &t.traffic.saved) == nil {
		t.traffic.begin(t.traffic.saved)
	}
}

func (c *traffic) close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ended != nil {
		c.link.Close()
		c.ended.Close()
		c.halves.Close()
		c.ports.Close()
		c.ended = nil
	}
}

// KeptTraffic has the descriptors of the BPF maps and link that count traffic.
type KeptTraffic struct {
	Ended  int `json:"ended"`
	Halves int `json:"halves"`
	Link   int `json:"link"`
}

// keep returns nil if nothing is counted, or if the kernel is too old to give the link a descriptor.
func (c *traffic) keep(inherit func(fd int) (int, error)) (*KeptTraffic, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	l, ok := c.link.(interface{ FD() int })
	if c.ended == nil || !ok {
		return nil, nil
	}
	k := &KeptTraffic{}
	for _, one := range []struct {
		fd int
		to *int
	}{{c.ended.FD(), &k.Ended}, {c.halves.FD(), &k.Halves}, {l.FD(), &k.Link}} {
		var err error
		if *one.to, err = inherit(one.fd); err != nil {
			return nil, err
		}
	}
	return k, nil
}

func (c *traffic) adopt(k *KeptTraffic) (err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	ended, err := ebpf.NewMapFromFD(k.Ended)
	if err != nil {
		return fmt.Errorf("take over the traffic counters: %w", err)
	}
	halves, err := ebpf.NewMapFromFD(k.Halves)
	if err == nil {
		c.link, err = link.NewFromFD(k.Link)
	}
	var p *ebpf.Program
	if err == nil {
		p, err = c.load(ended, halves)
	}
	if err == nil {
		defer p.Close()
		err = c.link.Update(p)
	}
	if err != nil {
		return fmt.Errorf("take over the traffic counters: %w", err)
	}
	c.ended, c.halves = ended, halves
	return nil
}
