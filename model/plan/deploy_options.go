package plan

import "slices"

// DeployOptions are the options that a user gives for a deployment, in addition to its model.
type DeployOptions struct {
	// Only restricts the deployment to the named services; empty means all services.
	Only []string
	// StartStopped starts the selected services even if a user has stopped them.
	StartStopped bool
	// NoStart leaves the new and changed containers of the selected services stopped.
	NoStart bool
	// Recreate names services that restart even if they are unchanged.
	Recreate []string
	// Restart is like Recreate, but the containers of these services keep their writable layers.
	Restart []string
}

// WithOptions returns the planner's input (Compose) with these deployment options applied.
func (in Compose) WithOptions(opts DeployOptions) Compose {
	in.Only, in.NoStart = opts.Only, opts.NoStart
	if services := slices.Concat(opts.Recreate, opts.Restart); len(services) > 0 {
		in.Restart = &Restart{Services: services, Recreated: opts.Recreate}
	}
	newest, _ := in.State.Intent(in.System, in.State.Systems.At(in.System).Intent)
	in.Halt = map[string]bool{}
	for _, service := range in.Model.Services {
		count, wasScaled := newest.Scaled[service.Name]
		switch isMeant := len(opts.Only) == 0 || slices.Contains(opts.Only, service.Name); {
		case isMeant && opts.StartStopped:
			in.Halt[service.Name] = false
		case !isMeant && slices.Contains(newest.Excluded, service.Name) && in.Model.FollowsDocker(service): // it is in the model only for its dependents
			in.Excluded = append(in.Excluded, service.Name)
		case !isMeant && wasScaled:
			in.Scaled = WithCount(in.Scaled, service.Name, count)
		}
	}
	return in
}
