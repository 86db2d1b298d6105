package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/cli/disnix"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/internal/text/textfile"
	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/ids"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/model/types"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/nix"
	"github.com/isonomia-mesh/isonomia/node/client/pack"
)

// importReportFile is written next to a model imported from Disnix, and holds the notes about the conversion.
const importReportFile = "IMPORT.txt"

func newImportCommand(c *console) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "import",
		Short: "Import a deployment and its data from Disnix",
		Long: "Migrate from Disnix, the Nix-based deployment tool. The subcommand disnix converts a Disnix manifest into an HCL model, and\n" +
			"the subcommand dysnomia imports the snapshots of its data.\n\n" +
			"To import the volumes of a Docker Compose project, use isonomia up --from-docker instead.",
		Example: "  isonomia import disnix manifest.xml -o shop\n  isonomia import dysnomia /var/state/dysnomia",
		Args:    noArguments,
		RunE:    func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(withFileArguments(newImportDisnixCommand(c)), withFileArguments(newImportDysnomiaCommand(c)))
	return cmd
}

func newImportDisnixCommand(c *console) *cobra.Command {
	var dir, idsFile string
	cmd := &cobra.Command{
		Use:   "disnix MANIFEST",
		Short: "Convert a Disnix manifest into an HCL model",
		Long: "Convert the manifest that disnix-manifest has built into an HCL model (Isonomia's own format for describing services), and\n" +
			"write the model to a new directory. The command lists what it changed, what it left out and what you still have to do.\n\n" +
			"Run the command on a machine whose Nix store contains the packages, because the commands of the services are read from those\n" +
			"packages. No cluster is needed.",
		Example: "  isonomia import disnix manifest.xml -o shop\n  isonomia import disnix ./result --ids ids.nix --json",
		Args:    between(1, 1),
		RunE: func(_ *cobra.Command, args []string) error {
			m, err := convertDisnixManifest(args[0], idsFile)
			if err != nil {
				return err
			}
			if err := pack.Appear(filepath.Clean(dir), func(work string) error { return writeImportedModel(work, m) }); err != nil {
				return err
			}
			if _, diags := config.ParseKnown(state.Source{Files: m.Files}); diags.HasErrors() {
				return &api.Error{Code: api.CodeInvalidModel, Message: fmt.Sprintf("the model is written to %s, but needs a correction: %v", dir, diags),
					Hint: fmt.Sprintf("Read %s in that directory. isonomia config check shows where the mistakes are.", importReportFile)}
			}
			return c.printJSONOrText(map[string]any{"directory": dir, "notes": m.Notes}, fmt.Sprintf("%s\nWrote the model to %s, and saved this list there as %s.\n", m.Report(), dir, importReportFile))
		},
	}
	cmd.Flags().StringVarP(&dir, "output", "o", "model", "`DIR` to create")
	cmd.Flags().StringVar(&idsFile, "ids", "", "`FILE` with the ports of the services: ids.nix or ports.nix of Dynamic Disnix")
	return cmd
}

