// Package sockhook makes the kernel redirect the connections of services, and block access to ports that admit only certain services. It attaches BPF
// programs to the control group of the keeper (process supervisor).
package sockhook

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/cilium/ebpf"

	"github.com/isonomia-mesh/isonomia/activate/net/routing"
)

// maxTableRules limits the rules of a Table, and leaves the rest of maxRules for the rules of running processes.
const maxTableRules = 200_000

// Hooks manages the BPF programs and rules of one node. It loads nothing until a Table or Start needs it, and is safe for concurrent use.
type Hooks struct {
	groups     []string
	resolvConf string

	mu      sync.Mutex // guards the fields below
	kernel  *bpfState  // nil until the programs are loaded
	hasIPv6 bool       // whether ip6Hook is attached
	stamps  systemStampTable
	written ruleSet            // the Table's rules that are currently in the kernel
	starts  map[uint64]ruleSet // the rules of each Start, by cgroup id

	containers     map[netip.AddrPort]routing.Redirect // the rules that apply only to containers; see Table.containerRedirects
	internal       []string
	copies         routing.Copies
	closeNodePorts bool
	presences      map[netip.Addr]routing.Presence // where each service runs, by its virtual address
}

// New returns the Hooks for the given cgroup v2 directories, which must contain the keeper (process supervisor) and all that it starts.
func New(groups ...string) *Hooks {
	return &Hooks{groups: groups, resolvConf: "/etc/resolv.conf", stamps: systemStampTable{}, written: ruleSet{}, starts: map[uint64]ruleSet{}}
}

// loadBPFPrograms creates the BPF maps, or adopts the inherited ones, and attaches the programs, unless that is done already. The caller must hold h.mu.
func (h *Hooks) loadBPFPrograms(inherited map[string]int) error {
	if h.kernel != nil {
		return nil
	}
	k, err := openBPFMaps(maxRules, inherited)
	if err != nil {
		return err
	}
	for _, own := range h.starts {
		err = cmp.Or(err, k.putRules(own))
	}
	if err == nil {
		err = k.attachHooks([]string{filepath.Join(h.groups[0], proxyCgroupName)}, proxyHook)
	}
	if err == nil {
		err = k.attachHooks(h.groups, commonHooks...)
	}
	if err != nil {
		k.close()
		return err
	}
	h.kernel = k
	return nil
}

func (k *bpfState) putRules(all ruleSet) error {
	for at, v := range all {
		if err := k.rules.Put(&at, &v); err != nil {
			return fmt.Errorf("add a port rule to the kernel's BPF map: %w", err)
		}
	}
	return nil
}

func (k *bpfState) deleteRule(at ruleKey) error {
	if err := k.rules.Delete(&at); err != nil && !errors.Is(err, ebpf.ErrKeyNotExist) {
		return fmt.Errorf("remove a port rule from the kernel's BPF map: %w", err)
	}
	return nil
}

// Set replaces the table, which must be valid. Whatever both the old and the new table allow or forbid stays so during the change.
func (h *Hooks) Set(t Table) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	want := t.toBPFRules(h.stamps)
	if h.machineHasNameServer() {
		delete(want, destinationKey(dockerNameServer))
	}
	if len(want) > maxTableRules {
		return fmt.Errorf("the services' ports need %d rules in the kernel, and the limit is %d", len(want), maxTableRules)
	}
	h.containers, h.internal, h.closeNodePorts = t.containerRedirects(), t.Internal, t.CloseNodePorts
	h.presences, h.copies = t.serviceLocationsByIP(), t.Copies
	if len(want) == 0 && h.kernel == nil {
		return nil
	}
	if err := h.loadBPFPrograms(nil); err != nil {
		return err
	}
	if !h.hasIPv6 && t.hasIPv6() {
		if err := h.kernel.attachHooks(h.groups, ip6Hook); err != nil {
			return err
		}
		h.hasIPv6 = true
	}
	return h.syncTableRules(want)
}

