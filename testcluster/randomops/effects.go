package randomops

import (
	"maps"
	"slices"
)

// step is a Report in its place in the run.
type step struct {
	Report
	language       Language
	number         stepNumber
	newestSnapshot map[Data]stepNumber // of those that a restore in this step can use
	overtakes      bool                // an earlier deployment may still be waiting for the dead node
}

// play returns the worlds that the step can lead to. Commands that overlap act as if one had waited for the other.
func (s step) play(w world) (all []world) {
	w = w.changeData(func(d DataSet, h history) history {
		h.now = h.now.plus(s.Before[d.Name], nil)
		return h.remember(s.number, s.During[d.Name])
	})
	all = s.inOrder(w, s.Outcomes...)
	if len(s.Outcomes) == 2 {
		all = append(all, s.inOrder(w, s.Outcomes[1], s.Outcomes[0])...)
	}
	for i, w := range all {
		all[i] = w.changeData(s.finish)
	}
	return all
}

// finish adds the records that were written while the commands ran. Only a command that replaced the data may have lost some.
func (s step) finish(d DataSet, h history) history {
	if h.replaced != s.number {
		h.now = h.now.plus(s.During[d.Name], nil)
	} else if h.exists {
		h.now = h.now.plus(s.Lasting[d.Name], s.During[d.Name])
	}
	return h
}

func (s step) inOrder(w world, outcomes ...Outcome) (all []world) {
	if len(outcomes) == 0 {
		return []world{w}
	}
	for _, next := range s.effect(w, outcomes[0]) {
		all = append(all, s.inOrder(next, outcomes[1:]...)...)
	}
	return all
}

// effect returns the worlds after one command. A command that has failed changes no record, unless a process was killed. It changes what is
// deployed only if that, another command, a dead node or a full disk has interrupted it.
func (s step) effect(w world, o Outcome) []world {
	done := w.changeData(func(d DataSet, h history) history { return s.changeRecords(w, o.Command, d, h) })
	switch {
	case !o.Failed:
		return s.changeServices(done, o.Command)
	case o.deploysBrokenVersion():
		return s.undoUpdate(w, o.Command)
	case s.Killed && o.Verb == RollbackWithState: // versions and data go back together
		return append([]world{w}, s.changeServices(done, o.Command)...)
	case s.Killed:
		return slices.Concat([]world{w}, s.changeServices(w, o.Command), s.changeServices(s.partly(w, done), o.Command))
	case s.NodeDead || s.DiskFull || len(s.Outcomes) > 1:
		return append([]world{w}, s.changeServices(w, o.Command)...)
	case o.Verb == Up:
		return []world{w.mayHaveStarted(o.Command)}
	}
	return []world{w}
}

// partly returns a world in which each data set is as before a command, or as after it. No new copy is promised.
func (s step) partly(before, after world) world {
	return after.changeData(func(d DataSet, h history) history {
		old := before.data[d.Name]
		if h.snapshot, h.backup = old.snapshot, old.backup; h.replaced == s.number {
			h = s.replace(d, h, slices.Concat(h.now, old.now.plus(s.During[d.Name], nil)), false)
		}
		return h
	})
}

// mayHaveStarted allows that a service which a failed up has started keeps running.
func (w world) mayHaveStarted(c Command) world {
	w = w.clone()
	for service := range w.deployed {
		if w.runs[service] == no && c.names(service) {
			w.runs[service] = perhaps
		}
	}
	return w
}

// undoUpdate returns the worlds after an update that has run, and was rolled back. That keeps all records, unless the owner had to
// type rollback --with-state. The earlier version of a service may keep a place for data that the update has added.
func (s step) undoUpdate(w world, c Command) []world {
	w = w.mayHaveStarted(c)
	w.updates = append(w.updates, s.number)
	flawed, _ := c.Flawed()
	if c.File[flawed].Flaw == Migrates {
		return []world{w.changeData(func(d DataSet, h history) history {
			return s.replace(d, h, h.during(s.number, s.number), d.Service != flawed)
		})}
	}
	all := []world{w}
	for service, old := range w.deployed {
		kept := old
		kept.Mounts = slices.Compact(slices.Sorted(slices.Values(slices.Concat(old.Mounts, c.File[service].Mounts))))
		if kept.InVolume = old.InVolume || c.File[service].InVolume; c.File[flawed].Flaw != "" && !kept.equal(old) {
			other := w
			other.deployed = w.deployed.with(service, kept)
			other.named = other.deployed
			all = append(all, other.withDeployedData())
		}
	}
	return all
}

