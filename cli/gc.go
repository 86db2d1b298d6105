package cli

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/api"
)

// collection is one run of gc: a dry run, confirmation, deletion.
type collection struct {
	*console
	req  api.GCRequest
	keep int
	yes  bool
}

func newGCCommand(c *console) *cobra.Command {
	g := &collection{console: c}
	cmd := &cobra.Command{
		Use:   "gc",
		Short: "Delete unused data, logs, images, packages and old snapshots",
		Long: "Delete data that no service uses any more, on every node that is up. This means old copies on nodes that a service has moved\n" +
			"away from, and the data of services and volumes that you have removed from the Compose files or the model. A last snapshot\n" +
			"of such data is kept. The command first shows what it would delete, and deletes nothing beyond that list.\n\n" +
			"Data that the last deployed files still name is kept, even after down or undeploy. To delete it, name it with --service,\n" +
			"alone or with --keep 0. Or use isonomia down --volumes, or isonomia undeploy --delete-state.\n\n" +
			"With --keep N, the command also deletes all but the newest N snapshots of each service. It never deletes the newest snapshot\n" +
			"of a deployed service, the newest verified snapshot, or a snapshot that a rollback needs. Snapshots that were taken for\n" +
			"restores, updates and moves are counted separately. --keep 0 deletes all snapshots of services whose data is deleted.\n\n" +
			"If an old copy contains data that is in no snapshot, that data is first saved as a stray snapshot. A stray snapshot is kept\n" +
			"for manual recovery, and is never treated as the newest snapshot. --strays deletes stray snapshots. While the node with a\n" +
			"service's newest data is down, the service's old copies and replicas are kept.\n\n" +
			"The files that a moved container wrote outside its volumes are deleted without a snapshot. So is the log that a service\n" +
			"has left on a node where it no longer runs.\n\n" +
			"Without --service, the command also deletes the unused images, packages and build outputs of all projects, and their disk\n" +
			"space is freed immediately. Anything that a rollback or a running deployment needs is kept. The disk space of deleted\n" +
			"snapshots is freed within a few hours.",
		Example: "  isonomia gc\n  isonomia gc --service volume-uploads --keep 0 --yes",
		Args:    noArguments,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if cmd.Flags().Changed("keep") {
				g.req.Keep = &g.keep
			}
			return g.run(cmd.Context())
		},
	}
	systemFlag(cmd, &g.req.System)
	cmd.Flags().StringSliceVar(&g.req.Services, "service", nil, "delete only data and snapshots of this `SERVICE` (repeatable)")
	cmd.Flags().IntVar(&g.keep, "keep", 0, "delete all but the newest `N` snapshots of each service (default: delete none)")
	cmd.Flags().BoolVar(&g.req.Strays, "strays", false, "also delete stray snapshots, and damaged databases that were set aside")
	cmd.Flags().BoolVarP(&g.yes, "yes", "y", false, "do not ask for confirmation")
	return cmd
}

func (g *collection) run(ctx context.Context) error {
	if g.keep < 0 {
		return usagef("for example --keep 5", "--keep must not be negative")
	}
	if err := g.needsYes(g.yes, "gc"); err != nil {
		return err
	}
	client, err := g.client()
	if err != nil {
		return err
	}
	g.req.Packages = len(g.req.Services) == 0
	look := g.req
	look.DryRun = true
	found, err := client.GC(ctx, look)
	if err != nil {
		return err
	}
	hasUnused := func(n api.CollectedPackages) bool { return len(n.Unused) > 0 }
	if len(found.States)+len(found.Snapshots)+len(found.Logs) == 0 && !slices.ContainsFunc(found.Packages, hasUnused) {
		if len(found.Unreached) > 0 {
			return g.done(found, "On the nodes that could be reached, there is nothing to delete.")
		}
		return g.done(found, "There is nothing to delete.")
	}
	if !g.yes {
		g.showGC(g.talk(), found)
		if err := g.confirm(ctx, "Delete?"); err != nil {
			return err
		}
		g.req.Planned = &api.GC{States: found.States, Snapshots: found.Snapshots, Logs: found.Logs, Unreached: []string{}, Packages: []api.CollectedPackages{}}
	}
	deleted, err := runRequestOnNode[api.GC](ctx, client, api.StepGC, g.req)
	if err != nil {
		return err
	}
	return g.done(deleted, "")
}

