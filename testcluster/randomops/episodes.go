package randomops

// An episode is a sequence of steps that chance would hardly ever draw.

// failAfterServing adds an update whose new version confirms records, and then fails.
func (o *owner) failAfterServing() {
	if !o.runsFile { // an update watches a new version only if the old one has served
		o.add(Command{Verb: Up, File: o.file})
	}
	s, flaw := o.service(), pick(o, Crashes, IsAborted, Migrates)
	if flaw == Migrates && o.site.SkipsUpdateSnapshots {
		flaw = Crashes
	}
	if flaw == Migrates { // only a new image promises the snapshot that the way back needs
		for o.nextVersion()&1 == o.file[s].Version&1 {
		}
		o.add(Command{Verb: Up, File: o.file.withFlaw(s, o.version, flaw)})
		return
	}
	c := Command{Verb: Up, File: o.file.withFlaw(s, o.nextVersion(), flaw)}
	if other := o.service(); other != s && o.oneIn(2) { // a sound update that must be undone too
		c.File = c.File.withVersion(other, o.nextVersion())
	}
	if optional := o.site.optionalData(); len(optional) > 0 && o.oneIn(3) {
		c.File = c.File.withToggled(pick(o, optional...))
		o.runsFile = false // a new mount may stay
	}
	if o.oneIn(3) {
		o.addAndKill(c)
	} else {
		o.add(c)
	}
}

func (p Project) withFlaw(s Service, v Version, f Flaw) Project {
	return p.edited(s, func(d *Definition) { d.Version, d.Flaw = v, f })
}

// restoreWithoutOptionalData restores a backup that also has older, undeployed data.
func (o *owner) restoreWithoutOptionalData() {
	file := o.file
	for _, d := range o.site.optionalData() {
		file = file.withToggled(d)
	}
	o.add(Command{Verb: Backup, File: o.file})
	for _, v := range []Verb{Up, Backup, RestoreFromBackup} {
		o.add(Command{Verb: v, File: file})
	}
}

// turnHostPathIntoVolume does that in an update in which db fails after web has served on the volume, and then in a sound one.
// Before or after that, the owner tries to go back without giving up data.
func (o *owner) turnHostPathIntoVolume() {
	before := o.file
	switched := before.edited(Web, func(d *Definition) { d.Version, d.InVolume = o.nextVersion(), true })
	o.add(Command{Verb: Up, File: switched.withFlaw(DB, o.nextVersion(), pick(o, Crashes, IsAborted)), KeepsData: true})
	triesOldFile := o.oneIn(2)
	if triesOldFile {
		o.add(Command{Verb: Up, File: before, KeepsData: true})
	}
	o.add(Command{Verb: Up, File: switched.withVersion(Web, o.nextVersion()), KeepsData: true})
	if !triesOldFile {
		o.add(Command{Verb: Rollback, File: o.file, KeepsData: true})
	}
}

// rename gives a service or its data another name, cleans up, and returns to the old name. Each update keeps the records, or is refused.
func (o *owner) rename() {
	before, s := o.file, o.service()
	place := pick(o, Place{Renamed: true}, Place{DataRenamed: true})
	if place.DataRenamed && o.site.Language == HCL {
		s = DB
	}
	o.add(Command{Verb: Up, File: before.edited(s, func(d *Definition) { d.Place = place }), RemoveOrphans: true, KeepsData: true})
	o.add(Command{Verb: GC, File: o.file})
	o.add(Command{Verb: Up, File: before, RemoveOrphans: true, KeepsData: true})
}
