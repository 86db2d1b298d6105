package cli

import (
	"context"
	"slices"
	"time"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/node/client"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
)

type pullMode string

const (
	pullByPolicy pullMode = "policy"
	pullAlways   pullMode = "always"
	pullMissing  pullMode = "missing"
	pullNever    pullMode = "never"
)

// deployOptions holds the flags of up and deploy, whose defaults differ between the two commands.
type deployOptions struct {
	isUp     bool
	services []string // service names as in the Compose file; empty means all services
	noDeps   bool
	pull     pullMode

	build, noBuild bool
	removeOrphans  bool
	forceRecreate  bool
	startStopped   bool
	keepRunning    bool

	copyEdits, forgetEdits bool
}

// register adds the deploy flags to cmd. Their defaults depend on o.isUp.
func (o *deployOptions) register(cmd *cobra.Command) {
	flags := cmd.Flags()
	policy := "follow pull_policy, or always pull if it is not set"
	if o.isUp {
		policy = "follow pull_policy, or pull only missing images if it is not set"
		flags.BoolVar(&o.build, "build", false, "rebuild the images of services that have a build section, even if an image is already deployed")
	} else {
		flags.StringSliceVar(&o.services, "service", nil, "apply only the changes to this `SERVICE` of a Compose file, and to its dependencies (repeatable)")
		_ = cmd.RegisterFlagCompletionFunc("service", cobra.NoFileCompletions)
	}
	flags.StringVar((*string)(&o.pull), "pull", string(pullByPolicy), "`WHEN` to pull an image from its registry: always, missing, never, or policy ("+policy+")")
	_ = cmd.RegisterFlagCompletionFunc("pull", cobra.FixedCompletions([]string{"always", "missing", "never", "policy"}, cobra.ShellCompDirectiveNoFileComp))
	flags.BoolVar(&o.noBuild, "no-build", false, "do not build the images of a Compose file; services keep their deployed images")
	flags.BoolVar(&o.noDeps, "no-deps", false, "do not update the dependencies of the named services")
	flags.BoolVar(&o.removeOrphans, "remove-orphans", !o.isUp, "stop the services that are no longer in the Compose file")
	flags.BoolVar(&o.forceRecreate, "force-recreate", false, "restart the services even if their configuration and images have not changed, and apply the privileges and devices that nodes have newly allowed")
	flags.BoolVar(&o.startStopped, "start-stopped", o.isUp, "also start the services that a user has stopped")
	flags.BoolVar(&o.keepRunning, "keep-running", o.isUp, "if a service fails in the first deployment, leave the other services running")
	flags.BoolVar(&o.copyEdits, "copy-edits", false, "copy the edited files that git tracks into the volumes of the project's directories without asking, and restart the services that mount them")
	flags.BoolVar(&o.forgetEdits, "forget-edits", false, "do not copy those edited files, and do not list them again until they are edited again")
}

func (o *deployOptions) check() error {
	switch {
	case !slices.Contains([]pullMode{"", pullByPolicy, pullAlways, pullMissing, pullNever}, o.pull):
		return usagef("write always, missing, never or policy", "--pull cannot be %q", o.pull)
	case o.build && o.noBuild:
		return usagef("use only one of the two flags", "--build and --no-build exclude each other, so they cannot be used together")
	case o.copyEdits && o.forgetEdits:
		return usagef("use only one of the two flags", "--copy-edits and --forget-edits exclude each other, so they cannot be used together")
	}
	return nil
}

// keepsOrphanServices reports whether services that are no longer in the Compose file keep running. It is false for commands without these flags.
func (o *deployOptions) keepsOrphanServices() bool { return o.pull != "" && !o.removeOrphans }

func (o *deployOptions) configureProject(project *compose.Project, rebuild bool) {
	project.KeepsImages = o.isUp || o.pull == pullMissing || o.pull == pullNever
	project.KeepsBuilds = o.noBuild || o.isUp && !o.build && !rebuild
	project.Selection = compose.Selection{Services: o.services, NoDeps: o.noDeps, KeepsOthers: o.isUp || len(o.services) > 0 || o.keepsOrphanServices(),
		KeepsOrphans: o.keepsOrphanServices() || len(o.services) > 0 && !o.isUp, Recreates: o.forceRecreate}
}

// applyDeployOptions applies the deploy flags to the model and the request. It must run before the packages are uploaded.
func (op *operation) applyDeployOptions(ctx context.Context, m *client.Model) error {
	o := &op.options
	if op.compose.model == nil {
		if err := op.checkOptionsForHCL(); err != nil {
			return err
		}
	}
	keep := map[pullMode]time.Duration{pullAlways: 0, pullMissing: compose.ForEver, pullNever: compose.ForEver}
	if howLong, overrides := keep[o.pull]; overrides {
		m.KeepImages = map[string]time.Duration{}
		for _, svc := range m.Config.Services {
			m.KeepImages[svc.Name] = howLong
		}
	}
	m.NeverPull = o.pull == pullNever
	m.AlwaysPull = o.pull == pullAlways
	op.req.StartStopped = o.startStopped
	op.req.KeepRunning = o.keepRunning && !op.imports.fromDocker // with --from-docker, a failure stops everything, so that Docker can run the project again
	op.req.Recreate = nil
	for _, svc := range m.Config.Services {
		if o.forceRecreate && svc.Run != nil && op.isServiceSelected(svc.Name) {
			op.req.Recreate = append(op.req.Recreate, svc.Name)
		}
	}
	return op.usePulledImages(ctx, m)
}

// checkOptionsForHCL rejects options that only work for Compose projects, and sets the default pull mode of "up" for an HCL model.
func (op *operation) checkOptionsForHCL() error {
	o := &op.options
	if len(o.services) > 0 {
		return usagef("deploy the whole HCL model, without naming services", "only the services of a Compose file can be deployed one by one")
	}
	if o.isUp && o.pull == pullByPolicy {
		o.pull = pullMissing
	}
	return nil
}

// isServiceSelected reports whether the command line names a service. If it names none, every service being deployed is selected.
func (op *operation) isServiceSelected(service string) bool {
	if len(op.options.services) > 0 {
		return slices.Contains(clusterServiceNames(op.options.services), service)
	}
	return op.compose.model == nil || len(op.compose.model.Selected) == 0 || slices.Contains(op.compose.model.Selected, service)
}

// clusterServiceNames converts service names of a Compose file to the names that those services have in the cluster.
func clusterServiceNames(written []string) (names []string) {
	for _, name := range written {
		names = append(names, compose.ServiceName(name))
	}
	return names
}