func (w world) withDeployedData() world {
	return w.changeData(func(d DataSet, h history) history {
		h.exists = h.exists || w.deployed.mounts(d.holder())
		return h
	})
}

func (w world) changeData(change func(DataSet, history) history) world {
	w = w.clone()
	for _, d := range DataSets {
		w.data[d.Name] = change(d, w.data[d.Name])
	}
	return w
}

// changeRecords returns what a successful command makes of a data set.
func (s step) changeRecords(w world, c Command, d DataSet, h history) history {
	d = d.holder()
	restores := w.deployed.mounts(d) && c.Data == "" || c.Data == d.Name
	switch {
	case c.WithoutDisk && d.Name == Disk: // it has succeeded only because it had no need of the disk
	case c.Verb == Snapshot && w.deployed.mounts(d):
		h.snapshot = s.number
	case c.Verb == Backup && (h.exists || w.deployed.mounts(d)):
		h.snapshot, h.backup = s.number, s.number
	case c.Verb == DownVolumes && d.Language() == HCL: // a model names nothing that is not deployed
		return s.delete(d, h, !w.deployed.mounts(d))
	case c.Verb == DownVolumes && d.DeletedByDown && c.File.mounts(d):
		return s.delete(d, h, false)
	case c.Verb == GC && !d.IsHostPath && !w.deployed.mounts(d) && !w.named.mounts(d):
		return s.delete(d, h, true)
	case c.Verb == Restore && restores:
		return s.restore(d, h, h.snapshot)
	case c.Verb == RestoreFromBackup && restores:
		return s.restore(d, h, h.backup)
	case c.Verb == TakeOver && slices.Contains(s.Stranded, d.Name):
		return s.replace(d, h, s.saved(d, h, max(h.snapshot, h.deleted+1)), true)
	case c.Verb == RollbackWithState && len(w.earlier) > 0:
		return s.rollBack(w, d, h)
	case c.Verb == RollbackWithState && len(w.updates) > 0: // with no update to undo, it can only undo what a failed one has written
		failed := w.updates[len(w.updates)-1]
		return s.replace(d, h, h.during(failed, failed), true)
	}
	return h
}

func (s step) delete(d DataSet, h history, mayStay bool) history {
	h = s.replace(d, h, contents{{}}, mayStay)
	h.exists, h.deleted = false, s.number
	return h
}

// rollBack gives the data that a changed service can write, also through another service, the records of the update's moment. Other data may stay.
// Since it may belong with the changed data, it may also go back to that update, or to a later one that has been rolled back since.
func (s step) rollBack(w world, d DataSet, h history) history {
	target := w.earlier[len(w.earlier)-1]
	if !target.project.mounts(d) {
		return h
	}
	held, changed := h.during(target.until, target.until), w.deployed.differences(target.project)
	unchanged := !slices.ContainsFunc(d.writers(), func(writer Service) bool { return slices.Contains(changed, writer) })
	for _, update := range w.updates {
		if unchanged && update > target.until {
			held = append(held, h.during(update, update)...)
		}
	}
	return s.replace(d, h, held, unchanged)
}

// restore goes back to the copy that a command has promised, or to a newer one. Without a promise, there may be no copy.
func (s step) restore(d DataSet, h history, promised stepNumber) history {
	return s.replace(d, h, s.saved(d, h, promised), promised <= h.deleted)
}

// saved returns what the snapshots since a step can hold. Data that has not changed gets no new snapshot.
func (s step) saved(d DataSet, h history, since stepNumber) contents {
	return h.during(since, max(s.newestSnapshot[d.Name], h.snapshot))
}

func (s step) replace(d DataSet, h history, with contents, mayStay bool) history {
	if mayStay {
		with = slices.Concat(with, h.now.plus(s.During[d.Name], nil))
	}
	h.now, h.replaced = with, s.number
	return h.remember(s.number, s.During[d.Name])
}

