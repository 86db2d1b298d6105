package cli

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/docker/go-units"

	"github.com/isonomia-mesh/isonomia/model/state"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/client"
	"github.com/isonomia-mesh/isonomia/node/client/compose"
)

// This file describes a system's instances as Docker describes containers.

// containerState is an instance's phase in Docker's terms, such as running or exited.
type containerState string

const (
	containerCreated    containerState = "created"
	containerRunning    containerState = "running"
	containerRestarting containerState = "restarting"
	containerPaused     containerState = "paused"
	containerExited     containerState = "exited"
	containerDead       containerState = "dead"
)

// isUp reports whether Docker lists a container in this state without --all. A container on a lost node is listed too, so that nobody overlooks it.
func (s containerState) isUp() bool { return s != containerExited && s != containerCreated }

// containerRow is one container, with the fields of docker compose ps.
type containerRow struct {
	Name, Image, Project, Service, Node string
	State                               containerState
	Health, Status, Ports               string
	ID                                  string `head:"CONTAINER ID"` // the name, as with --quiet
	ExitCode                            *int   // nil if the container has ended, and the cluster does not know how
	Publishers                          []portPublisher
	Names                               string
	IPAddresses                         string `head:"IP ADDRESSES" json:",omitempty"` // in its subnets, and then in the cluster
	CreatedAt                           string `head:"CREATED AT"`                     // when it last started or ended
	RunningFor                          string `head:"CREATED"`

	number   int // among the containers of its service, from 1
	instance api.Instance
}

// portPublisher is a port of a container, with Docker's keys. URL and PublishedPort are empty unless the port is published.
type portPublisher struct {
	URL                       string
	TargetPort, PublishedPort int
	Protocol                  string
}

// text formats a port as Docker does: ADDRESS:8080->80/tcp if it is published, and otherwise 80/tcp.
func (p portPublisher) text() string {
	port := fmt.Sprintf("%d/%s", p.TargetPort, p.Protocol)
	if p.PublishedPort == 0 {
		return port
	}
	return p.address() + "->" + port
}

func (p portPublisher) address() string {
	return net.JoinHostPort(p.URL, strconv.Itoa(p.PublishedPort))
}

// containersOf returns the containers of a system, with the names that the Compose files in the current directory give them.
func (c *console) containersOf(status api.Status) []containerRow {
	return containerRows(status, c.namesOfSystem(status.System), c.now())
}

// containerRows returns a system's containers, sorted by name. Those that an update is replacing get their service's highest numbers.
func containerRows(status api.Status, names compose.Names, now time.Time) (rows []containerRow) {
	counts := map[string]int{}
	for _, obsolete := range []bool{false, true} {
		for _, in := range status.Instances {
			isGone := in.Obsolete && in.Phase != api.PhaseActive && in.Phase != api.PhaseStopping
			if in.Obsolete == obsolete && runsContainerOrProcess(in) && !isGone {
				counts[in.Service]++
				rows = append(rows, newContainerRow(in, counts[in.Service], names, now))
			}
		}
	}
	slices.SortStableFunc(rows, func(a, b containerRow) int { return cmp.Compare(a.Name, b.Name) })
	return rows
}

func newContainerRow(in api.Instance, number int, names compose.Names, now time.Time) containerRow {
	spelling := names.Services[in.Service]
	row := containerRow{Project: names.Project, Service: cmp.Or(spelling.Service, in.Service), Node: in.Node, Publishers: []portPublisher{}, number: number, instance: in}
	if row.Name = spelling.Container; row.Name == "" || number > 1 {
		row.Name = fmt.Sprintf("%s-%s-%d", row.Project, row.Service, number)
	}
	row.ID, row.Names = row.Name, row.Name
	row.IPAddresses = strings.Join(append(slices.Sorted(maps.Values(in.SubnetAddresses)), in.IPAddress), " ")
	row.Image, _, _ = strings.Cut(in.Version, " ")
	age := units.HumanDuration(now.Sub(in.Since))
	row.CreatedAt, row.RunningFor = in.Since.Local().Truncate(time.Second).String(), age+" ago"
	row.State, row.Status = describeContainer(in, age)
	row.ExitCode = exitCodeOf(in, row.State)
	if row.State == containerRunning {
		row.Health = healthOf(in)
	}
	if row.State != containerExited && !in.NeverStarted {
		row.Publishers = append(row.Publishers, publishersOf(in)...)
	}
	var ports []string
	for _, p := range row.Publishers {
		ports = append(ports, p.text())
	}
	row.Ports = strings.Join(ports, ", ")
	return row
}

