// Package sockhook has the kernel redirect the connections of services, and keep strangers from closed ports. It attaches BPF
// programs to the keeper's control group.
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

	"github.com/isonomia-mesh/isonomia/internal/net/routing"
)

// maxTableRules leaves the rest of maxRules to the starts.
const maxTableRules = 200_000

// Hooks are the rules of one keeper. Nothing is loaded before a table or a start needs it. Safe for concurrent use.
type Hooks struct {
	groups     []string
	resolvConf string

	mu      sync.Mutex // guards what follows
	kernel  *kernel    // nil: not loaded
	hasIPv6 bool       // ip6Hook is attached
	stamps  stamps
	written rules            // of the table
	starts  map[uint64]rules // by the id of the cgroup

	containers     map[netip.AddrPort]routing.Redirect // see Table.forContainers
	internal       []string                            // as in Table
	closeNodePorts bool                                // as in Table
	presences      map[netip.Addr]routing.Presence     // see Table.presencesByAddress
}

// New returns the hooks for the directories of cgroup v2 that contain the keeper and all its starts.
func New(groups ...string) *Hooks {
	return &Hooks{groups: groups, resolvConf: "/etc/resolv.conf", stamps: stamps{}, written: rules{}, starts: map[uint64]rules{}}
}

// load is called with mu held.
func (h *Hooks) load(inherited map[string]int) error {
	if h.kernel != nil {
		return nil
	}
	k, err := openKernel(maxRules, inherited)
	if err != nil {
		return err
	}
	for _, own := range h.starts {
		err = cmp.Or(err, k.put(own))
	}
	if err == nil {
		err = k.attach([]string{filepath.Join(h.groups[0], proxyGroup)}, proxyHook)
	}
	if err == nil {
		err = k.attach(h.groups, commonHooks...)
	}
	if err != nil {
		k.close()
		return err
	}
	h.kernel = k
	return nil
}

func (k *kernel) put(all rules) error {
	for at, v := range all {
		if err := k.rules.Put(&at, &v); err != nil {
			return fmt.Errorf("add a port rule to the kernel's BPF map: %w", err)
		}
	}
	return nil
}

func (k *kernel) remove(at key) error {
	if err := k.rules.Delete(&at); err != nil && !errors.Is(err, ebpf.ErrKeyNotExist) {
		return fmt.Errorf("remove a port rule from the kernel's BPF map: %w", err)
	}
	return nil
}

// Set replaces the table, which must be valid. What both tables allow or forbid stays so all the while.
func (h *Hooks) Set(t Table) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	want := t.rules(h.stamps)
	if h.machineHasNameServer() {
		delete(want, destination(nameServer))
	}
	if len(want) > maxTableRules {
		return fmt.Errorf("the services' ports need %d rules in the kernel, and the limit is %d", len(want), maxTableRules)
	}
	h.containers, h.internal, h.closeNodePorts = t.forContainers(), t.Internal, t.CloseNodePorts
	h.presences = t.presencesByAddress()
	if len(want) == 0 && h.kernel == nil {
		return nil
	}
	if err := h.load(nil); err != nil {
		return err
	}
	if !h.hasIPv6 && t.hasIPv6() {
		if err := h.kernel.attach(h.groups, ip6Hook); err != nil {
			return err
		}
		h.hasIPv6 = true
	}
	return h.write(want)
}

// write changes the table's rules in the kernel. Called with mu held.
func (h *Hooks) write(want rules) error {
	var changed []key
	for at, v := range want {
		if h.written[at] != v {
			changed = append(changed, at)
		}
	}
	// A port is ready before connections are led there, and an exception comes before its rule.
	slices.SortFunc(changed, func(a, b key) int { return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(b.Stamp, a.Stamp)) })
	for _, at := range changed {
		if err := h.kernel.put(rules{at: want[at]}); err != nil {
			return err
		}
		h.written[at] = want[at]
	}
	for at := range h.written {
		if _, stays := want[at]; stays {
			continue
		}
		if err := h.kernel.remove(at); err != nil {
			return err
		}
		delete(h.written, at)
	}
	return nil
}

// machineHasNameServer reports whether the machine itself resolves names at nameServer, as a Docker container does.
func (h *Hooks) machineHasNameServer() bool {
	text, _ := os.ReadFile(h.resolvConf) // without the file, programs ask 127.0.0.1
	for line := range strings.Lines(string(text)) {
		if f := strings.Fields(line); len(f) > 1 && f[0] == "nameserver" && f[1] == nameServer.Addr().String() {
			return true
		}
	}
	return false
}

// Add applies the rules to the control group with that id. Call it before the group has a process, and call Remove even if it fails.
func (h *Hooks) Add(group uint64, st Start) error {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.starts[group] = st.rules(group, h.stamps)
	switch {
	case h.kernel != nil:
		return h.kernel.put(h.starts[group])
	case st.closes():
		return h.load(nil)
	}
	return nil
}

// Remove forgets a control group whose processes have ended.
func (h *Hooks) Remove(group uint64) (err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	own := h.starts[group]
	if delete(h.starts, group); h.kernel == nil {
		return nil
	}
	for at := range own {
		err = errors.Join(err, h.release(at))
	}
	return err
}

// release removes a start's rule, unless another start has the port too. Called with mu held.
func (h *Hooks) release(at key) error {
	for _, other := range h.starts {
		if v, shared := other[at]; shared {
			return h.kernel.put(rules{at: v})
		}
	}
	return h.kernel.remove(at)
}

// Kept is what the keeper's next program needs to take the hooks over.
type Kept struct {
	Maps           map[string]int                      `json:"maps,omitempty"` // descriptors
	Stamps         stamps                              `json:"stamps,omitempty"`
	Containers     map[netip.AddrPort]routing.Redirect `json:"containers,omitempty"`
	Internal       []string                            `json:"internal,omitempty"`
	CloseNodePorts bool                                `json:"close_node_ports,omitempty"`
	Presences      map[netip.Addr]routing.Presence     `json:"presences,omitempty"`
}

// Keep describes the hooks. inherit duplicates a descriptor so that it survives an exec.
func (h *Hooks) Keep(inherit func(fd int) (int, error)) (kept Kept, err error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.kernel == nil {
		return Kept{}, nil
	}
	kept = Kept{Maps: map[string]int{}, Stamps: maps.Clone(h.stamps), Containers: h.containers, Internal: h.internal, CloseNodePorts: h.closeNodePorts}
	kept.Presences = h.presences
	for name, m := range h.kernel.maps() {
		if kept.Maps[name], err = inherit((*m).FD()); err != nil {
			return Kept{}, err
		}
	}
	return kept, nil
}

// Adopt takes over the maps, and replaces the programs with this release's. The caller then adds the running starts again.
func (h *Hooks) Adopt(kept Kept) error {
	if len(kept.Maps) == 0 {
		return nil
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	maps.Copy(h.stamps, kept.Stamps)
	h.containers, h.internal, h.closeNodePorts = kept.Containers, kept.Internal, kept.CloseNodePorts
	h.presences = kept.Presences
	if err := h.load(kept.Maps); err != nil {
		return err
	}
	var at key
	var v value
	entries := h.kernel.rules.Iterate()
	for entries.Next(&at, &v) {
		if at.Kind != kindStart && at.Kind != kindStartPort {
			h.written[at] = v
		}
	}
	return entries.Err()
}
