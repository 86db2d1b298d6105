package cli

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// A command about several services sends one request for each application. The agent's plan says which stores go together;
// that of an earlier release names none.

// byApplication returns groups of stores. groupOf returns first, and those of the rest that go with it.
func byApplication(stores api.Stores, groupOf func(first api.Store, rest api.Stores) (api.Stores, error)) (groups []api.Stores, _ error) {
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

// matesOf returns a group without one of its stores; nil if none is left.
func matesOf(group api.Stores, i int) *api.Stores {
	if len(group) == 1 {
		return nil
	}
	return new(slices.Delete(slices.Clone(group), i, i+1))
}

// joinSnapshots returns one request for each cut.
func joinSnapshots(ctx context.Context, client *api.Client, each []api.SnapshotRequest) (joined []api.SnapshotRequest) {
	var stores api.Stores
	for _, req := range each {
		stores = append(stores, api.Store{Service: req.Service})
	}
	groups, _ := byApplication(stores, func(first api.Store, rest api.Stores) (api.Stores, error) {
		var shown api.ActionPlan
		if len(rest) > 0 { // the snapshot itself says what is wrong
			shown, _ = client.PlanSnapshot(ctx, api.SnapshotRequest{System: each[0].System, Service: first.Service, With: &rest})
		}
		return append(api.Stores{first}, shown.With...), nil
	})
	for _, group := range groups {
		joined = append(joined, api.SnapshotRequest{System: each[0].System, Service: group[0].Service, Why: each[0].Why, With: matesOf(group, 0)})
	}
	return joined
}

// pairRestores returns the restores with the numbers of one moment, each With the others of its application. It fails if one would.
func pairRestores(ctx context.Context, client *api.Client, each []api.RestoreRequest) (paired []api.RestoreRequest, _ error) {
	if len(each) == 1 || each[0].TakeOver {
		return each, nil
	}
	var stores api.Stores
	for _, req := range each {
		stores = append(stores, api.Store{Service: req.Service, Generation: req.Generation})
	}
	groups, err := byApplication(stores, func(first api.Store, rest api.Stores) (api.Stores, error) {
		return restoreGroup(ctx, client, each[0].System, first, rest)
	})
	for _, group := range groups {
		paired = append(paired, restoresOf(each[0].System, group)...)
	}
	return paired, err
}

func restoreGroup(ctx context.Context, client *api.Client, system string, first api.Store, rest api.Stores) (api.Stores, error) {
	shown, err := client.PlanRestore(ctx, api.RestoreRequest{System: system, Service: first.Service, Generation: first.Generation, With: &rest})
	if hasNoPlans(err) {
		return api.Stores{first}, nil
	}
	if len(shown.With) > 0 {
		first.Generation = shown.Generation
	}
	return append(api.Stores{first}, shown.With...), err
}

// hasNoPlans reports whether the error of a plan comes from an agent that does not know the route.
func hasNoPlans(err error) bool {
	return api.CodeOf(err) == api.CodeNotFound && strings.HasPrefix(explain(err).Message, "there is no POST /v1/")
}

func restoresOf(system string, group api.Stores) (each []api.RestoreRequest) {
	for i, store := range group {
		each = append(each, api.RestoreRequest{System: system, Service: store.Service, Generation: store.Generation, With: matesOf(group, i)})
	}
	return each
}

// restoresTogether returns the restores of the named stores. A single one brings the others of its application along.
func restoresTogether(ctx context.Context, client *api.Client, system string, args []string) ([]api.RestoreRequest, error) {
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
	group, err := restoreGroup(ctx, client, system, stores[0], stores[1:])
	if err == nil && len(group) < max(len(args), 2) {
		err = &api.Error{Code: api.CodeConflict, Message: "--together is for several volumes or databases of one application, but found only " + strings.Join(group.Services(), ", "),
			Hint: "See isonomia snapshots, or restore each volume or database separately. --together also needs this release on all nodes."}
	}
	return restoresOf(system, group), err
}

// leadingRestores leaves out the requests that an earlier one carries out.
func leadingRestores(paired []api.RestoreRequest) (leading []api.RestoreRequest) {
	var covered []string
	for _, req := range paired {
		if !slices.Contains(covered, req.Service) {
			leading = append(leading, req)
			covered = append(covered, req.With.Services()...)
		}
	}
	return leading
}

// takenOverFor returns the service of a stranded instance; for a mirror without a second copy, the states on it.
func takenOverFor(ctx context.Context, client *api.Client, status api.Status, in api.Instance) (services []string) {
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

// strandedRestores returns a take-over for each store of a system whose node is down. It fails if one would.
func strandedRestores(ctx context.Context, client *api.Client, system string, force bool) (each []api.RestoreRequest, _ error) {
	status, err := client.Status(ctx, system, true)
	if err != nil {
		return nil, err
	}
	var stranded []string
	for _, in := range status.Instances {
		if in.Stranded && in.Carrier == "" {
			stranded = append(stranded, takenOverFor(ctx, client, status, in)...)
		}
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

// inOrderOf sorts answers like the services that a command has named.
func inOrderOf[A any](services []string, answers []A, service func(A) string) []A {
	slices.SortStableFunc(answers, func(a, b A) int { return slices.Index(services, service(a)) - slices.Index(services, service(b)) })
	return answers
}

// sayWayBack names the command that undoes each restore.
func sayWayBack(c *console, wanted []api.RestoreRequest, done []api.Restored) {
	told := map[string]bool{}
	for _, one := range done {
		if one.Safety == 0 || told[one.Service] { // there were no other data to save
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
