package randomops

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"reflect"
	"slices"
)

// Report is what the test did and saw in one step.
type Report struct {
	Outcomes []Outcome
	// Before and During are the records that were acknowledged before the commands began, and while they ran.
	Before, During map[Data]Records
	// Lasting are those of During that the processes in Seen have written. Data is never replaced under a process.
	Lasting map[Data]Records
	// Snapshotted has the data sets for which a new snapshot is listed. Isonomia takes some by itself.
	Snapshotted map[Data]Cause
	// Seen has the answers of the services that ran afterwards.
	Seen map[Service]Answer
	Outage
	// DiskFull is set if a disk was full. A command may then fail after it has changed what is deployed.
	DiskFull bool
	// Killed is set if the command or an agent was killed. A command may then fail after it has done some or all of its work.
	Killed bool
}

// isCalm reports whether the step had one command, and nothing disturbed it.
func (r Report) isCalm() bool { return len(r.Outcomes) == 1 && !r.NodeDead && !r.DiskFull && !r.Killed }

// Outcome is a command that has ended.
type Outcome struct {
	Command
	Failed bool
}

// Cause says why a snapshot was taken.
type Cause int

// A restore cannot use the snapshots that it takes itself.
const (
	ByRestore Cause = iota + 1
	ByOther
)

// Outage describes a node that is switched off.
type Outage struct {
	NodeDead bool
	Stranded []Data // was last seen on that node
}

func (o Outage) strands(s Service) bool {
	return slices.ContainsFunc(DataSets, func(d DataSet) bool {
		return slices.Contains(d.writers(), s) && slices.Contains(o.Stranded, d.Name)
	})
}

// ErrNotRunning is the only finding that waiting can mend.
var ErrNotRunning = errors.New("does not run")

// Model has every state that the project can be in. There are several after commands whose order or effect nobody has seen.
type Model struct {
	site        Site
	last        Report // of the previous step
	worlds      []world
	step        stepNumber
	snapshotted map[Data]stepNumber // when the newest snapshot was first listed
	// unfinished is set if a deployment may still be waiting for the dead node. It can take effect at any time.
	unfinished bool
}

// NewModel returns the model of a cluster without the project.
func NewModel(site Site) Model {
	w := world{data: map[Data]history{}, runs: map[Service]running{}}
	for _, d := range DataSets {
		w.data[d.Name] = history{now: contents{{}}}
	}
	return Model{site: site, worlds: []world{w}, snapshotted: map[Data]stepNumber{}}
}

// MustSucceed reports whether the commands of the next step have no reason to fail, or to wait for a dead node.
func (m Model) MustSucceed(commands []Command, o Outage) bool {
	for _, c := range commands {
		if m.unfinished || len(commands) > 1 && c.Verb != Up || slices.ContainsFunc(m.worlds, func(w world) bool { return !w.allows(c, o) || !m.hasWayBack(w, c) || m.restartsStoppedProcess(w, c) }) {
			return false
		}
	}
	return true
}

// hasWayBack reports whether the cluster must have what a rollback needs. A short history promises only the last update.
// Snapshots are promised for new images of services that ran.
func (m Model) hasWayBack(w world, c Command) bool {
	if !w.rollsBack(c) {
		return true
	}
	target := w.earlier[len(w.earlier)-1]
	followsUpdate := target.until == m.step && m.last.isCalm() && m.last.Outcomes[0].Verb == Up
	if c.Verb == Rollback {
		return followsUpdate || !m.site.ShortHistory
	}
	changed := w.deployed.differences(target.project)
	return followsUpdate && !m.site.SkipsUpdateSnapshots && len(changed) > 0 && !slices.ContainsFunc(changed, func(s Service) bool {
		old, now := target.project[s], w.deployed[s]
		return target.runs[s] != yes || !slices.Equal(old.Mounts, now.Mounts) || m.site.Language == Compose && old.image() == now.image()
	})
}

// MustFail reports whether a command needs the removable disk while that is not mounted.
func (m Model) MustFail(c Command) bool {
	disk := dataSetNamed(Disk)
	return c.WithoutDisk && !slices.ContainsFunc(m.worlds, func(w world) bool { return !w.deployed.mounts(disk) || w.runs[disk.Service] != yes })
}

