package cli

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/api/message/label"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
)

// displayName returns an instance's name for tables and messages. label is the Compose name of a volume or mount, or "".
func displayName(service, label string, index *int) string {
	return api.InstanceLabel(cmp.Or(label, service), index)
}

// serviceArguments describes the arguments of a command that name services.
type serviceArguments struct {
	all     bool // every argument is a service name, not only the first
	forData bool // the command works on data, so a name may mean a volume, unless a service with that name has data of its own
}

// serviceArgumentsByCommand lists the commands that accept service and volume names as they are spelled in the Compose file.
var serviceArgumentsByCommand = map[string]serviceArguments{
	"snapshot": {all: true, forData: true}, "restore": {all: true, forData: true}, "drill": {forData: true},
	"snapshots": {forData: true}, "snapshots diff": {forData: true}, "snapshots export": {forData: true},
	"snapshots import": {forData: true}, "snapshots resolve": {forData: true}, "snapshots salvage": {forData: true},
	"logs": {all: true}, "undeploy": {all: true}, "restart": {all: true}, "start": {all: true}, "stop": {all: true},
	"kill": {all: true}, "rm": {all: true}, "wait": {all: true},
	"exec": {}, "run": {}, "port-forward": {}, "promote": {},
}

// resolveComposeNames replaces arguments such as db_data, ./images and my_app with the model's names for them. For a command that works on data, it
// also stores the system's display labels in c.labels.
func (c *console) resolveComposeNames(cmd *cobra.Command, args []string) {
	takes, ok := serviceArgumentsByCommand[strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")]
	if !ok || c.chosenSystem == nil {
		return
	}
	if !takes.all {
		args = args[:min(len(args), 1)]
	}
	if !takes.forData && !slices.ContainsFunc(args, isInvalidModelName) { // the names need no translation, so commands such as exec and logs save a request
		return
	}
	client, err := c.client()
	if err != nil {
		return // the command itself will report the error
	}
	status, _ := client.Status(cmd.Context(), c.chosenSystem.String(), false) // on an error, the names stay as typed
	if !status.Compose {
		return
	}
	c.labels = label.Set{Compose: true, Services: status.Labels}
	for i, arg := range args {
		typed := withoutSnapshotNumber(arg, func(name string) bool { return c.labels.Find(name) != "" })
		service := takes.resolveService(typed, status)
		if outer := c.labels.HostPathAround(typed); service == typed && outer != "" {
			c.warn(fmt.Sprintf("%s is saved as a part of the host path %s, so name that path", typed, outer))
		}
		if service != typed && state.ValidName(typed) { // do not translate the name if an undeployed service with exactly that name still has snapshots
			if own, err := client.Snapshots(cmd.Context(), status.System, typed); err != nil || len(own) > 0 {
				continue
			}
		}
		args[i] = service + strings.TrimPrefix(arg, typed)
	}
}

// withoutSnapshotNumber returns NAME of NAME@NUMBER. A path may itself contain @, so an argument that exists as a whole has no number.
func withoutSnapshotNumber(arg string, exists func(name string) bool) string {
	if at := strings.LastIndex(arg, "@"); at >= 0 && !exists(arg) {
		return arg[:at]
	}
	return arg
}

func isInvalidModelName(arg string) bool {
	name, _, _ := strings.Cut(arg, "@")
	return name != "" && !state.ValidName(name)
}

// resolveService returns the model's service that a typed name refers to, or the name itself if the system has no such service.
func (a serviceArguments) resolveService(typed string, status api.Status) string {
	service := modelServiceName(typed)
	isDeployed := slices.Contains(serviceNames(status), service)
	store := label.Set{Services: status.Labels}.Find(typed)
	// Only commands that work on data treat a bare name as a volume, because repeating "undeploy db" must not remove the volume db.
	isBareName := status.Labels[store] == label.Volume(typed)
	switch {
	case store != "" && (!isBareName || a.forData && !serviceHasOwnData(status.Instances, service)):
		return store
	case isDeployed:
		return service
	}
	return typed
}

// modelServiceName returns the model's name for a Compose service, or "" if typed is a path or a display label.
func modelServiceName(typed string) string {
	if strings.HasPrefix(typed, ".") || strings.ContainsAny(typed, "/ ") {
		return ""
	}
	return compose.ServiceName(typed)
}

func serviceHasOwnData(instances []api.Instance, service string) bool {
	return slices.ContainsFunc(instances, func(in api.Instance) bool { return in.Service == service && in.Managed })
}

// volumeNameInCommandsNote tells the user what to call a volume in commands, if its own name refers to a service with data. Otherwise it returns "".
func volumeNameInCommandsNote(in api.Instance, all []api.Instance) string {
	name, isVolume := strings.CutPrefix(in.Label, label.Volume(""))
	if !isVolume || !serviceHasOwnData(all, modelServiceName(name)) {
		return ""
	}
	return "in commands: " + in.Service
}

// composeToModelNames converts service and volume names from their Compose spelling to the names in the loaded model.
func (op *operation) composeToModelNames(typed []string) []string {
	if op.compose.model == nil {
		return typed
	}
	var names []string
	for _, name := range typed {
		if service := modelServiceName(name); op.compose.model.Config.Service(service) != nil {
			names = append(names, service)
		} else {
			names = append(names, cmp.Or(label.Set{Services: op.req.Labels}.Find(name), name))
		}
	}
	return names
}
