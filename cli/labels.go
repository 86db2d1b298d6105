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
)

// displayName returns an instance's name for tables and messages. label is the Compose name of a volume or mount, or "".
func displayName(service, label string, index *int) string {
	return api.InstanceLabel(cmp.Or(label, service), index)
}

// storageLabel returns the label of a volume or mount, and "" for any other instance.
func storageLabel(in api.Instance) string {
	if (label.Set{Services: map[string]string{in.Service: in.Label}}).IsStorage(in.Service) {
		return in.Label
	}
	return ""
}

// serviceArguments describes the arguments of a command that name services.
type serviceArguments struct {
	all     bool // every argument is a service name, not only the first
	forData bool // the command works on data, so a name may mean a volume, unless a service with that name has data of its own

	isResolvedByNode bool // the command only passes the names on
}

// serviceArgumentsByCommand lists the commands that accept service and volume names as they are spelled in the Compose file.
var serviceArgumentsByCommand = map[string]serviceArguments{
	"snapshot": {all: true, forData: true}, "restore": {all: true, forData: true}, "drill": {forData: true}, "gc": {forData: true},
	"snapshots": {forData: true}, "snapshots diff": {forData: true}, "snapshots export": {forData: true},
	"snapshots import": {forData: true}, "snapshots resolve": {forData: true}, "snapshots salvage": {forData: true},
	"logs": {all: true, isResolvedByNode: true}, "undeploy": {all: true}, "restart": {all: true}, "start": {all: true}, "stop": {all: true},
	"kill": {all: true}, "rm": {all: true}, "wait": {all: true},
	"exec": {isResolvedByNode: true}, "run": {isResolvedByNode: true}, "port-forward": {isResolvedByNode: true}, "promote": {forData: true},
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
	if takes.isResolvedByNode && !slices.ContainsFunc(args, isInvalidModelName) || !takes.forData && len(args) == 0 { // this saves a request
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
	c.learnLabels(status)
	for i, arg := range args {
		typed := withoutSnapshotNumber(arg, func(name string) bool { return c.labels.Find(name) != "" })
		service := takes.resolveService(typed, status)
		if outer := c.labels.HostPathAround(typed); service == typed && outer != "" {
			c.warn(fmt.Sprintf("%s is saved as a part of the host path %s, so name that path", typed, outer))
		}
		if service != typed && state.ValidName(typed) { // do not translate the name if an undeployed service with exactly that name still has snapshots
			if own, err := client.Snapshots(cmd.Context(), status.System, typed); err != nil || slices.ContainsFunc(own, func(s api.Snapshot) bool { return s.Service == typed }) {
				continue
			}
		}
		args[i] = service + strings.TrimPrefix(arg, typed)
	}
}

// learnLabels makes the command's messages use the names of a system's Compose file.
func (c *console) learnLabels(status api.Status) {
	if status.Compose {
		c.labels = labelsOfStatus(status)
	}
}

func labelsOfStatus(status api.Status) label.Set {
	return label.Set{Compose: status.Compose, Services: status.Labels, HasData: func(service string) bool {
		return slices.ContainsFunc(status.Instances, func(in api.Instance) bool { return in.Service == service && in.Managed })
	}}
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
	labels := labelsOfStatus(status)
	isDeployed := func(service string) bool { return slices.Contains(serviceNames(status), service) }
	if a.forData {
		return labels.ResolveData(typed, isDeployed)
	}
	service := labels.Resolve(typed, isDeployed)
	if labels.Of(service) == label.Volume(typed) && !strings.Contains(typed, "/") && status.Names[service] != typed { // a removed service had this name
		return typed
	}
	return service
}

// volumeNameInCommandsNote tells the user what to call a volume in commands, if its own name refers to a service with data. Otherwise it returns "".
func volumeNameInCommandsNote(in api.Instance, all []api.Instance) string {
	name := labelsOfStatus(api.Status{Compose: true, Labels: map[string]string{in.Service: in.Label}, Instances: all}).Name(in.Service)
	if strings.HasSuffix(in.Label, " "+name) || !strings.HasPrefix(in.Label, label.Volume("")) {
		return ""
	}
	return "in commands: " + name
}

// composeToModelNames converts service and volume names from their Compose spelling to the names in the loaded model.
func (op *operation) composeToModelNames(typed []string) []string {
	if op.compose.model == nil {
		return typed
	}
	labels := label.Set{Compose: true, Services: op.req.Labels}
	var names []string
	for _, name := range typed {
		names = append(names, labels.Resolve(name, func(service string) bool { return op.compose.model.Config.Service(service) != nil }))
	}
	return names
}
