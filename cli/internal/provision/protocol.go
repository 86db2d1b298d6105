// Package provision makes nodes of machines, and upgrades them, over the system's ssh.
//
// Each machine gets one connection. A root shell on it surveys the machine and receives the program into a temporary
// directory. Then that program serves the connection (package installer), one line of JSON for each Request and Reply.
// One request makes a whole change and undoes it on failure, so a lost connection leaves nothing half done.
//
// The decisions are pure, in decide.go and rollout.go. They start from what the machines have, so a command can be repeated.
package provision

import (
	"context"
	"errors"
	"fmt"

	"github.com/isonomia-mesh/isonomia/internal/doctor"
	"github.com/isonomia-mesh/isonomia/node/api"
)

// Greeting is the first line of the installer. Before it, the shell might read a request.
const Greeting = "installer"

// Op names a request. The two ends may be of different releases: only add to the types of this file.
type Op string

// The first four change nothing.
const (
	OpFacts     Op = "facts"      // with Settings; the first request
	OpDoctor    Op = "doctor"     // with Peers
	OpEcho      Op = "echo"       // answer Ping on the agent's port, until OpSetUp
	OpPing      Op = "ping"       // with Peers
	OpSetUp     Op = "set_up"     // with Steps, and for StepJoin with Peers and Token
	OpUpgrade   Op = "upgrade"    // with Steps
	OpInvite    Op = "invite"     // with Person
	OpReadKey   Op = "read_key"   // the recovery key
	OpRemoveKey Op = "remove_key" // the same
	OpPackages  Op = "packages"   // with Packages
	OpUninstall Op = "uninstall"  // with Steps
)

// Step is a change to a machine.
type Step string

// Steps are taken in this order.
const (
	StepInstall        Step = "install"
	StepConfigure      Step = "configure"
	StepCloseNodePorts Step = "close_node_ports"
	StepBootstrap      Step = "bootstrap"
	StepJoin           Step = "join"
	StepStart          Step = "start"
	StepRestart        Step = "restart"
)

// StepPackages comes before all others, in a request of its own. It is not undone.
const StepPackages Step = "packages"

// The steps of an uninstallation, in their order. The cluster takes the first.
const (
	StepLeave      Step = "leave"
	StepStop       Step = "stop"
	StepUninstall  Step = "uninstall"
	StepDeleteData Step = "delete_data"
)

// Format is the form in which the program reaches a machine.
type Format string

// Each but Plain is the extension of its files.
const (
	Plain Format = ""
	Deb   Format = "deb"
	RPM   Format = "rpm"
)

// Request is a line to the installer.
type Request struct {
	Op       Op       `json:"op"`
	Settings Settings `json:"settings,omitzero"`
	Steps    []Step   `json:"steps,omitempty"`
	Peers    []string `json:"peers,omitempty"` // HOST:PORT
	Token    string   `json:"token,omitempty"`
	Person   string   `json:"person,omitempty"`
	Packages []string `json:"packages,omitempty"` // of the distribution
}

// Settings hold for all requests of a connection.
type Settings struct {
	Installed string `json:"installed"` // path of the machine's program; "" if it has none
	Offered   string `json:"offered"`   // path of the program that it is to have
	Package   string `json:"package"`   // path of the package with that program, unless Format is Plain
	Format    Format `json:"format"`
	Name      string `json:"name"`      // for a new node; "": the default
	Advertise string `json:"advertise"` // the same; HOST or HOST:PORT
}

// Reply is a line from the installer.
type Reply struct {
	Error    *api.Error       `json:"error,omitempty"`
	Facts    Facts            `json:"facts,omitzero"` // for OpFacts, OpSetUp and OpUpgrade
	Findings []doctor.Finding `json:"findings,omitempty"`
	Silent   []string         `json:"silent,omitempty"` // peers that did not answer OpPing
	Secret   string           `json:"secret,omitempty"` // the token of OpInvite; the key of OpReadKey, if there is one
}

// Facts describe a machine's node, or the one that it would get.
type Facts struct {
	Name    string `json:"name"`
	Address string `json:"address"` // HOST:PORT
	Dir     string `json:"dir"`
	NodeID  string `json:"node_id"` // "" if it has no key
	Cluster string `json:"cluster"` // "" if it is no member
	Left    bool   `json:"left"`    // or was removed

	HasUnit       bool `json:"has_unit"`
	Enabled       bool `json:"enabled"`
	Runs          bool `json:"runs"`
	ByHand        bool `json:"by_hand"`        // the agent is not the unit's
	StopsServices bool `json:"stops_services"` // a restart of the agent would stop or move them

	// Installers of earlier releases leave these empty.
	Maintains      bool   `json:"maintains"`       // it knows OpPackages and OpUninstall
	PackageManager string `json:"package_manager"` // "" if it has none that the installer knows
	LacksRuntime   bool   `json:"lacks_runtime"`   // for containers
	KeepData       string `json:"keep_data"`       // why Dir must not be deleted; "" if it may be
	// These are only for a machine that is no member.
	Firewall   string `json:"firewall"`    // the active one; "" if it has none
	PortsUnset bool   `json:"ports_unset"` // the agent has no close_node_ports, and would read it from the usual file

	Offered   Program `json:"offered"`
	Installed Program `json:"installed"`
	Running   Program `json:"running"`
}

// Program identifies a build. It is zero for one that is absent.
type Program struct {
	Version string `json:"version"`
	SHA256  string `json:"sha256"`
}

// Failf returns an error with a hint.
func Failf(hint, format string, args ...any) error {
	return &api.Error{Code: api.CodeFailed, Message: fmt.Sprintf(format, args...), Hint: hint}
}

func usagef(hint, format string, args ...any) error {
	return &api.Error{Code: api.CodeUsage, Message: fmt.Sprintf(format, args...), Hint: hint}
}

// Explain returns a copy of the api.Error in err, or makes one.
func Explain(err error) *api.Error {
	if e, ok := errors.AsType[*api.Error](err); ok {
		return new(*e)
	}
	if errors.Is(err, context.Canceled) {
		return &api.Error{Code: api.CodeFailed, Message: "interrupted"}
	}
	return &api.Error{Code: api.CodeFailed, Message: err.Error()}
}
