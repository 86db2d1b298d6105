package cli

import (
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/ids"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// newIDsCommand returns isonomia ids, which exports and imports reserved numbers (ports, user ids) in the formats of Dynamic Disnix.
func newIDsCommand(c *console) *cobra.Command {
	var system string
	export := &cobra.Command{
		Use:   "export",
		Short: "Print the ports and user ids of services, as an ids.nix file",
		Long: "Print the ports, user ids and other numbers of a system's services, in the form of Dynamic Disnix's ids.nix. A service with\n" +
			"several ports has an entry SERVICE.PORT for each. A number that differs on another node has an entry that ends in @NODE.",
		Example: "  isonomia ids export > ids.nix\n  isonomia ids export --system prod --json",
		Args:    noArguments,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, _ []string) error {
			all, err := client.Ports(cmd.Context())
			if err != nil {
				return err
			}
			a := idAssignments(all, system)
			return c.printJSONOrText(a, a.Nix())
		}),
	}
	systemFlag(export, &system)
	return withSubcommands(&cobra.Command{
		Use:     "ids",
		Short:   "Export and import the ports and ids of services",
		Example: "  isonomia ids export > ids.nix\n  isonomia ids import ids.nix > shop/ids.hcl",
	}, export, withFileArguments(&cobra.Command{
		Use:   "import FILE...",
		Short: "Convert Disnix files with ports and ids to blocks of an HCL model",
		Long: "Read ids.nix, idresources.nix or ports.nix of Dynamic Disnix, or what isonomia ids export has printed, and print ids blocks.\n" +
			"With these blocks in the model, each service gets the same numbers as before. The command does not contact a cluster.",
		Example: "  isonomia ids import idresources.nix ids.nix > shop/ids.hcl",
		Args:    between(1, -1),
		RunE: func(_ *cobra.Command, files []string) error {
			all := ids.Resources{}
			for _, name := range files {
				if err := readIDs(all, name); err != nil {
					return err
				}
			}
			text := idBlocks(all)
			return c.printJSONOrText(map[string]string{"model": text}, text)
		},
	}))
}

func readIDs(into ids.Resources, name string) error {
	text, err := textfile.ReadFile(name, ids.MaxFile)
	if err == nil {
		err = into.Read(text)
	}
	if err != nil {
		return &api.Error{Code: api.CodeInvalidModel, Where: name, Message: err.Error()}
	}
	return nil
}

// idAssignments returns the numbers that were allocated to the services of a system. It omits fixed ports, which the model has already.
func idAssignments(all []api.Reservation, system string) ids.Assignments {
	all = slices.DeleteFunc(all, func(r api.Reservation) bool { return r.System != system })
	slices.SortStableFunc(all, func(a, b api.Reservation) int { return strings.Compare(a.Node, b.Node) })
	a := ids.Assignments{IDs: map[string]map[string]int{}, Last: map[string]int{}, LastOn: map[string]map[string]int{}}
	ports := map[string]map[string]int{}
	for _, r := range all {
		if r.Name != "" {
			putNumber(ports, r.Service, r.Name, r.Number)
		}
	}
	for _, r := range all {
		if r.Scope == string(state.PortFixed) {
			continue
		}
		key := r.Service
		if r.Name != "" && len(ports[r.Service]) > 1 {
			key += "." + r.Name
		}
		if n, ok := a.IDs[r.Resource][key]; ok && n != r.Number {
			key += "@" + r.Node
		}
		switch putNumber(a.IDs, r.Resource, key, r.Number); {
		case r.Last == 0:
		case r.Node == "":
			a.Last[r.Resource] = r.Last
		default:
			putNumber(a.LastOn, r.Node, r.Resource, r.Last)
		}
	}
	return a
}

func putNumber(m map[string]map[string]int, outer, inner string, n int) {
	if m[outer] == nil {
		m[outer] = map[string]int{}
	}
	m[outer][inner] = n
}

// idBlocks returns the resources as ids blocks for a model.
func idBlocks(all ids.Resources) string {
	var b strings.Builder
	for _, name := range state.SortedKeys(all) {
		r := all[name]
		fmt.Fprintf(&b, "\nids %q {\n", nixNameInModel(name))
		if usual := config.DefaultIDs(name); r.Shared == nil && r.Private.Overlaps(usual.Shared) { // the two ranges must lie apart
			r.Shared = rangeAfter(r.Private)
		} else if r.Private == nil && r.Shared.Overlaps(usual.Private) {
			r.Private = rangeAfter(r.Shared)
		}
		if r.Private != nil {
			fmt.Fprintf(&b, "private = %q\n", r.Private)
		}
		if r.Shared != nil {
			fmt.Fprintf(&b, "shared = %q\n", r.Shared)
		}
		if r.Last > 0 {
			fmt.Fprintf(&b, "last = %d\n", r.Last)
		}
		b.WriteString(hclTable("nodes", "%q", r.Nodes) + hclTable("last_on", "%d", r.LastOn) + hclTable("assigned", "%d", r.Assigned) + "}\n")
	}
	return string(config.Format([]byte(strings.TrimPrefix(b.String(), "\n"))))
}

// rangeAfter returns the range of the thousand numbers that follow r.
func rangeAfter(r ids.Range) ids.Range {
	end := r[len(r)-1].Max
	return ids.Range{{Min: end + 1, Max: end + 1000}}
}

// hclTable returns an HCL attribute for m, with the values formatted by verb. It returns "" if m is empty.
func hclTable[V any](name, verb string, m map[string]V) string {
	if len(m) == 0 {
		return ""
	}
	var b strings.Builder
	for _, key := range state.SortedKeys(m) {
		fmt.Fprintf(&b, "%q = "+verb+"\n", nixNameInModel(key), m[key])
	}
	return name + " = {\n" + b.String() + "}\n"
}

// nixNameInModel converts a Nix name to a name that is valid in a model: hello_World becomes hello-world.
func nixNameInModel(name string) string { return strings.ToLower(strings.ReplaceAll(name, "_", "-")) }
