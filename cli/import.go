package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/cli/internal/disnix"
	"github.com/isonomia-mesh/isonomia/cli/pack"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/nix"
	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/ids"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// importReport is the file beside an imported model that has the notes.
const importReport = "IMPORT.txt"

func newImportCommand(c *console) *cobra.Command {
	cmd := &cobra.Command{
		Use:     "import",
		Short:   "Bring a system and its data from Disnix",
		Example: "  isonomia import disnix manifest.xml -o shop\n  isonomia import dysnomia /var/state/dysnomia",
		Args:    noArguments,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(newImportDisnixCommand(c), newImportDysnomiaCommand(c))
	return cmd
}

func newImportDisnixCommand(c *console) *cobra.Command {
	var dir, idsFile string
	cmd := &cobra.Command{
		Use:   "disnix MANIFEST",
		Short: "Write a model for a manifest of Disnix",
		Long: "Write a model for what disnix-manifest has built, into a new directory. List what was changed, what was left out and what\n" +
			"remains to do. Run it where the Nix store has the packages, because the commands are read from them. No cluster is asked.",
		Example: "  isonomia import disnix manifest.xml -o shop\n  isonomia import disnix ./result --ids ids.nix --json",
		Args:    between(1, 1),
		RunE: func(_ *cobra.Command, args []string) error {
			m, err := convertManifest(args[0], idsFile)
			if err != nil {
				return err
			}
			if err := pack.Appear(filepath.Clean(dir), func(work string) error { return writeImported(work, m) }); err != nil {
				return err
			}
			if _, diags := config.ParseKnown(state.Source{Files: m.Files}); diags.HasErrors() {
				return &api.Error{Code: api.CodeInvalidModel, Message: fmt.Sprintf("the model is written to %s, but needs a correction: %v", dir, diags),
					Hint: fmt.Sprintf("Read %s there. isonomia config check shows the places.", importReport)}
			}
			if c.json {
				return c.printJSON(map[string]any{"directory": dir, "notes": m.Notes})
			}
			_, err = fmt.Fprintf(c.out, "%s\nWrote the model to %s, with this list as %s.\n", m.Report(), dir, importReport)
			return err
		},
	}
	cmd.Flags().StringVarP(&dir, "output", "o", "model", "`DIR` to create")
	cmd.Flags().StringVar(&idsFile, "ids", "", "`FILE` with the ports of the services: ids.nix or ports.nix of Dynamic Disnix")
	return cmd
}

func convertManifest(manifest, idsFile string) (m disnix.Model, err error) {
	numbers := ids.Resources{}
	if idsFile != "" {
		text, err := textfile.ReadFile(idsFile, ids.MaxFile)
		if err == nil {
			err = numbers.Read(text)
		}
		if err != nil {
			return m, &api.Error{Code: api.CodeInvalidModel, Where: idsFile, Message: err.Error()}
		}
	}
	text, err := textfile.ReadFile(manifest, disnix.MaxManifest)
	if err == nil {
		m, err = disnix.Convert(text, nix.Local(), numbers)
	}
	if err != nil {
		return m, &api.Error{Code: api.CodeInvalidModel, Where: manifest, Message: err.Error(), Hint: "Give the file that disnix-manifest builds."}
	}
	return m, nil
}

func writeImported(dir string, m disnix.Model) error {
	err := durable.WriteFile(filepath.Join(dir, importReport), []byte(m.Report()), 0o644)
	for name, text := range m.Files {
		err = errors.Join(err, durable.WriteFile(filepath.Join(dir, name), text, 0o644))
	}
	return errors.Join(err, os.Chmod(dir, 0o755))
}

// importedSnapshots is the result of isonomia import dysnomia.
type importedSnapshots struct {
	Imported []importedSnapshot `json:"imported"`
	LeftOut  []string           `json:"left_out"` // components
}

type importedSnapshot struct {
	From     disnix.Snapshot   `json:"from"`
	Snapshot api.SnapshotTaken `json:"snapshot"`
}

func newImportDysnomiaCommand(c *console) *cobra.Command {
	var system string
	cmd := &cobra.Command{
		Use:   "dysnomia DIR [SERVICE...]",
		Short: "Keep snapshots of Dysnomia as snapshots of services",
		Long: "Read a state directory of Dysnomia, and keep the newest snapshot of each component as a snapshot of the deployed service\n" +
			"with its name. The services do not change. isonomia restore gives them the data.\n\n" +
			"SERVICE=CONTAINER/COMPONENT chooses another component. Either form may end with @GENERATION, for an older snapshot.",
		Example: "  isonomia import dysnomia /var/state/dysnomia\n  isonomia import dysnomia ./dysnomia staff=mysql-production/staffDB@3",
		Args:    between(1, -1),
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			all, err := disnix.Snapshots(args[0])
			if err != nil {
				return &api.Error{Code: api.CodeUsage, Message: err.Error()}
			}
			status, err := client.Status(cmd.Context(), system, true)
			if err != nil {
				return err
			}
			chosen, archives, err := chooseSnapshots(all, status, args[1:])
			if err != nil {
				return err
			}
			var out importedSnapshots
			for _, service := range state.SortedKeys(chosen) {
				from := chosen[service]
				taken, err := sendArchive(cmd.Context(), client, system, service, archives[service])
				if err != nil {
					return fmt.Errorf("import %s: %w", from.Component, err)
				}
				delete(all, from.Component)
				if out.Imported = append(out.Imported, importedSnapshot{from, taken}); !c.json {
					c.sayf("%s, generation %d, is now %s@%d.", oneLine(from.Component), from.Generation, service, taken.Generation)
					if taken.Container == types.Subversion {
						c.sayf("  It has no history: Dysnomia saves only the newest revision.")
					}
				}
			}
			if out.LeftOut = append([]string{}, state.SortedKeys(all)...); c.json {
				return c.printJSON(out)
			}
			for _, component := range out.LeftOut {
				c.sayf("%[1]s is left out. To import it, give SERVICE=%[1]s.", oneLine(component))
			}
			c.sayf("To give a service these data: isonomia restore --system %s SERVICE", status.System)
			return nil
		}),
	}
	systemFlag(cmd, &system)
	return cmd
}

