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
	Up                Verb = "up --yes"
	Down              Verb = "down"
	DownVolumes       Verb = "down --volumes --yes"
	Restart           Verb = "restart"
	Stop              Verb = "stop"
	Rollback          Verb = "rollback --yes"
	RollbackWithState Verb = "rollback --with-state --yes"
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

// ReadsFile reports whether the verb's effect depends on the project's file.
func (v Verb) ReadsFile() bool { return v == Up || v == Down || v == DownVolumes }

// needsSystem reports whether the verb ignores the project of the current directory.
func (v Verb) needsSystem() bool {
	return slices.Contains([]Verb{Rollback, RollbackWithState, Restore, RestoreFromBackup, TakeOver, GC}, v)
}

// Language is that of the project's file.
type Language string

// Languages.
const (
	Compose Language = ""
	HCL     Language = "HCL"
)

// Command is what a person types in a checkout.
type Command struct {
	Verb          Verb
	File          Project // of the checkout
	Service       Service // empty for all
	Data          Data    // of a restore; empty for all
	RemoveOrphans bool
	Recreate      bool
	KeepsData     bool // it lacks --abandon-volumes
	WithoutDisk   bool // the removable disk is unmounted before the command, and returns after it
}

// Words returns the command line, without a node's name.
func (c Command) Words(l Language) []string {
	words := strings.Fields(string(c.Verb))
	if l == HCL && c.Verb == Up {
		words = []string{"deploy", "--yes", "--start-stopped"}
	}
	switch {
	case c.Verb.needsSystem(), l == HCL && c.Verb != Drain && c.Verb != Backup:
		words = append(words, "--system", System)
	case c.Verb == Restart, c.Verb == Stop: // otherwise the checkout would choose the services, and bring its edits
		words = append(words, "--project-name", System)
	}
	if (c.Verb == Up || c.Verb == Rollback || c.Verb == RollbackWithState) && !c.KeepsData {
		words = append(words, "--abandon-volumes")
	}
	if c.Verb == Stop && l == HCL { // it also stops the dependents
		words = append(words, "--yes")
	}
	if c.RemoveOrphans && l == Compose {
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

// Flawed returns the service whose new version fails after it has served, if the command deploys one.
func (c Command) Flawed() (Service, bool) {
	for s, d := range c.File {
		if c.Verb == Up && d.Flaw != "" {
			return s, true
		}
	}
	return "", false
}

func (c Command) deploysBrokenVersion() bool {
	return c.Verb == Up && slices.ContainsFunc(Services, func(s Service) bool { return c.File[s].Version == broken || c.File[s].Flaw != "" })
}

// Step is one command, or two that overlap.
type Step struct {
	Commands []Command
	Delay    time.Duration // of the second command
	// Fill is set if a disk is full during the step. Its commands do not overlap then, and there may be none.
	Fill *Fill
	// Kill is set if a process is killed during the step's only command.
	Kill *Kill
	Work []Work
}

// Victim is a process that gets SIGKILL. An agent is started again at once.
type Victim string

// Victims.
const (
	TheCommand  Victim = "the command"
	ItsAgent    Victim = "the agent that got the command"
	AgentOfData Victim = "the agent of db"
)

// Kill says who is killed, and when.
type Kill struct {
	Victim Victim
	// After is the number of changes that the cluster commits first, because a delay would miss the command on a machine of another speed.
	// An update with a flaw is hit when its new version serves.
	After uint64
}

// Site is what stays the same during a run.
type Site struct {
	Language Language
	Nodes    int
	// Strangers is the number of further workers, which are dedicated to another system.
	Strangers int
	// SkipsUpdateSnapshots is set if the project wants no snapshot before an update.
	SkipsUpdateSnapshots bool
	// ShortHistory is set if the cluster keeps only two deployments.
	ShortHistory bool
	// HostPaths gives the project data in paths of the node. They would keep services from moving, so only a single node has them.
	HostPaths  bool
	FileSystem FileSystem

	// Relation is the attribute of an HCL model by which web finds db.
	Relation string
	// StopsForSnapshots is set if the process db may not be paused instead.
	StopsForSnapshots bool
}
