// Package provision installs, upgrades and uninstalls nodes over the system's ssh.
//
// Each machine gets one connection. A root shell on it surveys the machine, and receives the program into a temporary directory. That program then
// serves the connection (package installer), with one line of JSON for each Request and Reply. One request makes a whole change and undoes it on
// failure, so a lost connection leaves nothing half done.
//
// The decisions are pure functions in decide.go and rollout.go. They start from the machines' current state, so a command can be repeated.
package provision

import (
	"context"
	"errors"
	"fmt"

	"github.com/isonomia-mesh/isonomia/model/rights"
	"github.com/isonomia-mesh/isonomia/node/api"
	"github.com/isonomia-mesh/isonomia/node/monitor/doctor"
)

// Greeting is the first line that the remote installer prints. A request sent earlier might be consumed by the shell instead.
const Greeting = "installer"

// Op is the kind of a request to the installer. The two ends may be of different releases, so only add to the types in this file.
type Op string

// The kinds of requests. The first four do not change the machine.
const (
	OpFacts     Op = "facts"      // inspect the machine; uses Settings, and must be the first request
	OpDoctor    Op = "doctor"     // run doctor; uses Peers
	OpEcho      Op = "echo"       // run a UDP echo server on the agent's port, until OpSetUp or a timeout
	OpPing      Op = "ping"       // test UDP connectivity to Peers
	OpSetUp     Op = "set_up"     // install a node; uses Steps, and Peers and Token for StepJoin
	OpUpgrade   Op = "upgrade"    // upgrade the node; uses Steps
	OpInvite    Op = "invite"     // create an admin's invitation for Person
	OpReadKey   Op = "read_key"   // read the recovery key
	OpRemoveKey Op = "remove_key" // delete the recovery key
	OpPackages  Op = "packages"   // install Packages
	OpUninstall Op = "uninstall"  // remove the node; uses Steps
	OpAllow     Op = "allow"      // change and list what the node allows; uses Permissions and Remove
)

// Step is one change that the installer makes to a machine.
type Step string

// The steps of an installation or upgrade, in the order in which they run.
const (
	StepInstall        Step = "install"
	StepConfigure      Step = "configure"
	StepCloseNodePorts Step = "close_node_ports"
	StepOpenNodePorts  Step = "open_node_ports"
	StepBootstrap      Step = "bootstrap"
	StepJoin           Step = "join"
	StepStart          Step = "start"
	StepRestart        Step = "restart"
)

// StepPackages installs distribution packages. It runs before all other steps, in a separate request, and is never undone.
const StepPackages Step = "packages"

// StepAllow grants permissions. It runs after all other steps, in a separate request.
const StepAllow Step = "allow"

// The steps of an uninstallation, in order. The cluster performs StepLeave, and the installer performs the others.
const (
	StepLeave      Step = "leave"
	StepStop       Step = "stop"
	StepUninstall  Step = "uninstall"
	StepDeleteData Step = "delete_data"
)

// Format is the form in which the program is sent to a machine: a bare executable, or a deb or rpm package.
type Format string

// The formats. Except for Plain, each value is also the file extension.
const (
	Plain Format = ""
	Deb   Format = "deb"
	RPM   Format = "rpm"
)

// Request is one JSON line sent to the installer.
type Request struct {
	Op       Op       `json:"op"`
	Settings Settings `json:"settings,omitzero"`
	Steps    []Step   `json:"steps,omitempty"`
	Peers    []string `json:"peers,omitempty"` // the addresses of other nodes, each as HOST:PORT
	Token    string   `json:"token,omitempty"`
	Person   string   `json:"person,omitempty"`
	Packages []string `json:"packages,omitempty"` // packages of the Linux distribution

	Permissions []rights.Permission `json:"permissions,omitempty"`
	Remove      bool                `json:"remove,omitempty"` // take the permissions back
}

