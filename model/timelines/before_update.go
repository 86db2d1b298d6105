package timelines

import (
	"fmt"
	"slices"
	"time"

	"github.com/isonomia-mesh/isonomia/internal/text/suggest"
	"github.com/isonomia-mesh/isonomia/model/budget"
	"github.com/isonomia-mesh/isonomia/model/quantity"
	"github.com/isonomia-mesh/isonomia/model/query"
	"github.com/isonomia-mesh/isonomia/model/state"
)

// This file decides how much time and space the automatic snapshot before an update may take, and describes its expected cost to the user.

// AllowanceBeforeUpdate returns the limits on the cost of the snapshot that a volume or database gets before the newest generation starts.
func AllowanceBeforeUpdate(s *state.State, store state.InstanceSpec) budget.Allowance {
	if state.RequiresSnapshot(s, store) {
		return budget.RequiredSnapshot()
	}
	return budget.OptionalBeforeUpdate()
}

// WhyUnsavable says why no snapshot of a volume or database can be taken before the deployment under way starts anything; "" if one can.
func WhyUnsavable(s *state.State, store state.InstanceSpec) string {
	holder := s.Nodes.At(s.Custody.At(store.CustodyKey()).Node)
	isActive := func(r state.Instance) bool { return r.Phase == state.Active }
	switch {
	case holder.Down:
		return "its node " + holder.Name + " is down"
	case holder.ID != "" && store.Guest != "" && !slices.ContainsFunc(s.ServiceInstances(store.System, store.Guest), isActive):
		return "its server " + store.Guest + " does not run"
	}
	return ""
}

// ChoicesWithoutSnapshot tells the user how to go on if a new image or package cannot get its snapshot.
func ChoicesWithoutSnapshot(isProject bool) string {
	return "To update this once with no way back for that data, add --no-snapshot. To never take that snapshot, set " +
		suggest.InLanguage(isProject, "x-isonomia: {backups: {at_upgrade: false}} for the volume", "at_upgrade = false in the state block")
}

// A plan warns of a snapshot before an update only if its pause or its delay is at least this long.
const (
	minPauseForWarning = time.Second
	minDelayForWarning = 10 * time.Second
)

// DescribeForecast says why a snapshot before an update will not be taken, or what it costs. The text is empty if the snapshot is cheap.
func DescribeForecast(s *state.State, store state.InstanceSpec, f budget.Forecast) (text string, isTaken bool) {
	allowed := AllowanceBeforeUpdate(s, store)
	obstacle := allowed.Obstacle(f)
	if f.Lack > 0 {
		obstacle = budget.NoRoom
	} else if s.Custody.At(store.CustodyKey()).LeavesTimeline() {
		return "", true
	} else if allowed.Required && state.MustSave(s, s.Instances.At(store.Key)) {
		obstacle = budget.NoObstacle // the program is stopped anyway, and the limit on pauses applies only to a freeze
	}
	switch why := DescribeObstacle(obstacle, f); {
	case why != "" && s.UpdateUnderWay(store.System).Saved[store.CustodyKey()].Required:
		return DescribeMissingSnapshot(store, why), false
	case why != "" && allowed.Required:
		return fmt.Sprintf("this update will probably fail, because %s requires a snapshot first, and the snapshot cannot be taken: %s", store.Service, why), false
	case why != "":
		return DescribeSkippedSnapshot(s, store, why), false
	case f.IsSmall() || f.Pause() < minPauseForWarning && f.Copy < minDelayForWarning:
		return "", true
	}
	return fmt.Sprintf("%s gets a snapshot before this update. The snapshot takes %s, and pauses the programs that use the data for %s",
		store.Service, formatEstimatedDuration(f.Copy+f.Pause(), f), formatEstimatedDuration(f.Pause(), f)), true
}

// DescribeSkippedSnapshot warns that an update goes ahead without a snapshot of a volume or database, and names its newest earlier snapshot.
func DescribeSkippedSnapshot(s *state.State, store state.InstanceSpec, why string) string {
	left := "No earlier snapshot exists"
	if newest, ok := s.NewestOwn(store.CustodyKey(), func(x state.Snapshot) bool { return !x.Bad() }); ok {
		left = fmt.Sprintf("The newest snapshot is number %d, taken at %s", newest.Generation, newest.At.UTC().Format("2006-01-02 15:04 UTC"))
	}
	return fmt.Sprintf("%s gets no snapshot before this update: %s. %s", store.Service, why, left)
}