// changeServices returns what can be deployed and running after a command.
func (s step) changeServices(before world, c Command) (all []world) {
	w := before.clone()
	if w.deployed = before.target(c); c.Verb == Up || before.rollsBack(c) {
		w.named = w.deployed
	}
	for _, service := range Services {
		switch {
		case !w.deployed.has(service):
			w.runs[service] = no
		case s.language == HCL && c.Verb == Restart && c.Service == "": // it acts on the processes that run, and the others stay stopped
		case c.Verb == Up && c.names(service) && c.File.has(service), c.Verb == Restart && c.names(service):
			w.runs[service] = yes
		case c.Verb == Stop && c.names(service):
			w.runs[service] = no
		case s.language == HCL && (c.Verb == Stop && c.Service == DB && service == Web || c.Verb == Restart && c.Service == Web && service == DB):
			w.runs[service] = perhaps // a process stops and starts with what it depends on
		case before.rollsBack(c) && before.earlier[len(before.earlier)-1].runs[service] != w.runs[service]:
			w.runs[service] = perhaps
		}
	}
	if !s.NodeDead { // a dead node creates no data, and it may be undeployed before the node returns
		w = w.withDeployedData()
	}
	if len(w.deployed.differences(before.deployed)) > 0 {
		w.updates = append(w.updates, s.number)
	}
	if s.overtakes && !before.rollsBack(c) { // a deployment that never succeeded is no target for a rollback
		all = append(all, w)
	}
	switch {
	case before.rollsBack(c):
		w.earlier = w.earlier[:len(w.earlier)-1]
	case len(before.deployed) == 0: // the first deployment cannot be rolled back, and down and up are one update, or none
		if last := len(w.earlier) - 1; last >= 0 && len(w.deployed.differences(w.earlier[last].project)) == 0 {
			w.earlier = w.earlier[:last]
		}
	case len(w.deployed.differences(before.deployed)) > 0:
		w.earlier = append(w.earlier, deployment{before.deployed, maps.Clone(before.runs), s.number})
	}
	return append(all, w)
}

func (w world) rollsBack(c Command) bool {
	return (c.Verb == Rollback || c.Verb == RollbackWithState) && len(w.earlier) > 0
}

// target returns the project that a command asks for. Services that are not in the file stay, as in Docker.
func (w world) target(c Command) Project {
	if w.rollsBack(c) {
		return w.earlier[len(w.earlier)-1].project
	}
	p := w.deployed
	for _, s := range Services {
		switch inFile := c.File.has(s); {
		case c.Verb == Up && inFile && c.names(s):
			p = p.with(s, c.File[s])
		case (c.Verb == Down || c.Verb == DownVolumes) && inFile, c.RemoveOrphans && !inFile:
			p = p.without(s)
		}
	}
	return p
}

// allows reports whether a command has no reason to fail. Without this rule, a program that refused everything would pass.
func (w world) allows(c Command, o Outage) bool {
	if o.NodeDead && !w.avoids(c, o) || c.WithoutDisk {
		return false
	}
	switch c.Verb {
	case Up:
		isShared := func(s Service) bool { return w.deployed.has(s) && c.File.has(s) }
		replacesAll := c.RemoveOrphans && len(w.deployed) > 0 && !slices.ContainsFunc(Services, isShared) // that needs --replace
		return !c.deploysBrokenVersion() && !replacesAll && !w.mayAbandonData(c)
	case Restart, Stop:
		return c.Service == "" || w.deployed.has(c.Service)
	case Rollback, RollbackWithState:
		return len(w.target(c)) > 0 && w.rollsBack(c) && !w.mayAbandonData(c)
	case Snapshot:
		return len(w.deployed) > 0
	case Restore, RestoreFromBackup:
		return w.canRestore(c)
	}
	return c.Verb != TakeOver
}

// mayAbandonData reports whether a command without --abandon-volumes would have a service look for its data elsewhere.
func (w world) mayAbandonData(c Command) bool {
	target := w.target(c)
	return c.KeepsData && slices.ContainsFunc(DataSets, func(d DataSet) bool {
		from, to := w.deployed[d.Service], target[d.Service]
		followsName := d.source == "" && from.Renamed != to.Renamed
		return w.deployed.mounts(d) && (followsName || from.DataRenamed != to.DataRenamed || from.InVolume && !to.InVolume)
	})
}

// avoids reports whether a command needs nothing of the dead node.
func (w world) avoids(c Command, o Outage) bool {
	switch c.Verb {
	case Up, Restart, Stop:
		return c.Service != "" && !o.strands(c.Service) && w.deployed.has(c.Service)
	case Rollback:
		return !slices.ContainsFunc(w.deployed.differences(w.target(c)), o.strands)
	}
	return c.Verb == Down || c.Verb == DownVolumes
}

func (w world) canRestore(c Command) bool {
	found := false
	for _, d := range DataSets {
		if c.Data != d.Name && (c.Data != "" || !w.deployed.mounts(d)) {
			continue
		}
		h := w.data[d.Name]
		promised := map[Verb]stepNumber{Restore: h.snapshot, RestoreFromBackup: h.backup}[c.Verb]
		if found = true; !w.deployed.mounts(d) || w.runs[d.Service] != yes || promised <= h.deleted {
			return false
		}
	}
	return found
}
