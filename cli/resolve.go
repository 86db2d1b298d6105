package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"sync"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/activate/filecopy"
	"github.com/isonomia-mesh/isonomia/internal/durable"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client/pack"
)

func newSnapshotResolveCommand(c *console) *cobra.Command {
	var system, part string
	cmd := &cobra.Command{
		Use:   "resolve SERVICE[@NUMBER] [DIRECTORY]",
		Short: "Unpack a snapshot into a new directory, and print its path",
		Long: "Unpack a snapshot into a new directory on this machine, so that you can examine its files with other tools. The command uses\n" +
			"the newest snapshot, unless NUMBER names another snapshot. The new directory is DIRECTORY, or by default\n" +
			"SERVICE-NUMBER in the current directory. The running service does not change.\n\n" +
			"Files get the permissions, ACLs and times that they have in the snapshot, and also the owners if you are root. The setuid\n" +
			"and setgid bits of files are not restored. The command fails if this machine's file system cannot store a file as it is.",
		Example:           "  isonomia snapshots resolve uploads@12\n  grep -r smith \"$(isonomia snapshots resolve uploads /tmp/uploads)\"",
		Args:              between(1, 2),
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: c.withClient(func(cmd *cobra.Command, client *api.Client, args []string) error {
			service, generation, err := parseGeneration(args[0])
			if err != nil {
				return err
			}
			snap, err := findSnapshot(cmd.Context(), client, system, service, generation)
			if err != nil {
				return err
			}
			dir := fmt.Sprintf("%s-%d", snap.Service, snap.Generation)
			if len(args) == 2 {
				dir = args[1]
			}
			if dir, err = filepath.Abs(dir); err != nil {
				return err
			}
			err = c.unpackExport(dir, func(w io.Writer) error {
				return client.ExportSnapshotPart(cmd.Context(), system, snap.Service+"/"+snap.Container, snap.Generation, part, w)
			})
			if err != nil {
				return err
			}
			if c.json {
				return c.printJSON(map[string]any{"path": dir, "service": snap.Service, "generation": snap.Generation, "id": snap.ID})
			}
			_, err = fmt.Fprintln(c.out, dir)
			return err
		}),
	}
	systemFlag(cmd, &system)
	partFlag(cmd, &part)
	return cmd
}

// findSnapshot returns the service's snapshot with the given generation; 0 means the newest.
func findSnapshot(ctx context.Context, client *api.Client, system, service string, generation uint64) (api.Snapshot, error) {
	list, err := client.Snapshots(ctx, system, service)
	if err != nil {
		return api.Snapshot{}, err
	}
	if generation == 0 {
		list = api.NewestSnapshots(list)
	}
	for _, s := range list {
		if generation == 0 || s.Generation == generation {
			return s, nil
		}
	}
	return api.Snapshot{}, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("there is no such snapshot of %s", service), Hint: "See isonomia snapshots " + service + "."}
}

// unpackExport makes a new directory of the tar archive that export writes.
func (c *console) unpackExport(dir string, export func(io.Writer) error) error {
	err := pack.Appear(dir, func(work string) error {
		r, w := io.Pipe()
		var exporting sync.WaitGroup
		defer exporting.Wait()
		exporting.Go(func() { w.CloseWithError(export(w)) })
		err := filecopy.UnpackExport(r, work, c.note)
		r.CloseWithError(err)
		return err
	})
	if errors.Is(err, filecopy.ErrCannotStore) {
		return &api.Error{Code: api.CodeFailed, Message: fmt.Sprintf("unpack into %s: %v", dir, err),
			Hint: "Choose a directory on another file system, or only some files with --path. Or get a tar archive: isonomia snapshots export, or isonomia backup fetch --output."}
	}
	if err != nil {
		return err
	}
	return durable.SyncDir(filepath.Dir(dir))
}