// healthOf returns the result of a running instance's health check, or "" if it has none.
func healthOf(in api.Instance) string {
	switch {
	case in.NoHealthCheck:
		return ""
	case in.Phase == api.PhaseStarting:
		return "starting"
	}
	return map[string]string{"healthy": "healthy", "degraded": "unhealthy"}[in.Health]
}

// describeContainer returns the state of an instance, and the text for the column STATUS.
func describeContainer(in api.Instance, age string) (containerState, string) {
	because := func(text string) string { return strings.TrimSuffix(text+": "+in.Reason, ": ") }
	exited := "Exited"
	if code := exitCodeOf(in, containerExited); code != nil {
		exited = fmt.Sprintf("Exited (%d) %s ago", *code, age)
	}
	switch {
	case in.NeverStarted:
		return containerCreated, "Created"
	case in.StoppedBy != "" && in.Phase != api.PhaseLost: // on a dead node, it may still be running
		return containerExited, exited + ", stopped by " + in.StoppedBy
	case in.Phase == api.PhaseDone:
		return containerExited, exited
	case in.Phase == api.PhaseStopped, client.HasExited(in):
		return containerExited, because(exited)
	case in.Phase == api.PhaseLost:
		return containerDead, because("Lost")
	case in.Phase == api.PhaseSleeping:
		return containerPaused, "Sleeping until it is needed"
	case in.Phase == api.PhaseFailed, in.NextTry != nil && in.PID == 0:
		return containerRestarting, because("Restarting")
	case in.Phase == api.PhaseStopping:
		return containerRunning, "Stopping"
	case in.Phase != api.PhaseActive && in.Phase != api.PhaseStarting:
		return containerCreated, because("Created")
	}
	switch healthOf(in) {
	case "starting":
		return containerRunning, "Up " + age + " (health: starting)"
	case "unhealthy":
		return containerRunning, because("Up " + age + " (unhealthy)")
	case "healthy":
		return containerRunning, "Up " + age + " (healthy)"
	}
	return containerRunning, "Up " + age
}

// exitCodeOf returns the exit code as a shell has it, and 0 for a container that has not ended. An unknown end must not pass for a success.
func exitCodeOf(in api.Instance, s containerState) *int {
	if in.Phase == api.PhaseDone || s == containerCreated || s == containerRunning || s == containerPaused {
		return new(0)
	}
	if in.LastExit != nil {
		return &in.LastExit.Code
	}
	if in.ExitCode == 0 {
		return nil
	}
	return &in.ExitCode
}

func publishersOf(in api.Instance) (ports []portPublisher) {
	for _, name := range state.SortedKeys(in.Ports) {
		inside := cmp.Or(in.ContainerPorts[name], in.Ports[name])
		endpoints := in.PublishedAs[name]
		if len(endpoints) == 0 {
			endpoints = []string{"tcp"}
		}
		for _, endpoint := range endpoints {
			address, protocol, hasAddress := strings.Cut(endpoint, "/")
			if !hasAddress {
				address, protocol = in.Address, endpoint
			}
			port := portPublisher{TargetPort: inside, Protocol: protocol}
			if _, closed := in.ClosedPorts[name]; !closed || hasAddress { // a port on 127.0.0.1 is closed only to other machines
				port.URL, port.PublishedPort = address, in.Ports[name]
			}
			ports = append(ports, port)
		}
	}
	return ports
}

// containersOfServices returns the containers of the services, which may be spelt as in the Compose files, or all containers if there are none.
// It is an error if neither the system nor the local files have one of the services.
func (c *console) containersOfServices(status api.Status, services []string) ([]containerRow, error) {
	rows, services := c.containersOf(status), compose.ServiceNames(services)
	if len(services) == 0 {
		return rows, nil
	}
	declared := c.namesOfSystem(status.System).Services
	undeclared := slices.DeleteFunc(slices.Clone(services), func(name string) bool { return declared[name].Service != "" })
	if err := knownServices(status, undeclared); err != nil && len(status.Instances)+len(declared) > 0 {
		return nil, err
	}
	return slices.DeleteFunc(rows, func(row containerRow) bool { return !slices.Contains(services, row.instance.Service) }), nil
}

// containerNumbered returns the one of a service's containers that Docker's --index names.
func containerNumbered(rows []containerRow, service string, number int) (containerRow, error) {
	for _, row := range rows {
		if row.number == number {
			return row, nil
		}
	}
	return containerRow{}, &api.Error{Code: api.CodeNotFound, Message: fmt.Sprintf("service %s has no container number %d", service, number), Hint: "see isonomia ps --all"}
}