// Settings are sent with the first request, and apply to all requests on the connection.
type Settings struct {
	Installed string `json:"installed"` // the path of the installed program, or "" if there is none
	Offered   string `json:"offered"`   // the path of the program to install
	Package   string `json:"package"`   // the path of the deb or rpm package that contains the program to install, unless Format is Plain
	Format    Format `json:"format"`
	Name      string `json:"name"`      // a new node's name, or "" for the default
	Advertise string `json:"advertise"` // a new node's HOST or HOST:PORT, or "" for the default
}

// Reply is one JSON line with which the installer answers a Request.
type Reply struct {
	Error    *api.Error       `json:"error,omitempty"`
	Facts    Facts            `json:"facts,omitzero"` // the machine's current facts, in replies to OpFacts, OpSetUp and OpUpgrade
	Findings []doctor.Finding `json:"findings,omitempty"`
	Silent   []string         `json:"silent,omitempty"` // peers that did not answer OpPing
	Secret   string           `json:"secret,omitempty"` // the token for OpInvite, or the recovery key (if any) for OpReadKey
	Allowed  []api.Permission `json:"allowed,omitzero"` // for OpAllow
	Warnings []string         `json:"warnings,omitempty"`
}

// Facts describe the node on a machine, or the node that an installation would create there.
type Facts struct {
	Name    string `json:"name"`
	Address string `json:"address"` // the address at which other nodes reach this node, as HOST:PORT
	Dir     string `json:"dir"`
	NodeID  string `json:"node_id"` // empty if the machine has no node key yet
	Cluster string `json:"cluster"` // the cluster's ID; empty if the machine is not a member
	Left    bool   `json:"left"`    // the node has left its cluster, or was removed

	OutdatedState bool `json:"outdated_state,omitempty"` // the cluster's State is from before the latest release

	HasUnit       bool `json:"has_unit"`
	Enabled       bool `json:"enabled"`
	Runs          bool `json:"runs"`
	ByHand        bool `json:"by_hand"`        // the running agent was not started by the systemd unit
	StopsServices bool `json:"stops_services"` // restarting the agent would stop or move the node's services

	// Installers of earlier releases leave Allows, Maintains, PackageManager, LacksRuntime, KeepData and PortsUnset empty.
	Allows         bool   `json:"allows"`          // the installer supports OpAllow
	Maintains      bool   `json:"maintains"`       // the installer supports OpPackages and OpUninstall
	PackageManager string `json:"package_manager"` // apt-get or dnf; empty if the machine has neither
	LacksRuntime   bool   `json:"lacks_runtime"`   // the machine has no container runtime
	KeepData       string `json:"keep_data"`       // why Dir must not be deleted; empty if it may be
	// PortsUnset is set only for a machine that is not yet a member.
	PortsUnset bool `json:"ports_unset"` // close_node_ports is not set, and the agent would read it from the default configuration file

	Offered   Program `json:"offered"`
	Installed Program `json:"installed"`
	Running   Program `json:"running"`
}

// Program identifies a build of isonomia. It is the zero value if there is no such program.
type Program struct {
	Version string `json:"version"`
	SHA256  string `json:"sha256"`
}

// Failf returns an api.Error with the code CodeFailed, a formatted message and a hint.
func Failf(hint, format string, args ...any) error {
	return &api.Error{Code: api.CodeFailed, Message: fmt.Sprintf(format, args...), Hint: hint}
}

func usageErrorf(hint, format string, args ...any) error {
	return &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf(format, args...), Hint: hint}
}

// Explain returns a copy of the api.Error in err's chain, or else a new api.Error with err's text.
func Explain(err error) *api.Error {
	if e, ok := errors.AsType[*api.Error](err); ok {
		return new(*e)
	}
	if errors.Is(err, context.Canceled) {
		return &api.Error{Code: api.CodeFailed, Message: "interrupted"}
	}
	return &api.Error{Code: api.CodeFailed, Message: err.Error()}
}