// chooseSnapshots returns the snapshots to import and their archives, by service. It checks all before any is sent.
func chooseSnapshots(all map[string][]disnix.Snapshot, status api.Status, args []string) (map[string]disnix.Snapshot, map[string]disnix.Archive, error) {
	typeOf := map[string]string{}
	for _, in := range status.Instances {
		if in.Managed && !in.Obsolete && in.Container != state.MirrorContainer {
			typeOf[in.Service] = in.Container
		}
	}
	chosen, err := disnix.Match(all, state.SortedKeys(typeOf), args)
	if err != nil {
		return nil, nil, &api.Error{Code: api.CodeUsage, Message: err.Error(), Hint: "Deploy the model first. SERVICE=CONTAINER/COMPONENT chooses a component."}
	}
	archives := map[string]disnix.Archive{}
	for _, service := range state.SortedKeys(chosen) {
		s := chosen[service]
		if archives[service], err = s.For(typeOf[service]); err != nil {
			return nil, nil, &api.Error{Code: api.CodeFailed, Message: fmt.Sprintf("%s, generation %d: %v", s.Component, s.Generation, err),
				Hint: fmt.Sprintf("Nothing was imported. Take a new snapshot, or choose another with %s@GENERATION.", service)}
		}
	}
	return chosen, archives, nil
}

func sendArchive(ctx context.Context, client *api.Client, system, service string, a disnix.Archive) (api.SnapshotTaken, error) {
	r, w := io.Pipe()
	defer r.Close()
	go func() { w.CloseWithError(a.Write(w)) }()
	return client.ImportSnapshot(ctx, system, service, r)
}