// DescribeMissingSnapshot says that a new image or package needs a snapshot which cannot be taken.
func DescribeMissingSnapshot(store state.InstanceSpec, why string) string {
	return fmt.Sprintf("the new version can change the data of %s, and no snapshot of that data can be taken first: %s", store.Service, why)
}

// DescribeObstacle tells the user why a snapshot is not taken. It returns "" for NoObstacle.
func DescribeObstacle(obstacle budget.Obstacle, f budget.Forecast) string {
	switch {
	case obstacle == budget.NoRoom:
		return fmt.Sprintf("the snapshot would take %s of disk space, which is %s more than is available", formatApproximateSize(f.Growth), formatApproximateSize(f.Lack))
	case obstacle == budget.LongDelay:
		return fmt.Sprintf("copying %s would take %s", formatApproximateSize(f.NewBytes), formatEstimatedDuration(f.Copy, f))
	case obstacle == budget.LongPause && f.BusyRead > f.Walk:
		return fmt.Sprintf("the programs that use the data would be paused for %s, while the snapshot reads %s of files that they are writing", formatEstimatedDuration(f.Pause(), f), formatApproximateSize(f.BusyBytes))
	case obstacle == budget.LongPause && f.Partial:
		return fmt.Sprintf("the programs that use the data would be paused for %s, while the snapshot checks more than %d files", formatEstimatedDuration(f.Pause(), f), f.Entries)
	case obstacle == budget.LongPause:
		return fmt.Sprintf("the programs that use the data would be paused for %s, while the snapshot checks %d files", formatEstimatedDuration(f.Pause(), f), f.Entries)
	}
	return ""
}

// RemedyForObstacle tells the user what to change if scheduled snapshots are skipped for lack of space, or because they would pause too long.
func RemedyForObstacle(s *state.State, store state.InstanceSpec, obstacle budget.Obstacle) string {
	remedy := "Free some disk space, or add a backup remote on another disk"
	if obstacle == budget.LongPause {
		remedy = "Snapshots of large files need no pause if the node's data directory is on XFS or btrfs, or if you set " + suggest.InLanguage(query.RunsComposeProject(s, store.System), "x-isonomia: {mirror: true}", "mirror = true")
	}
	if policy := s.PolicyOf(store.CustodyKey()); policy.SecondCopy && policy.Copies == 1 {
		remedy += ". If the data needs no second copy on another node, set " + suggest.InLanguage(query.RunsComposeProject(s, store.System), "x-isonomia: {copies: 1}", "copies = 1")
	}
	return remedy
}

func formatEstimatedDuration(d time.Duration, f budget.Forecast) string {
	unit := time.Second
	if d > 2*time.Minute {
		unit = time.Minute
	}
	switch rounded := quantity.Duration(max(d.Round(unit), time.Second)); {
	case f.Partial:
		return "at least " + rounded
	case d < time.Second:
		return "less than " + rounded
	default:
		return "about " + rounded
	}
}

func formatApproximateSize(bytes int64) string {
	if bytes >= 1<<30 {
		return fmt.Sprintf("%.1f GiB", float64(bytes)/(1<<30))
	}
	return fmt.Sprintf("%d MiB", max(bytes>>20, 1))
}

// CannotLeave returns the services whose data should move out of a server (carrier), but cannot, because no instance can dump it any more.
func CannotLeave(s *state.State, carrier string) (services []string) {
	system, server, _ := state.SplitCustodyKey(carrier)
	runs := slices.ContainsFunc(s.ServiceInstances(system, server), func(r state.Instance) bool { return r.RunsServer(carrier) })
	for _, component := range s.Carried(carrier) {
		_, service, _ := state.SplitCustodyKey(component)
		held := s.Custody.At(component)
		all := s.ServiceInstances(system, service)
		leaves := func(r state.Instance) bool { return !r.Obsolete && r.CustodyKey() == component && r.Carrier != carrier }
		canDump := runs && slices.ContainsFunc(all, func(r state.Instance) bool { return held.IsWith(r.InstanceSpec) })
		if held.Node != "" && slices.ContainsFunc(all, leaves) && !canDump {
			services = append(services, service)
		}
	}
	return services
}