func convertDisnixManifest(manifest, idsFile string) (m disnix.Model, err error) {
	numbers := ids.Resources{}
	if idsFile != "" {
		if err := readIDs(numbers, idsFile); err != nil {
			return m, err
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

func writeImportedModel(dir string, m disnix.Model) error {
	err := durable.WriteFile(filepath.Join(dir, importReportFile), []byte(m.Report()), 0o644)
	for name, text := range m.Files {
		err = errors.Join(err, durable.WriteFile(filepath.Join(dir, name), text, 0o644))
	}
	return errors.Join(err, os.Chmod(dir, 0o755))
}

type importedSnapshots struct {
	Imported []importedSnapshot `json:"imported"`
	LeftOut  []string           `json:"left_out"` // the Dysnomia components that were not imported
}

type importedSnapshot struct {
	From     disnix.Snapshot   `json:"from"`
	Snapshot api.SnapshotTaken `json:"snapshot"`
}

func newImportDysnomiaCommand(c *console) *cobra.Command {
	var system string
	cmd := &cobra.Command{
		Use:   "dysnomia DIR [SERVICE...]",
		Short: "Import Dysnomia snapshots as snapshots of deployed services",
		Long: "Read a state directory of Dysnomia, and import the newest snapshot of each component as a snapshot of the deployed service\n" +
			"with the same name. The import does not change the running services. To load the imported data, run isonomia restore.\n\n" +
			"To import a component with a different name, write SERVICE=CONTAINER/COMPONENT. To import an older snapshot, add @NUMBER\n" +
			"to either form.",
		Example: "  isonomia import dysnomia /var/state/dysnomia\n  isonomia import dysnomia ./dysnomia db=mysql-production/shopDB@3",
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
			chosen, archives, err := chooseDysnomiaSnapshots(all, status, args[1:])
			if err != nil {
				return err
			}
			var out importedSnapshots
			for _, service := range state.SortedKeys(chosen) {
				from := chosen[service]
				taken, err := uploadDysnomiaArchive(cmd.Context(), client, system, service, archives[service])
				if err != nil {
					return fmt.Errorf("import %s: %w", from.Component, err)
				}
				delete(all, from.Component)
				if out.Imported = append(out.Imported, importedSnapshot{from, taken}); !c.json {
					c.sayf("%s, snapshot %d, is now %s@%d.", oneLine(from.Component), from.Generation, service, taken.Generation)
					if taken.Container == types.Subversion {
						c.sayf("  The imported repository has no history, because Dysnomia saves only the newest revision.")
					}
				}
			}
			if out.LeftOut = append([]string{}, state.SortedKeys(all)...); c.json {
				return c.printJSON(out)
			}
			for _, component := range out.LeftOut {
				c.sayf("%[1]s is left out. To import it, give SERVICE=%[1]s.", oneLine(component))
			}
			c.sayf("To load the imported data into a service: isonomia restore --system %s SERVICE", status.System)
			return nil
		}),
	}
	systemFlag(cmd, &system)
	return cmd
}

// chooseDysnomiaSnapshots returns the Dysnomia snapshots to import and their archives, by service. It validates all of them before any is uploaded.
func chooseDysnomiaSnapshots(all map[string][]disnix.Snapshot, status api.Status, args []string) (map[string]disnix.Snapshot, map[string]disnix.Archive, error) {
	typeOf := map[string]string{}
	for _, in := range status.Instances {
		if in.Managed && !in.Obsolete && in.Container != state.MirrorContainer {
			typeOf[in.Service] = in.Container
		}
	}
	chosen, err := disnix.Match(all, state.SortedKeys(typeOf), args)
	if err != nil {
		return nil, nil, &api.Error{Code: api.CodeUsage, Message: err.Error(), Hint: "Deploy the model first. To choose the Dysnomia component for a service, write SERVICE=CONTAINER/COMPONENT."}
	}
	archives := map[string]disnix.Archive{}
	for _, service := range state.SortedKeys(chosen) {
		s := chosen[service]
		if archives[service], err = s.For(typeOf[service]); err != nil {
			return nil, nil, &api.Error{Code: api.CodeFailed, Message: fmt.Sprintf("%s, snapshot %d: %v", s.Component, s.Generation, err),
				Hint: fmt.Sprintf("Nothing was imported. Take a new snapshot, or choose another with %s@NUMBER.", service)}
		}
	}
	return chosen, archives, nil
}

func uploadDysnomiaArchive(ctx context.Context, client *api.Client, system, service string, a disnix.Archive) (api.SnapshotTaken, error) {
	r, w := io.Pipe()
	defer r.Close()
	go func() { w.CloseWithError(a.Write(w)) }()
	return client.ImportSnapshot(ctx, system, service, r)
}
