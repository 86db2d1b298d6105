package cli

import (
	"context"
	"fmt"
	"strings"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// A snapshot or restore of several services sends one request per application. The agent's plan says which volumes and databases belong together.

// groupSnapshotRequests merges per-service snapshot requests into one request per snapshot group (an application's data at one moment).
func groupSnapshotRequests(ctx context.Context, client *api.Client, each []api.SnapshotRequest) (joined []api.SnapshotRequest) {
	var stores api.Stores
	for _, req := range each {
		stores = append(stores, api.Store{Service: req.Service})
	}
	for len(stores) > 0 {
		req, rest := api.SnapshotRequest{System: each[0].System, Service: stores[0].Service, Why: each[0].Why, NewDisk: each[0].NewDisk}, stores[1:]
		if len(rest) > 0 { // ignore errors, which the snapshot request itself will report
			if shown, _ := client.PlanSnapshot(ctx, api.SnapshotRequest{System: req.System, Service: req.Service, With: &rest}); len(shown.With) > 0 {
				req.With = &shown.With
			}
		}
		joined, stores = append(joined, req), rest.Except(req.With)
	}
	return joined
}

// restoreOfEachMember returns a request for each volume and database of the groups, so that each one's plan can be shown.
func restoreOfEachMember(groups ...api.RestoreRequest) (each []api.RestoreRequest) {
	for _, req := range groups {
		each = append(each, req)
		all := append(api.Stores{{Service: req.Service, Generation: req.Generation}}, req.With.All()...)
		for _, mate := range all[1:] {
			each = append(each, api.RestoreRequest{System: req.System, Service: mate.Service, Generation: mate.Generation, With: new(all.Except(&api.Stores{mate}))})
		}
	}
	return each
}

func printUndoCommands(c *console, groups [][]api.Restored) {
	for _, group := range groups {
		var back []string
		for _, x := range group {
			if x.Safety != 0 {
				back = append(back, fmt.Sprintf("%s@%d", oneLine(x.Service), x.Safety))
			}
		}
		switch {
		case len(back) == 0: // the restore had no previous data to save
		case len(groups) == 1 && len(group) == 1:
			c.sayf("The previous data is saved as snapshot %d. To bring it back: isonomia restore %s", group[0].Safety, back[0])
		case len(back) == 1:
			c.sayf("To bring the previous data back: isonomia restore %s", back[0])
		default:
			c.sayf("To bring the previous data back: isonomia restore --together %s", strings.Join(back, " "))
		}
	}
}
