package cli

import (
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/model/plan/inventory"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func newMembersCommand(c *console) *cobra.Command {
	return &cobra.Command{
		Use:   "members",
		Short: "List the nodes of the cluster",
		Long: "List the nodes of the cluster.\n\n" +
			"RTT is the round-trip time to a node, measured from the node that answers this command. CLOCK shows how far a node's clock\n" +
			"is ahead of (+) or behind (-) the clock of the answering node, with an error of up to half the RTT. Both columns are empty\n" +
			"for the answering node itself, and for a node that does not respond.",
		Example: "  isonomia members\n  isonomia members --json | jq -r '.[] | select(.status==\"alive\").name'",
		Args:    noArguments,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, _ []string) error {
			members, err := client.Members(cmd.Context())
			if err != nil {
				return err
			}
			err = printListOrText(c, members.Members, renderMembers(members, c.paint(), c.wrapWidth()))
			c.warn(members.Warning)
			return err
		}),
	}
}

func renderMembers(members api.Members, p painter, width int) string {
	var t table
	t.head(p, "NAME", "ADDRESS", "STATUS", "ROLE", "ZONE", "VERSION", "RTT", "CLOCK", "NOTE")
	for _, m := range members.Members {
		t.row(cell{m.Name, p.bold}, plain(m.Address), cell{m.Status, p.byStatus(m.Status)}, plain(m.Role),
			plain(m.Zone), plain(m.Version), plain(roundTrip(m.RTT)), plain(clockOffset(m.ClockOffset)), plain(memberNote(m)))
	}
	return t.render(width)
}

// roundTrip returns the RTT column of a member.
func roundTrip(d time.Duration) string {
	switch {
	case d <= 0:
		return ""
	case d < 10*time.Millisecond:
		return strconv.FormatFloat(max(d.Seconds()*1000, 0.1), 'f', 1, 64) + "ms"
	}
	return roughly(d)
}

// clockOffset returns the CLOCK column of a member.
func clockOffset(d *time.Duration) string {
	switch {
	case d == nil:
		return ""
	case d.Round(time.Millisecond) == 0:
		return "0ms"
	case *d > 0:
		return "+" + roughly(*d)
	}
	return roughly(*d)
}

func roughly(d time.Duration) string {
	if d.Abs() < time.Second {
		return d.Round(time.Millisecond).String()
	}
	return d.Round(time.Second / 10).String()
}

// memberNote returns the NOTE column of a member: its note, then the attributes that the operator set, except zone. The
// command infrastructure shows the attributes that the node detected itself.
func memberNote(m api.Member) string {
	var parts []string
	if m.Drain != nil {
		parts = append(parts, m.Drain.Message)
	}
	if m.Note != "" {
		parts = append(parts, m.Note)
	}
	if len(m.Systems) > 0 {
		parts = append(parts, "dedicated to "+strings.Join(m.Systems, " and "))
	}
	if m.Via != "" {
		parts = append(parts, "reached via "+m.Via)
	}
	if m.Relays != "" {
		parts = append(parts, "relays connections: "+m.Relays)
	}
	for _, key := range slices.Sorted(maps.Keys(m.Attributes)) {
		_, notSize := strconv.ParseUint(m.Attributes[key], 10, 64)
		given := !slices.Contains(state.FactNames(), key) || key == state.AttrDisk && notSize != nil
		if key != "zone" && key != state.AttrNetwork && key != state.AttrDiskOutlook && key != state.AttrRuntime && key != inventory.AttrNoMirror && key != types.AttrPostgreSQL && given {
			parts = append(parts, key+"="+m.Attributes[key])
		}
	}
	return strings.Join(parts, ", ")
}

// byStatus returns the colour of a member's status; nil for none.
func (p painter) byStatus(status string) func(string) string {
	switch status {
	case "alive":
		return p.green
	case "suspect", "draining", "away":
		return p.yellow
	case "failed":
		return p.red
	}
	return p.dim
}
