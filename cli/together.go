package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// A snapshot or restore of several services sends one request per application. The agent's plan says which volumes and databases belong together.

// groupByApplication groups volumes and databases by application. groupOf returns first, followed by the items of rest in the same application.
func groupByApplication(stores api.Stores, groupOf func(first api.Store, rest api.Stores) (api.Stores, error)) (groups []api.Stores, _ error) {
	for len(stores) > 0 {
		group, err := groupOf(stores[0], stores[1:])
		if err != nil {
			return nil, err
		}
		groups = append(groups, group)
		stores = slices.DeleteFunc(slices.Clone(stores[1:]), func(x api.Store) bool { return slices.Contains(new(group[1:]).Services(), x.Service) })
	}
	return groups, nil
}

// otherGroupMembers returns a group without its i-th member, or nil if no member remains.
func otherGroupMembers(group api.Stores, i int) *api.Stores {
	if len(group) == 1 {
		return nil
	}
	return new(slices.Delete(slices.Clone(group), i, i+1))
}

// groupSnapshotRequests merges per-service snapshot requests into one request per snapshot group (an application's data at one moment).
func groupSnapshotRequests(ctx context.Context, client *api.Client, each []api.SnapshotRequest) (joined []api.SnapshotRequest) {
	var stores api.Stores
	for _, req := range each {
		stores = append(stores, api.Store{Service: req.Service})
	}
	groups, _ := groupByApplication(stores, func(first api.Store, rest api.Stores) (api.Stores, error) {
		var shown api.ActionPlan
		if len(rest) > 0 { // ignore errors, which the snapshot request itself will report
			shown, _ = client.PlanSnapshot(ctx, api.SnapshotRequest{System: each[0].System, Service: first.Service, With: &rest})
		}
		return append(api.Stores{first}, shown.With...), nil
	})
	for _, group := range groups {
		joined = append(joined, api.SnapshotRequest{System: each[0].System, Service: group[0].Service, Why: each[0].Why, With: otherGroupMembers(group, 0)})
	}
	return joined
}

// groupRestoreRequests groups restores by application, so that each group uses snapshots from the same moment. It fails if any restore's plan fails.
func groupRestoreRequests(ctx context.Context, client *api.Client, each []api.RestoreRequest) (paired []api.RestoreRequest, _ error) {
	if len(each) == 1 || each[0].TakeOver {
		return each, nil
	}
	var stores api.Stores
	for _, req := range each {
		stores = append(stores, api.Store{Service: req.Service, Generation: req.Generation})
	}
	groups, err := groupByApplication(stores, func(first api.Store, rest api.Stores) (api.Stores, error) {
		return planRestoreGroup(ctx, client, each[0].System, first, rest)
	})
	for _, group := range groups {
		paired = append(paired, restoreRequestsForGroup(each[0].System, group)...)
	}
	return paired, err
}

func planRestoreGroup(ctx context.Context, client *api.Client, system string, first api.Store, rest api.Stores) (api.Stores, error) {
	shown, err := client.PlanRestore(ctx, api.RestoreRequest{System: system, Service: first.Service, Generation: first.Generation, With: &rest})
	if len(shown.With) > 0 {
		first.Generation = shown.Generation
	}
	return append(api.Stores{first}, shown.With...), err
}

func restoreRequestsForGroup(system string, group api.Stores) (each []api.RestoreRequest) {
	for i, store := range group {
		each = append(each, api.RestoreRequest{System: system, Service: store.Service, Generation: store.Generation, With: otherGroupMembers(group, i)})
	}
	return each
}

// applicationRestoreRequests implements "restore --together". If only one volume or database is named, the rest of its application is restored too.
func applicationRestoreRequests(ctx context.Context, client *api.Client, system string, args []string) ([]api.RestoreRequest, error) {
	var stores api.Stores
	for _, arg := range args {
		service, generation, err := parseGeneration(arg)
		if err != nil {
			return nil, err
		}
		stores = append(stores, api.Store{Service: service, Generation: generation})
	}
	if len(args) == 1 {
		managed, err := managedServices(ctx, client, system)
		if err != nil {
			return nil, err
		}
		for _, service := range managed {
			stores = append(stores, api.Store{Service: service})
		}
	}
	group, err := planRestoreGroup(ctx, client, system, stores[0], stores[1:])
	if err == nil && len(group) < max(len(args), 2) {
		err = &api.Error{Code: api.CodeConflict, Message: "--together is for several volumes or databases of one application, but found only " + strings.Join(group.Services(), ", "),
			Hint: "See isonomia snapshots, or restore each volume or database separately. --together also needs this release on all nodes."}
	}
	return restoreRequestsForGroup(system, group), err
}

