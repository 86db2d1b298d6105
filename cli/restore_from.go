package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// restoreSourceFlags make restore take its data from another system, a backup, or a point in time.
type restoreSourceFlags struct {
	system, backup, remote, at string
	target                     time.Time // the value of --at, as parsed by check
}

func (s *restoreSourceFlags) register(cmd *cobra.Command) {
	cmd.Flags().StringVar(&s.system, "from-system", "", "restore from the service with the same name in another `SYSTEM` (deployed project)")
	cmd.Flags().StringVar(&s.backup, "from-backup", "", "restore from the backup with this `ID`; a time or \"latest\" also selects a backup")
	cmd.Flags().StringVar(&s.at, "at", "", "restore a PostgreSQL server, or one of its databases, to this point in `TIME`")
	cmd.Flags().StringVar(&s.remote, "remote", "", "with --from-backup: `NAME` of the backup remote, if there are several")
}

func (s restoreSourceFlags) isSet() bool { return s != restoreSourceFlags{} }

// check validates the flags. It rejects empty values, such as from an unset shell variable, which would restore the wrong data.
func (s *restoreSourceFlags) check(cmd *cobra.Command) (err error) {
	if cmd.Flags().Changed("at") {
		if s.target, err = parseRestoreTime(s.at, time.Local); err != nil {
			return err
		}
	}
	switch changed := cmd.Flags().Changed; {
	case changed("from-system") && s.system == "", changed("from-backup") && s.backup == "":
		return usagef("", "--from-system and --from-backup need a value")
	case s.at != "" && cmd.Flags().NArg() == 0:
		return usagef("name the PostgreSQL server or one of its databases", "--at is for one service, and none was named")
	case s.at != "" && (changed("dry-run") || changed("node")):
		return usagef("isonomia snapshots shows the periods that can be restored", "--at cannot be combined with --dry-run or --node")
	case s.remote != "" && s.backup == "":
		return usagef("add --from-backup latest", "--remote selects the remote that stores a backup, so it needs --from-backup")
	case s.isSet() && changed("dry-run"):
		return usagef("the plan can be made only after the snapshot is copied, and a dry run copies nothing", "--dry-run cannot be combined with --from-system or --from-backup")
	case s.isSet() && changed("node"):
		return usagef("restore first, and then move the service", "--node cannot be combined with --from-system or --from-backup")
	}
	return nil
}

// buildRestoreRequests returns a restore request for each volume or database that the command selects. how holds the settings common to all.
func (s restoreSourceFlags) buildRestoreRequests(ctx context.Context, client *api.Client, how api.RestoreRequest, args []string, together bool) ([]api.RestoreRequest, error) {
	if how.TakeOver && len(args) == 0 {
		return takeOverRequests(ctx, client, how.System, how.Force)
	}
	if together {
		return applicationRestoreRequests(ctx, client, how.System, args)
	}
	wanted, err := s.restoreRequestPerService(ctx, client, how.System, args)
	if err != nil {
		return nil, err
	}
	wanted[0].TakeOver = how.TakeOver
	wanted[0].Force = how.Force
	if s.isSet() { // copySnapshots groups these requests later, once the snapshots are copied
		return wanted, nil
	}
	return groupRestoreRequests(ctx, client, wanted)
}

// restoreRequestPerService returns a restore request for the named service, or for every service with managed data if none is named.
func (s restoreSourceFlags) restoreRequestPerService(ctx context.Context, client *api.Client, system string, args []string) (all []api.RestoreRequest, _ error) {
	if !s.isSet() || len(args) == 1 {
		return restoreRequests(ctx, client, system, args)
	}
	services, err := managedServices(ctx, client, system)
	if err == nil && len(services) == 0 {
		err = &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("no service of system %s has managed state (data that Isonomia snapshots and restores)", system), Hint: "Deploy the system first."}
	}
	for _, service := range services {
		all = append(all, api.RestoreRequest{System: system, Service: service})
	}
	return all, err
}

// describeSourceAndTarget returns the part of the confirmation prompt that says where the data comes from, and which system receives it.
func (s restoreSourceFlags) describeSourceAndTarget(system string) string {
	if !s.isSet() {
		return ""
	}
	text := fmt.Sprintf(" in system %s with the data of system %s", system, cmp.Or(s.system, system))
	if s.backup != "" {
		text += " in backup " + s.backup
	}
	if s.at != "" {
		text += " as it was at " + s.target.Format(time.RFC3339Nano)
	}
	return text
}

