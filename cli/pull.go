package cli

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/model/image"
	"github.com/isonomia-mesh/isonomia/node/client"
)

func newPullCommand(c *console) *cobra.Command {
	op := &operation{console: c, kind: deployKind, options: client.DeployOptions{LikeUp: true}}
	var o client.PullOptions
	var quiet bool
	var policy string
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
			if o.OnlyMissing = policy == string(client.PullMissing); !o.OnlyMissing && policy != string(client.PullAlways) {
				return usagef("write always or missing", "--policy cannot be %q", policy)
			}
			op.options.Services, op.options.FromCluster = args, op.lacksLocalProject(cmd)
			if err := op.connect(); err != nil {
				return err
			}
			return op.pull(cmd.Context(), o, quiet)
		},
	}
	systemFlag(cmd, &op.req.System)
	c.addDockerFlags(cmd)
	insecureFlag(cmd, &op.options.InsecureRegistries)
	op.givenSystem = func() bool { return cmd.Flags().Changed("system") }
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "print only errors")
	cmd.Flags().StringVar(&policy, "policy", string(client.PullAlways), "`WHEN` to pull an image: always, or missing if the service does not have it yet")
	_ = cmd.RegisterFlagCompletionFunc("policy", cobra.FixedCompletions([]string{"always", "missing"}, cobra.ShellCompDirectiveNoFileComp))
	cmd.Flags().BoolVar(&o.IncludeDeps, "include-deps", false, "also pull the images of the named services' dependencies")
	cmd.Flags().BoolVar(&o.IgnoreFailures, "ignore-pull-failures", false, "print a warning instead of failing if an image cannot be pulled")
	return cmd
}

func (op *operation) pull(ctx context.Context, o client.PullOptions, quiet bool) error {
	project := op.deployOptions(ctx, op.projectDir())
	project.BeginUpload = func() (progress client.Progress, end func()) {
		if quiet {
			return progress, func() {}
		}
		progress, end = op.beginUpload()
		progress.Note = nil // suppress progress notes, because the final table shows the image behind each tag
		return progress, end
	}
	workflow := op.workflow()
	workflow.Progress.Warning = op.warn
	results, err := workflow.PullImages(ctx, op.projectDir(), project, o)
	switch {
	case err != nil:
		return err
	case op.json:
		return printList(op.console, results)
	case !quiet:
		fmt.Fprint(op.out, op.renderPulledImages(results))
	}
	return nil
}

func (c *console) renderPulledImages(results []client.PulledImage) string {
	p, width := c.paint(), c.wrapWidth()
	if len(results) == 0 {
		return "There is no image to pull.\n"
	}
	var t table
	t.head(p, "SERVICE", "IMAGE", "RESULT")
	for _, pulled := range results {
		old, result := pulled.Running, plain("up to date")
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
		t.row(plain(c.labels.Of(pulled.Service)), plain(image.ParseName(pulled.Name).String()), result)
	}
	if slices.ContainsFunc(results, func(pulled client.PulledImage) bool { return pulled.Changed }) {
		return t.render(width) + c.prepare("\nNothing has restarted. To deploy these images: isonomia up\n")
	}
	return t.render(width)
}
