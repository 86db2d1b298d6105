package randomops

import (
	"math/rand/v2"
	"slices"
	"time"
)

// drawnSteps is how many steps a seed has before those that end every run.
const drawnSteps = 15

// Draw returns a site and its steps. Odd seeds have three nodes, and even seeds one. Multiples of three have an HCL model.
// The first step deploys the whole project. So does one at the end, which shows what has become of all data.
// Then a container fills its disk, and last some data gets another name or place.
func Draw(seed uint64) (Site, []Step) {
	o := &owner{Rand: rand.New(rand.NewPCG(seed, 0)), version: 1}
	o.drawSite(seed)
	o.file = o.site.wholeProject(1)
	o.add(Command{Verb: Up, File: o.file})
	for len(o.steps) < drawnSteps {
		first := o.command(o.verb())
		switch {
		case first.Verb == Up && !o.down && !o.dead && o.oneIn(3):
			o.failAfterServing()
		case o.mayLoseDisk(first) && o.oneIn(3):
			o.loseDisk(first)
		case o.mayOverlap(first) && o.oneIn(5):
			o.overlap(first)
		case !o.dead && first.Verb != PowerOff && !first.deploysBrokenVersion() && o.oneIn(5):
			o.addAndKill(first)
		default:
			o.add(first)
		}
	}
	if o.dead {
		o.add(o.command(PowerOn))
	}
	o.add(Command{Verb: Up, File: o.site.wholeProject(o.nextVersion())})
	if o.typed(Backup) {
		o.add(Command{Verb: RestoreFromBackup, File: o.file})
	}
	if o.site.Language == Compose {
		o.fillDisk()
		if seed%8 == 0 {
			o.restoreWithoutOptionalData()
		}
	}
	if o.site.HostPaths && !o.oneIn(3) {
		o.turnHostPathIntoVolume()
	} else {
		o.rename()
	}
	o.addWork(seed)
	return o.site, o.steps
}

func (o *owner) drawSite(seed uint64) {
	o.site = Site{Nodes: 1 + 2*int(seed%2), SkipsUpdateSnapshots: o.oneIn(5), ShortHistory: o.oneIn(4), FileSystem: []FileSystem{Ext4, XFS}[(seed+seed/2+seed/4)%2]}
	if seed%3 == 0 {
		o.site.Language, o.site.Relation, o.site.StopsForSnapshots = HCL, pick(o, "depends_on", "connects_to"), o.site.Nodes == 1 && o.oneIn(2)
	} else {
		o.site.Strangers, o.site.HostPaths = int(seed/2%2), seed%2 == 0
	}
}

// owner draws the commands. It does not learn their results, so that a seed always gives the same commands.
type owner struct {
	*rand.Rand
	site     Site
	steps    []Step
	file     Project
	version  Version // the highest so far
	last     Verb
	updates  int     // about so many deployments can be rolled back
	down     bool    // the project has probably been taken down
	runsFile bool    // all services of the file run as it defines them
	dead     bool    // a node is switched off
	spared   Service // does not run on that node
}

// A habit says how likely a verb is: while all is well, after down, and with a dead node.
type habit struct {
	verb                Verb
	usually, down, dead int
	follows             []Verb // after these it is four times as likely
}

var habits = []habit{
	{Up, 10, 12, 6, []Verb{Restart, Stop}},
	{Down, 2, 0, 2, nil},
	{DownVolumes, 2, 1, 1, nil},
	{Restart, 3, 0, 2, nil},
	{Stop, 2, 0, 1, nil},
	{Rollback, 2, 1, 2, []Verb{Up, Rollback}},
	{RollbackWithState, 2, 1, 0, []Verb{Up}},
	{Drain, 3, 1, 0, nil},
	{Snapshot, 3, 0, 1, nil},
	{Backup, 4, 6, 1, nil},
	{Restore, 3, 0, 0, nil},
	{RestoreFromBackup, 3, 0, 0, []Verb{Backup}},
	{GC, 2, 4, 1, []Verb{Down}},
	{TakeOver, 0, 0, 3, nil},
	{PowerOff, 3, 0, 0, []Verb{Snapshot, Backup}},
	{PowerOn, 0, 0, 5, nil},
}

func (o *owner) weight(h habit) int {
	weight := h.usually
	switch {
	case o.site.Nodes == 1 && (h.verb == Drain || h.verb == PowerOff),
		h.verb == Restore && !o.typed(Snapshot) && !o.typed(Backup),
		h.verb == RestoreFromBackup && !o.typed(Backup),
		(h.verb == Rollback || h.verb == RollbackWithState) && o.updates < 1,
		h.verb == PowerOn && o.last == PowerOff:
		return 0
	case o.dead:
		weight = h.dead
	case o.down:
		weight = h.down
	}
	if slices.Contains(h.follows, o.last) {
		weight *= 4
	}
	return weight
}

func (o *owner) verb() Verb {
	var lots []Verb
	for _, h := range habits {
		lots = append(lots, slices.Repeat([]Verb{h.verb}, o.weight(h))...)
	}
	return pick(o, lots...)
}

func (o *owner) command(v Verb) Command {
	c := Command{Verb: v, File: o.file}
	switch v {
	case Up:
		return o.editAndUp()
	case Restart, Stop:
		c.Service = pick(o, "", o.service())
	case Drain, PowerOff:
		c.Service = pick(o, Web, DB)
	case Restore, RestoreFromBackup:
		c.Data = pick(o, "", "", pick(o, o.site.dataSets()...).holder().Name)
	}
	return c
}