// warnOfSideEffects prints the node's warnings about what else is copied along with another system's data.
func (s restoreSourceFlags) warnOfSideEffects(ctx context.Context, c *console, client *api.Client, wanted []api.RestoreRequest) error {
	if s.system == "" {
		return nil
	}
	for _, req := range wanted {
		shown, err := client.PlanCopySnapshot(ctx, api.CopySnapshotRequest{System: req.System, Service: req.Service, FromSystem: s.system})
		if code := api.CodeOf(err); code == api.CodeNotFound || code == api.CodeConflict { // the copy itself will report the error
			continue
		}
		if err != nil {
			return err
		}
		fmt.Fprint(c.talk(), renderWarnings(shown.Warnings, c.paint(), c.wrapWidth()))
	}
	return nil
}

// copySnapshots copies all source snapshots into this system before anything is restored, and returns the requests that restore the copies. With
// several services, it skips those that the source lacks, and databases whose server is restored as a whole.
func (s restoreSourceFlags) copySnapshots(ctx context.Context, c *console, client *api.Client, wanted []api.RestoreRequest) (copied []api.RestoreRequest, err error) {
	if !s.isSet() {
		return wanted, nil
	}
	wanted, carriers, err := sortServersBeforeDatabases(ctx, client, wanted)
	if err != nil {
		return nil, err
	}
	show := c.display()
	defer show.Close()
	doing := "copying"
	if s.at != "" {
		doing = "recovering"
		show.Line("Taking the data of " + s.target.Format(time.RFC3339Nano) + " from the WAL archive. The service keeps running in the meantime.")
	}
	defer show.Meter(doing).End()
	for _, req := range wanted {
		if server := carriers[req.Service]; slices.Contains(restoredServices(copied), server) {
			show.Line(oneLine(fmt.Sprintf("The data of %s is restored as part of the data of %s.", req.Service, server)))
			continue
		}
		var snap api.Snapshot
		snap, err = client.CopySnapshot(ctx, api.CopySnapshotRequest{System: req.System, Service: req.Service, Generation: req.Generation,
			FromSystem: s.system, FromBackup: backupSelectorWithZone(s.backup), Remote: s.remote, At: s.target, WholeSystem: len(wanted) > 1})
		switch {
		case err == nil:
			req.Service, req.Generation = snap.Service, snap.Generation
			copied = append(copied, req)
			show.Line(oneLine(fmt.Sprintf("Copied the data to this system as snapshot %d of %s (%s).", snap.Generation, req.Service, snap.Why)))
		case len(wanted) > 1 && api.CodeOf(err) == api.CodeNotFound && explain(err).Where == req.Service:
			show.Line(oneLine(fmt.Sprintf("%s keeps its data: %s.", req.Service, explain(err).Message)))
		default:
			return nil, err
		}
	}
	if len(copied) == 0 {
		return nil, err
	}
	return groupRestoreRequests(ctx, client, copied)
}

// sortServersBeforeDatabases puts databases after the servers that host them, and returns the server of each such database.
func sortServersBeforeDatabases(ctx context.Context, client *api.Client, wanted []api.RestoreRequest) (_ []api.RestoreRequest, carriers map[string]string, _ error) {
	if len(wanted) == 1 {
		return wanted, nil, nil
	}
	status, err := client.Status(ctx, wanted[0].System, true)
	carriers = map[string]string{}
	for _, in := range status.Instances {
		if !in.Obsolete && in.Carrier != state.MirrorService {
			carriers[in.Service] = in.Carrier
		}
	}
	return slices.SortedStableFunc(slices.Values(wanted), func(a, b api.RestoreRequest) int {
		return cmp.Compare(carriers[a.Service], carriers[b.Service])
	}), carriers, err
}

// parseRestoreTime parses the value of "restore --at". The seconds may have a fraction.
func parseRestoreTime(text string, zone *time.Location) (time.Time, error) {
	plain := strings.Replace(strings.TrimSpace(text), " UTC", "Z", 1)
	for _, clock := range []string{" 15:04:05", "T15:04:05", " 15:04", "T15:04"} {
		for _, offset := range []string{"", "Z07:00", "Z07", "Z0700", " Z07:00", " Z0700"} {
			if t, err := time.ParseInLocation(time.DateOnly+clock+offset, plain, zone); err == nil && !t.IsZero() {
				return t, nil
			}
		}
	}
	return time.Time{}, usagef("for example --at '2026-12-29 14:03:05' in local time, or --at 2026-12-29T14:03:05.25Z", "--at %q is not a date with a time", text)
}

// walCoverageNotes returns one line per PostgreSQL snapshot with archived WAL, giving the period it covers in a format that restore --at accepts.
func walCoverageNotes(list []api.Snapshot, zone *time.Location) string {
	const layout = "2006-01-02 15:04:05.000000Z07:00"
	var b strings.Builder
	for _, s := range list {
		if !s.CoversFrom.IsZero() {
			fmt.Fprintf(&b, "%s@%d covers %s to %s\n", oneLine(s.Service), s.Generation, s.CoversFrom.In(zone).Format(layout), s.CoversUntil.In(zone).Format(layout))
		}
	}
	return b.String()
}
