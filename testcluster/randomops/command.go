package randomops

import (
	"slices"
	"strings"
	"time"
)

// Verb is the beginning of a command line, or what happens to a machine.
type Verb string

// Drain and PowerOff act on the node of the command's service.
const (
	Up                Verb = "up --yes --abandon-volumes"
	Down              Verb = "down"
	DownVolumes       Verb = "down --volumes --yes"
	Restart           Verb = "restart"
	Stop              Verb = "stop"
	Rollback          Verb = "rollback --yes --abandon-volumes"
	RollbackWithState Verb = "rollback --with-state --yes --abandon-volumes"
	Drain             Verb = "drain --yes"
	Snapshot          Verb = "snapshot"
	Backup            Verb = "backup run"
	Restore           Verb = "restore --yes"
	RestoreFromBackup Verb = "restore --yes --from-backup latest"
	TakeOver          Verb = "restore --yes --take-over --force"
	PowerOff          Verb = "(power off)"
	PowerOn           Verb = "(power on)"
	GC                Verb = "gc --yes"
	Reboot            Verb = "(reboot)" // of the node whose disk is full
)

// Deploys reports whether the verb changes what runs. Such a command has the flag --timeout.
func (v Verb) Deploys() bool {
	return slices.Contains([]Verb{Up, Down, DownVolumes, Restart, Stop, Rollback, RollbackWithState}, v)
}

// ReadsFile reports whether the verb's effect depends on the Compose file.
func (v Verb) ReadsFile() bool { return v == Up || v == Down || v == DownVolumes }

// needsSystem reports whether the verb ignores the project of the current directory.
func (v Verb) needsSystem() bool {
	return slices.Contains([]Verb{Rollback, RollbackWithState, Restore, RestoreFromBackup, TakeOver, GC}, v)
}

// Command is what a person types in a checkout.
type Command struct {
	Verb          Verb
	File          Project // of the checkout
	Service       Service // empty for all
	Data          Data    // of a restore; empty for all
	RemoveOrphans bool
	Recreate      bool
	WithoutDisk   bool // the removable disk is unmounted before the command, and returns after it
}

// Words returns the command line, without a node's name.
func (c Command) Words() []string {
	words := strings.Fields(string(c.Verb))
	if c.Verb.needsSystem() {
		words = append(words, "--system", System)
	}
	if c.Verb == Restart || c.Verb == Stop { // otherwise the checkout would choose the services, and bring its edits
		words = append(words, "--project-name", System)
	}
	if c.RemoveOrphans {
		words = append(words, "--remove-orphans")
	}
	if c.Recreate {
		words = append(words, "--force-recreate")
	}
	if c.Service != "" && c.Verb.Deploys() {
		words = append(words, string(c.Service))
	}
	for _, d := range DataSets {
		if d.Name == c.Data {
			words = append(words, d.Source())
		}
	}
	return words
}

func (c Command) names(s Service) bool { return c.Service == "" || c.Service == s }

func (c Command) deploysBrokenVersion() bool {
	return c.Verb == Up && slices.ContainsFunc(Services, func(s Service) bool { return c.File[s].Version == broken })
}

// Step is one command, or two that overlap.
type Step struct {
	Commands []Command
	Delay    time.Duration // of the second command
	// Fill is set if a disk is full during the step. Its commands do not overlap then, and there may be none.
	Fill *Fill
}

// Site is what stays the same during a run.
type Site struct {
	Nodes int
	// Strangers is the number of further workers, which are dedicated to another system.
	Strangers int
	// SkipsUpdateSnapshots stands in for a disk that has no room for the snapshot before an update.
	SkipsUpdateSnapshots bool
	// HostPaths gives the project data in paths of the node. They would keep services from moving, so only a single node has them.
	HostPaths  bool
	FileSystem FileSystem
}
