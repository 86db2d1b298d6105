package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/model/config"
	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client"
)

type pullOptions struct{ quiet, includeDeps, ignoreFailures bool }

func newPullCommand(c *console) *cobra.Command {
	op := &operation{console: c, kind: deployKind, options: deployOptions{isUp: true, pull: pullAlways, removeOrphans: true}}
	var o pullOptions
	cmd := &cobra.Command{
		Use:   "pull [SERVICE...]",
		Short: "Pull a project's newest images, for the next isonomia up",
		Long: "Look up the tag of each service's image in its registry, and send the cluster the parts of those images that it does not\n" +
			"have yet. No service restarts.\n\n" +
			"This machine remembers which images were pulled, and the next isonomia up on this machine deploys exactly those images.\n" +
			"isonomia up --pull always pulls and deploys in one step.",
		Example:           "  isonomia pull && isonomia up\n  isonomia pull web\n  isonomia pull --system shop   # outside the project's directory",
		ValidArgsFunction: completeServices(c),
		RunE: func(cmd *cobra.Command, args []string) error {
			op.options.services = args
			op.project.fromCluster = op.lacksLocalProject(cmd)
			if err := op.connect(); err != nil {
				return err
			}
			return op.pull(cmd.Context(), o)
		},
	}
	systemFlag(cmd, &op.req.System)
	c.addDockerFlags(cmd)
	insecureFlag(cmd, &op.insecure)
	op.givenSystem = func() bool { return cmd.Flags().Changed("system") }
	cmd.Flags().BoolVarP(&o.quiet, "quiet", "q", false, "print only errors")
	cmd.Flags().BoolVar(&o.includeDeps, "include-deps", false, "also pull the images of the named services' dependencies")
	cmd.Flags().BoolVar(&o.ignoreFailures, "ignore-pull-failures", false, "print a warning instead of failing if an image cannot be pulled")
	addIgnoredFlags(cmd, "ignore-buildable")
	return cmd
}

type pulledImage struct {
	api.ImageVersion
	Service string `json:"service"`
	// Replaces is the package that the service ran at the time of the pull, or "" if it was not deployed. If somebody deploys another image in the
	// meantime, the next up ignores this pull.
	Replaces string `json:"replaces,omitempty"`
	Changed  bool   `json:"changed"` // the pulled image differs from the one that the service runs
}

func (op *operation) pull(ctx context.Context, o pullOptions) error {
	m, err := op.loadForCluster(ctx, op.projectDir())
	if err != nil {
		return err
	}
	pending, err := op.loadUndeployedPulls(ctx)
	if err != nil {
		return err
	}
	var results []pulledImage
	var failed error
	for _, svc := range op.servicesToPull(m, o) {
		version, err := op.pullServiceImage(ctx, m, svc, o.quiet)
		if err != nil && (!o.ignoreFailures || ctx.Err() != nil) {
			failed = err
			break
		}
		if err != nil {
			op.warn(op.compose.toComposePositions(explain(err).Message))
			continue
		}
		running := pending.running[svc.Name]
		result := pulledImage{ImageVersion: version, Service: svc.Name, Replaces: running.Package, Changed: version.Digest != running.Digest}
		pending.byService[svc.Name] = result
		results = append(results, result)
	}
	if err := pending.save(); err != nil {
		return fmt.Errorf("save the list of pulled images: %w", err)
	}
	switch {
	case failed != nil:
		return failed
	case op.json:
		return printList(op.console, results)
	case !o.quiet:
		fmt.Fprint(op.out, op.renderPulledImages(results, pending.running))
	}
	return nil
}

// servicesToPull returns the selected services, plus all others that use the same images, because in Docker a pull updates a tag for all of them.
func (op *operation) servicesToPull(m *client.Model, o pullOptions) (chosen []*config.Service) {
	nameOf := func(svc *config.Service) string {
		if len(svc.Packages) == 0 || !svc.Packages[0].Registry {
			return ""
		}
		return svc.Packages[0].Location
	}
	wanted := map[string]bool{}
	for _, svc := range m.Config.Services {
		isDependency := o.includeDeps && m.KeepPackages[svc.Name] == nil
		wanted[nameOf(svc)] = wanted[nameOf(svc)] || op.isServiceSelected(svc.Name) || isDependency
	}
	var others []*config.Service // services that the user did not name are pulled last, so that an error names a requested service
	for _, svc := range m.Config.Services {
		switch name := nameOf(svc); {
		case name == "" || !wanted[name]:
		case op.isServiceSelected(svc.Name):
			chosen = append(chosen, svc)
		default:
			others = append(others, svc)
		}
	}
	return append(chosen, others...)
}

// pullServiceImage fetches one service's image from its registry, and uploads it to the cluster.
func (op *operation) pullServiceImage(ctx context.Context, m *client.Model, svc *config.Service, quiet bool) (api.ImageVersion, error) {
	only := *m.Config
	only.Services = []*config.Service{svc}
	var progress client.Progress
	if !quiet {
		show := op.display()
		defer show.Close()
		progress = op.uploadProgress(show)
		progress.Note = nil // suppress progress notes, because the final table shows the image behind each tag
	}
	ch, err := op.newWorkflowClient(op.client, progress).Upload(ctx, &client.Model{Config: &only, Inspect: func(string, image.Config) {}, AlwaysPull: true},
		client.UploadOptions{System: op.req.System, InsecureRegistries: strings.Join(op.insecure, ",")})
	if err != nil {
		return api.ImageVersion{}, err
	}
	return ch.Request.Images[state.SortedKeys(ch.Request.Images)[0]], nil
}

func (c *console) renderPulledImages(results []pulledImage, running map[string]api.ServiceImage) string {
	p, width := c.paint(), c.wrapWidth()
	if len(results) == 0 {
		return "There is no image to pull.\n"
	}
	var t table
	t.head(p, "SERVICE", "IMAGE", "RESULT")
	for _, pulled := range results {
		old, result := running[pulled.Service], plain("up to date")
		switch {
		case image.ParseName(pulled.Name).Digest != "":
			result = plain("pinned by digest")
		case !pulled.Changed:
		case old.Package == "":
			result = plain("pulled")
		case old.Version != "" && pulled.Version != "" && old.Version != pulled.Version:
			result = cell{old.Version + " → " + pulled.Version, p.yellow}
		default:
			result = cell{image.ShortDigest(cmp.Or(old.Digest, old.Package)) + " → " + image.ShortDigest(pulled.Digest), p.yellow}
		}
		t.row(plain(pulled.Service), plain(image.ParseName(pulled.Name).String()), result)
	}
	if slices.ContainsFunc(results, func(pulled pulledImage) bool { return pulled.Changed }) {
		return t.render(width) + c.adaptHintToCommandLine("\nNothing has restarted. To deploy these images: isonomia up\n")
	}
	return t.render(width)
}