// syncTableRules updates the table's rules in the kernel to match want. The caller must hold h.mu.
func (h *Hooks) syncTableRules(want ruleSet) error {
	var changed []ruleKey
	for at, v := range want {
		if h.written[at] != v {
			changed = append(changed, at)
		}
	}
	// Write a port's rules before the redirects that lead there, and a system's exception before the general rule.
	slices.SortFunc(changed, func(a, b ruleKey) int { return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(b.Stamp, a.Stamp)) })
	for _, at := range changed {
		if err := h.kernel.putRules(ruleSet{at: want[at]}); err != nil {
			return err
		}
		h.written[at] = want[at]
	}
	for at := range h.written {
		if _, stays := want[at]; stays {
			continue
		}
		if err := h.kernel.deleteRule(at); err != nil {
			return err
		}
		delete(h.written, at)
	}
	return nil
}

func (h *Hooks) machineHasNameServer() bool {
	text, _ := os.ReadFile(h.resolvConf) // the error is ignored, because without resolv.conf programs use the name server 127.0.0.1
	for line := range strings.Lines(string(text)) {
		if f := strings.Fields(line); len(f) > 1 && f[0] == "nameserver" && f[1] == dockerNameServer.Addr().String() {
			return true
		}
	}
	return false
}

// Add applies the rules of st to the control group with the given id. Call it before the group has a process, and call Remove even if Add fails.
func (h *Hooks) Add(group uint64, st Start) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.starts[group] = st.toBPFRules(group, h.stamps)
	switch {
	case h.kernel != nil:
		return h.kernel.putRules(h.starts[group])
	case st.closesAnyPort():
		return h.loadBPFPrograms(nil)
	}
	return nil
}

// Remove deletes the rules of a control group whose processes have ended.
func (h *Hooks) Remove(group uint64) (err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	own := h.starts[group]
	if delete(h.starts, group); h.kernel == nil {
		return nil
	}
	for at := range own {
		err = errors.Join(err, h.deleteRuleIfUnshared(at))
	}
	return err
}

// deleteRuleIfUnshared removes a Start's rule from the kernel, unless another Start has a rule for the same port. The caller must hold h.mu.
func (h *Hooks) deleteRuleIfUnshared(at ruleKey) error {
	for _, other := range h.starts {
		if v, shared := other[at]; shared {
			return h.kernel.putRules(ruleSet{at: v})
		}
	}
	return h.kernel.deleteRule(at)
}

// Kept is the state of the Hooks that is handed to the new binary in an in-place upgrade of the keeper (process supervisor).
type Kept struct {
	Maps           map[string]int                      `json:"maps,omitempty"` // file descriptors of the BPF maps, by name
	Stamps         systemStampTable                    `json:"stamps,omitempty"`
	Containers     map[netip.AddrPort]routing.Redirect `json:"containers,omitempty"`
	Internal       []string                            `json:"internal,omitempty"`
	Copies         routing.Copies                      `json:"copies,omitzero"`
	CloseNodePorts bool                                `json:"close_node_ports,omitempty"`
	Presences      map[netip.Addr]routing.Presence     `json:"presences,omitempty"`
}

// Keep describes the hooks, so that Adopt can restore them after this process's upgrade. inherit duplicates a descriptor to survive an exec.
func (h *Hooks) Keep(inherit func(fd int) (int, error)) (kept Kept, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.kernel == nil {
		return Kept{}, nil
	}
	kept = Kept{Maps: map[string]int{}, Stamps: maps.Clone(h.stamps), Containers: h.containers, Internal: h.internal, CloseNodePorts: h.closeNodePorts}
	kept.Presences, kept.Copies = h.presences, h.copies
	for name, m := range h.kernel.mapsByName() {
		if kept.Maps[name], err = inherit((*m).FD()); err != nil {
			return Kept{}, err
		}
	}
	return kept, nil
}

// Adopt takes over the BPF maps after an exec, and attaches this release's programs. The caller must then Add the running control groups again.
func (h *Hooks) Adopt(kept Kept) error {
	if len(kept.Maps) == 0 {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.Copy(h.stamps, kept.Stamps)
	h.containers, h.internal, h.closeNodePorts = kept.Containers, kept.Internal, kept.CloseNodePorts
	h.presences, h.copies = kept.Presences, kept.Copies
	if err := h.loadBPFPrograms(kept.Maps); err != nil {
		return err
	}
	var at ruleKey
	var v ruleValue
	entries := h.kernel.rules.Iterate()
	for entries.Next(&at, &v) {
		if !at.Kind.belongsToStart() {
			h.written[at] = v
		}
	}
	return entries.Err()
}