// done prints the result. It returns an error if a state could not be deleted.
func (g *collection) done(gc api.GC, nothing string) error {
	if g.json {
		if err := g.printJSON(gc); err != nil {
			return err
		}
	} else if g.showGC(g.out, gc); nothing != "" {
		g.sayf("%s", nothing)
	}
	return gc.Failure()
}

var packageKinds = map[api.PackageKind]string{api.PackageBuilt: "build output", api.PackageUnpacked: "unpacked copy", api.PackageFragments: "fragments of packages"}

func renderPackages(w io.Writer, nodes []api.CollectedPackages) {
	var freed int64
	for _, n := range nodes {
		for _, p := range n.Unused {
			line := strings.TrimSpace(fmt.Sprintf("%s %.12s", cmp.Or(packageKinds[p.Kind], "package"), p.ID))
			if p.Service != "" {
				line += " of " + p.Service
			}
			if len(p.Files) > 0 {
				line += " (" + strings.Join(p.Files, ", ") + ")"
			}
			line += fmt.Sprintf(" on %s: %s, unused", n.Node, byteSize(p.Size))
			if p.Deleted {
				line, freed = line+"; deleted", freed+p.Size
			}
			fmt.Fprintln(w, oneLine(line))
		}
		if n.Uploading {
			fmt.Fprintln(w, oneLine("recent packages on "+n.Node+" are kept, because a deployment may be about to use them"))
		}
	}
	if freed > 0 {
		fmt.Fprintf(w, "Freed %s of packages.\n", byteSize(freed))
	}
}

func (c *console) showGC(w io.Writer, gc api.GC) {
	var text strings.Builder
	renderGC(&text, gc, c.now())
	fmt.Fprint(w, c.prepare(text.String()))
}

// renderGC lists what gc has found or deleted.
func renderGC(w io.Writer, gc api.GC, now time.Time) {
	for _, s := range gc.States {
		line := fmt.Sprintf("data of %s on %s: %s", s.Service, s.Node, s.Why)
		if !s.At.IsZero() && !s.Deleted {
			line += "; last used " + ago(now, s.At) + " ago"
		}
		if s.Deleted && s.HostPath == "" {
			line += "; deleted"
		}
		if s.Erased {
			line += "; no snapshot is kept"
		} else if s.Unsaved {
			line += " without a last snapshot, because the disk had no space for one"
		} else if s.Last && s.HostPath == "" && s.Error == "" {
			line += "; a last snapshot is kept"
		}
		fmt.Fprintln(w, oneLine(line))
	}
	for _, k := range gc.Kept {
		line := fmt.Sprintf("data of %s on %s is kept: %s", k.Service, k.Node, k.Why)
		if k.Node == "" {
			line = fmt.Sprintf("a snapshot of %s is kept: %s", k.Service, k.Why)
		}
		fmt.Fprintln(w, oneLine(line))
	}
	var services []string
	dropped := map[string][]string{}
	for _, s := range gc.Snapshots {
		if dropped[s.Service] == nil {
			services = append(services, s.Service)
		}
		name := number(s.Generation) + dataAgeNote(s.At, now)
		if s.Stray {
			name = "stray " + name
		}
		dropped[s.Service] = append(dropped[s.Service], name)
	}
	for _, s := range services {
		fmt.Fprintln(w, oneLine(fmt.Sprintf("snapshots of %s: %s", s, strings.Join(dropped[s], ", "))))
	}
	for _, l := range gc.Logs {
		line := fmt.Sprintf("old log of %s on %s: %s", l.Service, l.Node, byteSize(l.Size))
		if l.Deleted {
			line += "; deleted"
		}
		fmt.Fprintln(w, oneLine(line))
	}
	renderPackages(w, gc.Packages)
	for _, u := range gc.Unreached {
		fmt.Fprintln(w, oneLine("not asked: "+u))
	}
}
