package cli

import (
	"io"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/client"
)

func newBuildCommand(c *console) *cobra.Command {
	op := &operation{console: c, kind: deployKind}
	var o client.BuildOptions
	var quiet bool
	cmd := &cobra.Command{
		Use:   "build [SERVICE...]",
		Short: "Build a project's images, for the next isonomia up or run",
		Long: "Build the images of the services that have a build section, on this machine and for the platform of the cluster's nodes. No\n" +
			"service restarts.\n\n" +
			"This machine remembers which images were built, and the next isonomia up or isonomia run on this machine uses exactly those\n" +
			"images. isonomia up --build builds and deploys in one step.",
		Example:           "  isonomia build && isonomia up\n  isonomia build --no-cache --build-arg VERSION=2 web",
		ValidArgsFunction: completeServices(c),
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := op.connect(); err != nil {
				return err
			}
			op.options.Services, o.Flags = args, builderFlags(cmd)
			project, workflow := op.deployOptions(cmd.Context(), op.projectDir()), op.workflow()
			if quiet {
				project.BuildOutput, workflow.Progress.Note = io.Discard, nil
			}
			built, err := workflow.BuildImages(cmd.Context(), op.projectDir(), project, o)
			return op.reportImages(built, err, quiet, "Built")
		},
	}
	systemFlag(cmd, &op.req.System)
	c.addDockerFlags(cmd)
	op.givenSystem = func() bool { return cmd.Flags().Changed("system") }
	flags := cmd.Flags()
	flags.BoolVarP(&quiet, "quiet", "q", false, "print only errors")
	flags.BoolVar(&op.options.Rebuild, "no-cache", false, "do not use the builder's cache")
	flags.BoolVar(&o.WithDependencies, "with-dependencies", false, "also build the images of the named services' dependencies")
	flags.BoolVar(&o.Push, "push", false, "push the images afterwards, as isonomia push does")
	flags.Bool("pull", false, "pull the newest base images")
	flags.StringArray("build-arg", nil, "set the build argument `NAME=VALUE`; with NAME alone, your own value is passed (repeatable)")
	flags.StringArray("ssh", nil, "let the build use this SSH `KEY`, such as default for your agent (repeatable)")
	flags.StringArray("builder", nil, "use Docker's builder with this `NAME`")
	for _, name := range []string{"build-arg", "ssh", "builder"} {
		_ = cmd.RegisterFlagCompletionFunc(name, cobra.NoFileCompletions)
	}
	return cmd
}

// builderFlags returns the flags of build that the image builder has under the same names.
func builderFlags(cmd *cobra.Command) (passed []string) {
	for _, name := range []string{"build-arg", "ssh", "builder"} {
		values, _ := cmd.Flags().GetStringArray(name) // build has defined it
		for _, value := range values {
			passed = append(passed, "--"+name+"="+value)
		}
	}
	if cmd.Flags().Changed("builder") { // other builders than the default one keep their result to themselves
		passed = append(passed, "--load")
	}
	if isBoolFlagSet(cmd, "pull") {
		passed = append(passed, "--pull=true")
	}
	return passed
}

func newPushCommand(c *console) *cobra.Command {
	var o client.PushOptions
	var quiet, ignoreFailures bool
	cmd := &cobra.Command{
		Use:   "push [SERVICE...]",
		Short: "Push a project's built images to their registries",
		Long: "Have the image builder of this machine push the images of the services that have both build and image. A deployment does not\n" +
			"need that, because it sends built images straight to the cluster.",
		Example:           "  isonomia build && isonomia push",
		ValidArgsFunction: cobra.NoFileCompletions,
		RunE: func(cmd *cobra.Command, args []string) error {
			project := client.DeployOptions{Getenv: c.getenv, Compose: c.compose.options(), Services: args, BuildOutput: c.err}
			if quiet {
				project.BuildOutput = io.Discard
			}
			if ignoreFailures {
				o.OnFailure = func(err error) { c.note(err.Error()) }
			}
			c.findParentProject()
			pushed, err := client.PushImages(cmd.Context(), c.projectDir(), project, o)
			return c.reportImages(pushed, err, quiet, "Pushed")
		},
	}
	c.addDockerFlags(cmd)
	cmd.Flags().BoolVarP(&quiet, "quiet", "q", false, "print only errors")
	cmd.Flags().BoolVar(&o.IncludeDeps, "include-deps", false, "also push the images of the named services' dependencies")
	cmd.Flags().BoolVar(&ignoreFailures, "ignore-push-failures", false, "print a note instead of failing if an image cannot be pushed")
	return cmd
}

func (c *console) reportImages(images []client.BuiltImage, err error, quiet bool, done string) error {
	switch {
	case err != nil:
		return err
	case c.json:
		return printList(c, images)
	case quiet:
		return nil
	case len(images) == 0:
		c.sayf("None of these services has an image to build or push.")
	}
	for _, image := range images {
		c.sayf("%s %s, for %s.", done, oneLine(image.Name), image.Service)
	}
	return nil
}
