package migration

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// runMark stands between a name and the number of the run, in the record of a file that runs again: R__views.sql#2.
const runMark = "#"

// record is what a database has had.
type record struct {
	digest   map[string]string // of the latest run, by identity
	runs     map[string]int    // by identity
	once     []Done            // the migrations and baselines
	last     string            // the highest sortKey of these
	baseline string            // the highest version of a baseline
}

func newRecord(done []Done) record {
	r, all := record{digest: map[string]string{}, runs: map[string]int{}}, siblings{}
	for _, d := range done {
		all.add(d.Name)
	}
	for _, d := range done {
		name, run := d.Name, 1
		if i := strings.LastIndex(name, runMark); i >= 0 {
			if n, err := strconv.Atoi(name[i+1:]); err == nil {
				name, run = name[:i], n
			}
		}
		if id := identity(name); run > r.runs[id] {
			r.digest[id], r.runs[id] = d.Digest, run
		}
		k := all.kind(name)
		if k == versioned || k == baseline {
			r.once, r.last = append(r.once, d), max(r.last, sortKey(name))
		}
		if k == baseline {
			r.baseline = max(r.baseline, versionOf(name))
		}
	}
	return r
}

func versionOf(name string) string {
	_, version := flyway(name)
	return version
}

func (r record) has(file File) bool { return r.runs[identity(file.Name)] > 0 }

// Pending returns what must run on a database with this record, in order. It returns an error if the package cannot work
// with the database.
func (f *Folder) Pending(done []Done) ([]File, error) {
	for _, d := range done {
		if !d.Finished {
			return nil, fmt.Errorf("migration %s did not finish, and ran without a transaction: %s; isonomia restore SERVICE restores the snapshot that was taken before the migration; after a failed first deployment, isonomia gc deletes the database", d.Name, cmp.Or(d.Error, "it was interrupted"))
		}
	}
	r := newRecord(done)
	changed, unknown := f.conflicts(r)
	if len(unknown) > 0 {
		return nil, fmt.Errorf("migration %s has been applied to the database, but this version does not contain it; deploy a version that contains the migration, or restore a snapshot from before the migration", unknown[0].Name)
	}
	if len(changed) > 0 {
		return nil, cmp.Or(unreadable(changed), fmt.Errorf("migration %s has already run, and was changed since; restore the original file (including its line ends, if they were mixed), and write the change into a new file", changed[0].Name))
	}
	run, _ := f.choose(r)
	return run, unreadable(run)
}

func unreadable(files []File) error {
	for _, file := range files {
		if file.err != nil {
			return fmt.Errorf("%s: %w", file.Path, file.err)
		}
	}
	return nil
}

// ranAsItIs reports whether the latest run of a file had its present text.
func (f *Folder) ranAsItIs(r record, file File) bool {
	recorded, ran := r.digest[identity(file.Name)]
	if !ran || recorded == file.Digest || f.pkg.Files == nil {
		return ran && recorded == file.Digest
	}
	raw, err := readFile(f.pkg.Files, file.Path)
	return err == nil && slices.Contains(digests(raw), recorded)
}

// conflicts returns the applied migrations that have changed, and the incompatible ones that the package lacks.
func (f *Folder) conflicts(r record) (changed []File, unknown []Done) {
	files, reached := map[string]File{}, map[string]bool{} // versions that the database has or gets
	for _, d := range r.once {
		reached[versionOf(d.Name)] = true
	}
	var newest, squashed string
	for _, file := range f.files {
		files[identity(file.Name)], newest = file, max(newest, versionOf(file.Name))
		if file.kind == versioned {
			reached[versionOf(file.Name)] = true
		}
	}
	for _, file := range f.files {
		if file.kind == baseline && reached[versionOf(file.Name)] {
			squashed = versionOf(file.Name)
		}
	}
	for _, d := range r.once {
		file, there := files[identity(d.Name)]
		prefix, version := flyway(d.Name)
		replaced := version != "" && version <= squashed || prefix == 'b' && version <= newest
		switch {
		case there && file.kind != baseline && !f.ranAsItIs(r, file):
			changed = append(changed, file)
		case !there && !d.Compatible && !replaced:
			unknown = append(unknown, d)
		}
	}
	return changed, unknown
}

// choose divides the files that a database has not had into those that run and those that do not.
func (f *Folder) choose(r record) (run []File, left []Omission) {
	if f.layout == PlainLayout {
		return slices.DeleteFunc(slices.Clone(f.files), r.has), nil
	}
	start, covered := "", r.baseline
	for _, file := range f.files {
		if file.kind == baseline && len(r.once) == 0 {
			start, covered = file.Name, versionOf(file.Name)
		}
	}
	for _, file := range f.files {
		var why Reason
		switch version := versionOf(file.Name); {
		case file.kind == repeatable && !f.ranAsItIs(r, file), file.Name == start:
		case file.kind == callback || r.has(file):
			continue
		case file.kind == baseline:
			why = notBaseline
		case version != "" && version <= covered:
			why = inBaseline
		case slices.Contains(f.skipped, identity(file.Name)), !isPlain(file.Path) && file.key < r.last:
			why = TooEarly
		}
		if why == "" {
			run = append(run, file)
		} else {
			left = append(left, Omission{file.Path, why})
		}
	}
	return r.numbered(f.withCallbacks(r, run)), left
}

// withCallbacks surrounds migrations with the callbacks. Without a migration, they run only if one of them has changed.
func (f *Folder) withCallbacks(r record, run []File) []File {
	at := map[string][]File{}
	for _, file := range f.files {
		if file.kind == callback {
			file.Compatible = true
			at[event(file.Name)] = append(at[event(file.Name)], file)
		}
	}
	all := at[beforeMigrate]
	for _, file := range run {
		all = append(append(append(all, at[beforeEachMigrate]...), file), at[afterEachMigrate]...)
		if len(all) > maxRuns {
			file.err = fmt.Errorf("too many SQL files would run: the migrations and their Flyway callbacks add up to more than %d files", maxRuns)
			return []File{file}
		}
	}
	if len(run) > 0 {
		return slices.Concat(all, at[afterMigrateApplied], at[afterMigrate])
	}
	all = append(all, at[afterMigrate]...)
	if slices.ContainsFunc(all, func(file File) bool { return !f.ranAsItIs(r, file) }) {
		return all
	}
	return nil
}

const maxRuns = 10 * MaxFiles

// numbered gives each run of a file a name of its own, so that the record only grows.
func (r record) numbered(run []File) []File {
	more := map[string]int{}
	for i, file := range run {
		id := identity(file.Name)
		if more[id]++; r.runs[id]+more[id] > 1 {
			run[i].Name += runMark + strconv.Itoa(r.runs[id]+more[id])
		}
	}
	return run
}
