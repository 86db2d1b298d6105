//go:build linux

package testcluster

import (
	"fmt"
	"maps"
	"os/exec"
	"slices"
	"strings"
)

// faults are the present faults of the network between the nodes. The whole rule set is made from them and replaced at
// once.
type faults struct {
	cut  map[[2]int]bool // from, to: packets that the switch drops
	lost int             // percent of all packets between nodes that it drops
}

// rules returns the input of nft. It affects only forwarded packets: the observer is on the switch itself and stays
// reachable.
func (f faults) rules() string {
	var b strings.Builder
	b.WriteString("table bridge faults\ndelete table bridge faults\n")
	if len(f.cut) == 0 && f.lost == 0 {
		return b.String()
	}
	b.WriteString("table bridge faults {\n set cut { type ifname . ifname; }\n chain between {\n")
	b.WriteString("  type filter hook forward priority 0; policy accept;\n")
	b.WriteString("  iifname \"wire\" accept\n") // it has passed these rules on its way there
	b.WriteString("  iifname . oifname @cut drop\n")
	if f.lost >= 100 {
		b.WriteString("  drop\n")
	} else if f.lost > 0 {
		fmt.Fprintf(&b, "  numgen random mod 100 < %d drop\n", f.lost)
	}
	b.WriteString(" }\n}\n")
	for _, pair := range f.pairs() {
		fmt.Fprintf(&b, "add element bridge faults cut { p%d . p%d }\n", pair[0], pair[1])
	}
	return b.String()
}

func (f faults) pairs() [][2]int {
	return slices.SortedFunc(maps.Keys(f.cut), func(a, b [2]int) int { return slices.Compare(a[:], b[:]) })
}

// between returns all pairs, in both directions, of numbers in different groups.
func between(groups [][]int) map[[2]int]bool {
	cut := map[[2]int]bool{}
	for i, left := range groups {
		for j, right := range groups {
			for _, a := range left {
				for _, b := range right {
					if i != j {
						cut[[2]int{a, b}] = true
					}
				}
			}
		}
	}
	return cut
}

// diversions returns the input of nft that leads the frames of paths to the wire. The switch does not know their new
// destination, so it floods them, and all copies but one are dropped. Paths that are cut stay with the rules of f.
func (f faults) diversions(paths map[[2]int]Path) string {
	var b strings.Builder
	b.WriteString("table bridge paths\ndelete table bridge paths\n")
	if len(paths) == 0 {
		return b.String()
	}
	fmt.Fprintf(&b, `table bridge paths {
 set shaped { type ifname . ether_addr; }
 chain divert { type filter hook prerouting priority 0; iifname . ether daddr @shaped @ll,%[1]d,8 set %[2]d; }
 chain flood { type filter hook forward priority 0; oifname != "wire" @ll,%[1]d,8 %[2]d drop; }
}
`, 8*frameMarkOffset, frameMarkDiverted)
	for pair := range paths {
		if !f.cut[pair] {
			fmt.Fprintf(&b, "add element bridge paths shaped { p%d . 02:20:00:00:00:%02x }\n", pair[0], pair[1])
		}
	}
	return b.String()
}

// shape gives p to the paths between the groups.
func (n *network) shape(groups [][]int, p Path) (err error) {
	if n.wire == nil {
		if n.wire, err = newNetworkEmulator(n.sw); err != nil {
			return err
		}
	}
	for pair := range between(groups) {
		if n.paths[pair] = p; p == (Path{}) {
			delete(n.paths, pair)
		}
	}
	n.wire.setPaths(maps.Clone(n.paths))
	return n.apply(n.faults)
}

// apply makes f the state of the network.
func (n *network) apply(f faults) error {
	nft, err := exec.LookPath("nft")
	if err != nil {
		return err
	}
	if err := n.sw.pipe(f.rules()+f.diversions(n.paths), nft, "-f", "-"); err != nil {
		return fmt.Errorf("change network: %w", err)
	}
	n.faults = f
	return nil
}