// firstRestoreOfEachGroup drops the requests that an earlier request of the same group already covers.
func firstRestoreOfEachGroup(paired []api.RestoreRequest) (leading []api.RestoreRequest) {
	var covered []string
	for _, req := range paired {
		if !slices.Contains(covered, req.Service) {
			leading = append(leading, req)
			covered = append(covered, req.With.Services()...)
		}
	}
	return leading
}

// servicesToTakeOver returns the service of an instance on a dead node or, for a mirror disk without a replica, the services that use the disk.
func servicesToTakeOver(ctx context.Context, client *api.Client, status api.Status, in api.Instance) (services []string) {
	if in.Container != state.MirrorContainer {
		return []string{in.Service}
	}
	if _, err := client.PlanRestore(ctx, api.RestoreRequest{System: in.System, Service: in.Service, TakeOver: true}); api.CodeOf(err) != api.CodeNotFound {
		return []string{in.Service}
	}
	for _, store := range status.Instances {
		if store.Stranded && store.Carrier == in.Service {
			services = append(services, store.Service)
		}
	}
	return services
}

// takeOverRequests returns a take-over (a restore on another node) for each volume or database whose node is down. It fails if any plan fails.
func takeOverRequests(ctx context.Context, client *api.Client, system string, force bool) (each []api.RestoreRequest, _ error) {
	status, err := client.Status(ctx, system, true)
	if err != nil {
		return nil, err
	}
	var stranded []string
	for _, in := range status.Instances {
		if in.Stranded && in.Carrier == "" {
			stranded = append(stranded, servicesToTakeOver(ctx, client, status, in)...)
		}
	}
	if len(stranded) == 0 {
		stranded = status.StrandedUndeployed
	}
	if len(stranded) == 0 {
		return nil, &api.Error{Code: api.CodeConflict, Message: fmt.Sprintf("there is nothing to take over: no data of system %s is on a node that is down", system),
			Hint: "See isonomia status."}
	}
	for _, service := range stranded {
		req := api.RestoreRequest{System: system, Service: service, TakeOver: true, Force: force}
		if _, err := client.PlanRestore(ctx, req); api.CodeOf(err) == api.CodeNotFound && len(stranded) > 1 {
			return nil, withHint(err, "nothing was done. Start the failed node again. If that machine is gone for good, isonomia remove restarts the services whose data has a copy elsewhere")
		} else if err != nil {
			return nil, err
		}
		each = append(each, req)
	}
	return each, nil
}

func sortByServiceOrder[A any](services []string, answers []A, service func(A) string) []A {
	slices.SortStableFunc(answers, func(a, b A) int { return slices.Index(services, service(a)) - slices.Index(services, service(b)) })
	return answers
}

func printUndoCommands(c *console, wanted []api.RestoreRequest, done []api.Restored) {
	told := map[string]bool{}
	for _, one := range done {
		if one.Safety == 0 || told[one.Service] { // the restore had no previous data to save, or the service's undo command is already printed
			continue
		}
		var mates, back []string
		if i := slices.IndexFunc(wanted, func(req api.RestoreRequest) bool { return req.Service == one.Service }); i >= 0 {
			mates = wanted[i].With.Services()
		}
		for _, x := range done {
			if x.Safety != 0 && (x.Service == one.Service || slices.Contains(mates, x.Service)) {
				told[x.Service] = true
				back = append(back, fmt.Sprintf("%s@%d", oneLine(x.Service), x.Safety))
			}
		}
		switch {
		case len(done) == 1:
			c.sayf("The previous data is saved as snapshot %d. To bring it back: isonomia restore %s", one.Safety, back[0])
		case len(back) == 1:
			c.sayf("To bring the previous data back: isonomia restore %s", back[0])
		default:
			c.sayf("To bring the previous data back: isonomia restore --together %s", strings.Join(back, " "))
		}
	}
}