// After returns the model after a step, or an error if nothing explains what was seen.
func (m Model) After(r Report) (Model, error) {
	next := Model{site: m.site, last: r, step: m.step + 1, snapshotted: maps.Clone(m.snapshotted)}
	next.unfinished = r.NodeDead && (m.unfinished || slices.ContainsFunc(r.Outcomes, func(o Outcome) bool { return o.Failed && o.Verb.Deploys() }))
	s := step{Report: r, language: m.site.Language, number: next.step, newestSnapshot: maps.Clone(m.snapshotted), overtakes: m.unfinished}
	for d, cause := range r.Snapshotted {
		if next.snapshotted[d] = s.number; cause == ByOther || len(r.Outcomes) > 1 {
			s.newestSnapshot[d] = s.number
		}
	}
	var wrongServices, wrongRecords error
	for _, before := range m.worlds {
		for _, w := range s.play(before) {
			if err := w.checkServices(r); err != nil && !next.unfinished {
				if wrongServices == nil || errors.Is(err, ErrNotRunning) {
					wrongServices = err
				}
			} else if err := w.checkRecords(r); err != nil {
				wrongRecords = cmp.Or(wrongRecords, err)
			} else if err := m.checkProcesses(before, w, r); err != nil {
				wrongServices = cmp.Or(wrongServices, err)
			} else {
				next.add(w.learn(r))
			}
		}
	}
	if len(next.worlds) == 0 {
		return m, cmp.Or(wrongRecords, wrongServices)
	}
	return next, nil
}

// checkProcesses finds a service that an update or a rollback has restarted without changing it. It judges only a single node,
// because on a busy machine a service of a larger cluster can lose its lease.
func (m Model) checkProcesses(before, after world, r Report) error {
	if m.site.Nodes > 1 || !r.isCalm() || r.Outcomes[0].Failed || r.Outcomes[0].Verb != Up && r.Outcomes[0].Verb != Rollback {
		return nil
	}
	changed := before.deployed.differences(after.deployed)
	if m.site.Language == HCL && (slices.Contains(changed, Web) || slices.Contains(changed, DB)) {
		changed = append(changed, Web, DB) // one needs the other's address, and the other may stop for a snapshot
	}
	for s, answer := range r.Seen {
		if earlier, ran := m.last.Seen[s]; ran && earlier.Process != answer.Process && !slices.Contains(changed, s) {
			return fmt.Errorf("%s was restarted, and has not changed", s)
		}
	}
	return nil
}

func (m *Model) add(w world) {
	if !slices.ContainsFunc(m.worlds, func(known world) bool { return reflect.DeepEqual(known, w) }) {
		m.worlds = append(m.worlds, w)
	}
}

// world is one state of the project.
type world struct {
	deployed Project
	named    Project // the last deployment other than a down, whose data gc must spare
	runs     map[Service]running
	earlier  []deployment // a rollback returns to the last one
	updates  []stepNumber // in which a command changed what is deployed
	data     map[Data]history
}

type running int

const (
	no running = iota
	yes
	perhaps
)

// deployment is what ran until an update.
type deployment struct {
	project Project
	runs    map[Service]running
	until   stepNumber
}

func (w world) clone() world {
	return world{w.deployed, w.named, maps.Clone(w.runs), slices.Clip(w.earlier), slices.Clip(w.updates), maps.Clone(w.data)}
}

func (w world) checkServices(r Report) error {
	for _, s := range Services {
		answer, runs := r.Seen[s]
		is := Definition{Version: answer.Version, Mounts: slices.Sorted(maps.Keys(answer.Records))}
		switch {
		case !runs && w.runs[s] == yes && !r.strands(s):
			return fmt.Errorf("%s %w", s, ErrNotRunning)
		case runs && w.runs[s] == no:
			return fmt.Errorf("%s runs, and must not", s)
		case runs && !is.looksLike(w.deployed[s]):
			return fmt.Errorf("%v runs, and not %v", Project{s: is}, Project{s: w.deployed[s]})
		case answer.Files != "":
			return fmt.Errorf("%v has the mounted files %q", Project{s: is}, answer.Files)
		}
	}
	return nil
}

func (w world) checkRecords(r Report) error {
	for _, d := range DataSets {
		if seen, ok := r.Seen[d.Service].Records[d.Name]; ok {
			if err := w.data[d.Name].now.check(seen); err != nil {
				return fmt.Errorf("%s %w", d.Source(), err)
			}
		}
	}
	return nil
}

// learn replaces bounds with what was seen: a record that has once been there must stay.
func (w world) learn(r Report) world {
	w = w.clone()
	for s, answer := range r.Seen {
		if w.runs[s] == perhaps && !r.NodeDead {
			w.runs[s] = yes
		}
		for d, seen := range answer.Records {
			h := w.data[d]
			h.now = contents{{must: seen}}
			w.data[d] = h
		}
	}
	return w
}

// restartsStoppedProcess reports whether a command is refused with the advice to use start. Only Compose's restart starts what is stopped.
func (m Model) restartsStoppedProcess(w world, c Command) bool {
	return m.site.Language == HCL && c.Verb == Restart && c.Service != "" && w.runs[c.Service] != yes
}
