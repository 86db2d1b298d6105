//go:build linux

package cli

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/cli/remotelogin"
	"github.com/isonomia-mesh/isonomia/node"
	"github.com/isonomia-mesh/isonomia/node/api"
)

func newBackupFetchCommand(c *console) *cobra.Command {
	var from backupSourceFlags
	var key recoveryKey
	var system, archive, part string
	cmd := &cobra.Command{
		Use:   "fetch [SERVICE[@NUMBER] [DIRECTORY]]",
		Short: "Download a service's data from a backup, without a cluster",
		Long: "Download a volume, host path or service from a backup, and unpack it into a new directory. The directory is DIRECTORY, or\n" +
			"by default SERVICE-NUMBER, where NUMBER is that of the snapshot. With --output, the command instead writes a\n" +
			"tar archive that isonomia snapshots import accepts. Without SERVICE, the command lists the backups and the contents of one\n" +
			"backup.\n\n" +
			"The command needs no running cluster, and writes nothing to the remote (the backup destination). During the download, a\n" +
			"temporary compressed copy needs disk space beside the result.\n\n" + remotelogin.Help,
		Example: "  isonomia backup fetch --from s3://backups --recovery-key-file key\n" +
			"  isonomia backup fetch db -o db.tar --from s3://backups --recovery-key-file key",
		Args: between(0, 2),
		RunE: func(cmd *cobra.Command, args []string) error {
			if archive != "" && (len(args) != 1 || archive == "-") {
				return usagef("for example isonomia backup fetch db -o db.tar", "--output needs a file name and a service, and cannot be combined with a DIRECTORY argument")
			}
			source, err := from.readBackupSource(cmd.Context(), c, &key)
			if err != nil {
				return err
			}
			backup, err := node.OpenBackup(cmd.Context(), source)
			if err != nil {
				return err
			}
			defer backup.Close()
			for _, text := range backup.Contents().Warnings {
				c.warn(text)
			}
			if len(args) == 0 {
				return c.showBackupContents(backup.Contents(), system)
			}
			return c.fetchServiceBackup(cmd.Context(), backup, system, args, archive, part)
		},
	}
	from.register(cmd.Flags())
	cmd.Flags().StringVar(&key.file, "recovery-key-file", "", "`FILE` with the recovery key of the cluster that wrote the backups")
	cmd.Flags().StringVar(&system, "system", "", "`NAME` of the system (deployed project), if several systems have a service of that name")
	cmd.Flags().StringVarP(&archive, "output", "o", "", "write a tar archive to this `FILE`")
	partFlag(cmd, &part)
	return cmd
}

func (c *console) showBackupContents(all api.BackupContents, system string) error {
	all.Snapshots = slices.DeleteFunc(all.Snapshots, func(s api.BackedUpSnapshot) bool { return system != "" && s.System != system })
	var backups, snaps table
	backups.head(c.paint(), "BACKUP", "TIME", "AGO")
	for _, b := range all.Backups {
		backups.row(plain(b.ID), plain(b.At.UTC().Format(time.RFC3339)), plain(ago(c.now(), b.At)))
	}
	snaps.head(c.paint(), "SYSTEM", "SERVICE", "TYPE", "SNAPSHOT", "AGO", "SIZE", "VERDICT")
	for _, s := range all.Snapshots {
		snaps.row(plain(s.System), plain(cmp.Or(s.HostPath, s.Name)), plain(s.Type), plain(number(s.Generation)), plain(ago(c.now(), s.At)), plain(byteSize(s.Size)), plain(s.Verdict))
	}
	return c.printJSONOrText(all, fmt.Sprintf("%s\nBackup %s holds:\n%s", backups.render(c.wrapWidth()), oneLine(all.Backup.ID), snaps.render(c.wrapWidth())))
}

// withHostPathResolved replaces a host path in NAME[@NUMBER] by the name of its volume.
func withHostPathResolved(arg string, all []api.BackedUpSnapshot) string {
	find := func(name string) int {
		return slices.IndexFunc(all, func(s api.BackedUpSnapshot) bool { return s.HostPath != "" && s.HostPath == filepath.Clean(name) })
	}
	typed := withoutSnapshotNumber(arg, func(name string) bool { return find(name) >= 0 })
	if i := find(typed); i >= 0 {
		return all[i].Service + arg[len(typed):]
	}
	return arg
}

func (c *console) fetchServiceBackup(ctx context.Context, backup *node.OfflineBackup, system string, args []string, archive, part string) error {
	service, generation, err := parseGeneration(withHostPathResolved(args[0], backup.Contents().Snapshots))
	if err != nil {
		return err
	}
	snap, err := backup.Find(system, service, generation)
	if err != nil {
		return err
	}
	if generation == 0 {
		for _, reason := range backup.PassedOver(snap) {
			c.warn(oneLine(fmt.Sprintf("taking snapshot %d of %s: %s", snap.Generation, snap.Name, reason)))
		}
	}
	path, err := filepath.Abs(cmp.Or(archive, strings.Join(args[1:], ""), fmt.Sprintf("%s-%d", snap.Service, snap.Generation)))
	if err != nil {
		return err
	}
	beside := filepath.Dir(path) // download next to the result, because /tmp may be too small
	if isSpecialFile(path) {
		beside = "."
	}
	scratch, err := os.MkdirTemp(beside, ".fetch-*")
	if err != nil {
		return err
	}
	meter, what := c.newDownloadProgress(), fmt.Sprintf("snapshot %d of %s/%s", snap.Generation, snap.System, strings.TrimLeft(snap.Name, "./"))
	export := func(w io.Writer) error {
		return backup.ExportPart(ctx, snap, part, scratch, w, func(done, total int64) { meter.update(what, done, total) })
	}
	if archive != "" {
		err = writeOutput(path, 0o600, func(f *os.File) error { return export(f) })
	} else {
		err = c.unpackExport(path, export)
	}
	meter.end()
	if err = errors.Join(err, os.RemoveAll(scratch)); err != nil {
		return err
	}
	if c.json {
		return c.printJSON(map[string]any{"path": path, "backup": backup.Contents().Backup, "snapshot": snap})
	}
	if part != "" {
		what = part + " from " + what
	}
	c.sayf("%s has %s (%s, %s), of %s.", path, oneLine(what), byteSize(snap.Size), snap.Verdict, snap.At.UTC().Format(time.RFC3339))
	return nil
}
