package cli

import (
	"cmp"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/cli/internal/compose"
	"github.com/isonomia-mesh/isonomia/internal/text/label"
	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// shownName returns what a table or a line calls an instance. label is that of a Compose project's volume or mount, or "".
func shownName(service, label string, index *int) string {
	return api.InstanceLabel(cmp.Or(label, service), index)
}

// serviceArguments describes the arguments of a command that name services.
type serviceArguments struct {
	all     bool // every argument does, not only the first
	forData bool // the command works on data, so a name may mean a volume, unless a service of that name has data
}

// takesServices has the commands whose arguments may be spelled as in the Compose file.
var takesServices = map[string]serviceArguments{
	"snapshot": {all: true, forData: true}, "restore": {all: true, forData: true}, "drill": {forData: true},
	"snapshots": {forData: true}, "snapshots diff": {forData: true}, "snapshots export": {forData: true},
	"snapshots import": {forData: true}, "snapshots resolve": {forData: true}, "snapshots salvage": {forData: true},
	"logs": {all: true}, "undeploy": {all: true}, "restart": {all: true}, "start": {all: true}, "stop": {all: true},
	"exec": {}, "run": {}, "port-forward": {}, "promote": {}, "scale": {},
}

// acceptComposeNames replaces arguments such as db_data, ./images and my_app by the names that the model has for them.
// For a command that works on data, it also keeps the system's labels for the output.
func (c *console) acceptComposeNames(cmd *cobra.Command, args []string) {
	takes, ok := takesServices[strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")]
	if !ok || c.chosenSystem == nil {
		return
	}
	if !takes.all {
		args = args[:min(len(args), 1)]
	}
	if !takes.forData && !slices.ContainsFunc(args, isNoModelName) { // saves exec and logs a request
		return
	}
	client, err := c.client()
	if err != nil {
		return // the command reports that
	}
	status, _ := client.Status(cmd.Context(), c.chosenSystem.String(), false) // without an answer, the names stay as typed
	if !status.Compose {
		return
	}
	c.labels = label.Set{Compose: true, Services: status.Labels}
	for i, arg := range args {
		typed, _, _ := strings.Cut(arg, "@")
		service := takes.serviceFor(typed, status)
		if service != typed && state.ValidName(typed) { // a service of that name may be undeployed, and still have snapshots
			if own, err := client.Snapshots(cmd.Context(), status.System, typed); err != nil || len(own) > 0 {
				continue
			}
		}
		args[i] = service + strings.TrimPrefix(arg, typed)
	}
}

func isNoModelName(arg string) bool {
	name, _, _ := strings.Cut(arg, "@")
	return name != "" && !state.ValidName(name)
}

// serviceFor returns the service that a person means by a name; the name itself if the system has no such service.
func (a serviceArguments) serviceFor(typed string, status api.Status) string {
	service := serviceNamed(typed)
	isDeployed := slices.Contains(serviceNames(status), service)
	store := label.Set{Services: status.Labels}.Find(typed)
	// Outside the commands for data, a bare name never means a volume: a repeated "undeploy db" must not remove the volume db.
	isBareName := status.Labels[store] == label.Volume(typed)
	switch {
	case store != "" && (!isBareName || a.forData && !hasOwnData(status.Instances, service)):
		return store
	case isDeployed:
		return service
	}
	return typed
}

// serviceNamed returns the model's name for a service of a Compose file; "" for a path or a label, which name no such service.
func serviceNamed(typed string) string {
	if strings.HasPrefix(typed, ".") || strings.ContainsAny(typed, "/ ") {
		return ""
	}
	return compose.ServiceName(typed)
}

func hasOwnData(instances []api.Instance, service string) bool {
	return slices.ContainsFunc(instances, func(in api.Instance) bool { return in.Service == service && in.Managed })
}

// commandNameNote returns how commands must name a volume whose own name means a service with data; "" for any other instance.
func commandNameNote(in api.Instance, all []api.Instance) string {
	name, isVolume := strings.CutPrefix(in.Label, label.Volume(""))
	if !isVolume || !hasOwnData(all, serviceNamed(name)) {
		return ""
	}
	return "in commands: " + in.Service
}

// modelNames returns the names in the model that has been read, for services that are spelled as in its Compose file.
func (op *operation) modelNames(typed []string) []string {
	if op.compose.model == nil {
		return typed
	}
	var names []string
	for _, name := range typed {
		if service := serviceNamed(name); op.compose.model.Config.Service(service) != nil {
			names = append(names, service)
		} else {
			names = append(names, cmp.Or(label.Set{Services: op.req.Labels}.Find(name), name))
		}
	}
	return names
}