// service returns a service of the file. With a dead node, that is mostly one that still runs.
func (o *owner) service() Service {
	if o.dead && !o.oneIn(4) {
		return o.spared
	}
	return pick(o, slices.DeleteFunc(slices.Clone(Services), func(s Service) bool { return !o.file.has(s) })...)
}

func (o *owner) editAndUp() Command {
	c, s := Command{Verb: Up, File: o.file}, o.service()
	switch edit := o.IntN(10); {
	case edit < 1 || o.down && edit < 5: // no edit
		return c
	case edit < 2 && o.last == Up && !o.dead && !o.down:
		c.File = o.file.withVersion(s, broken)
	case edit < 6, edit < 9 && o.site.Language == HCL:
		c.File = o.file.withVersion(s, o.nextVersion())
	case edit < 9:
		d := pick(o, o.site.optionalData()...)
		s, c.File = d.Service, o.file.withToggled(d)
	case o.file.has(Worker):
		c.File, c.RemoveOrphans = o.file.without(Worker), !o.oneIn(3)
		return c
	default:
		s = Worker
		c.File = o.file.with(s, o.site.wholeProject(o.nextVersion())[s])
	}
	if o.site.Language == Compose && !o.down && (o.oneIn(3) || o.dead && s == o.spared) {
		c.Service = s
	}
	return c
}

// mayLoseDisk reports whether a command restarts no container, which would then write to the empty mount point.
func (o *owner) mayLoseDisk(c Command) bool {
	return o.site.HostPaths && slices.Contains([]Verb{Snapshot, Backup, Restore, RestoreFromBackup}, c.Verb)
}

// loseDisk adds a command for which the disk is missing. After a snapshot or a backup, a restore shows that the good copy is still the newest.
func (o *owner) loseDisk(c Command) {
	restore, saves := map[Verb]Verb{Snapshot: Restore, Backup: RestoreFromBackup}[c.Verb]
	if !saves {
		c.Data = Disk
	} else if !o.typed(c.Verb) {
		o.add(c)
	}
	c.WithoutDisk = true
	if o.add(c); saves {
		o.add(Command{Verb: restore, File: o.file, Data: Disk})
	}
}

func (o *owner) mayOverlap(c Command) bool {
	return !o.dead && !o.down && c.Verb != PowerOff && !c.deploysBrokenVersion()
}

// overlap adds a step in which a colleague types a second command. The colleague's checkout lacks the first command's edit.
func (o *owner) overlap(first Command) {
	second := o.command(o.verb())
	if first.Verb == Up && o.site.Language == Compose && o.oneIn(2) { // each deploys their own service
		first = Command{Verb: Up, Service: Web, File: o.file.with(Web, Definition{Version: o.nextVersion(), Mounts: first.File[Web].Mounts})}
		second = Command{Verb: Up, Service: DB, File: o.file.withVersion(DB, o.nextVersion())}
	}
	if !o.mayOverlap(second) || first.Verb == Drain && second.Verb == Drain { // two drains leave too few nodes
		o.add(first)
		return
	}
	o.add(first, second)
	o.steps[len(o.steps)-1].Delay = pick[time.Duration](o, 0, 0, 50, 200, 500) * time.Millisecond
	o.down = o.down || first.Verb == Down || first.Verb == DownVolumes // it may have been the later one
}

func (o *owner) addAndKill(c Command) {
	wasDown := o.down
	o.add(c)
	o.steps[len(o.steps)-1].Kill = &Kill{pick(o, TheCommand, TheCommand, ItsAgent, AgentOfData), pick[uint64](o, 1, 1, 2, 3, 5, 8, 13)}
	o.down, o.runsFile = o.down || wasDown, o.runsFile && c.deploysBrokenVersion()
}

func (o *owner) add(commands ...Command) {
	o.steps = append(o.steps, Step{Commands: commands})
	for i, c := range commands {
		if o.site.Language == HCL && c.Verb.ReadsFile() { // a model leaves no service behind
			commands[i].RemoveOrphans = true
		}
		if c.Verb.Deploys() && !c.deploysBrokenVersion() || c.Verb == PowerOff {
			o.runsFile = len(commands) == 1 && !o.dead && (c.Verb == Up && c.Service == "" || o.runsFile && (c.Verb == Up || c.Verb == Restart))
		}
		switch o.last = c.Verb; c.Verb {
		case Up:
			if !c.deploysBrokenVersion() && (o.down || len(o.file.differences(c.File)) > 0) {
				o.file, o.down = c.File, false
				o.updates++
			}
		case Down, DownVolumes:
			o.down = true
			o.updates++
		case Rollback, RollbackWithState:
			o.updates--
		case PowerOff:
			o.dead, o.spared = true, map[Service]Service{Web: DB, DB: Web}[c.Service]
		case PowerOn:
			o.dead = false
		}
	}
}

func (o *owner) typed(v Verb) bool {
	return slices.ContainsFunc(o.steps, func(s Step) bool {
		return slices.ContainsFunc(s.Commands, func(c Command) bool { return c.Verb == v })
	})
}

func (o *owner) nextVersion() Version {
	o.version++
	return o.version
}

func (o *owner) oneIn(n int) bool { return o.IntN(n) == 0 }

func pick[T any](o *owner, from ...T) T { return from[o.IntN(len(from))] }
